package sandbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/agent"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
	"holdfast/sandbox/nested"
)

// DockerDir has the images, containers and volumes of a sandbox with Spec.Docker. See package nested.
const DockerDir = "/var/lib/docker"

// RestartedContainersMark exists in a sandbox with Spec.Docker that has started containers of an earlier run again.
const RestartedContainersMark = "/dev/shm/.holdfast-restarted"

// volumeDockerNext is a directory of the volume in which DockerDir is prepared.
const volumeDockerNext = "docker-next"

var errNoDocker = invalid("Docker", "the image has no dockerd: install Docker in it, as with Debian's package docker.io, or leave out --docker")

func (s Spec) validDocker() error {
	if !s.Docker {
		return nil
	}
	var targets []string
	for _, m := range s.Mounts {
		targets = append(targets, m.Target)
	}
	for _, a := range s.Attachments {
		targets = append(targets, a.Target)
	}
	if s.Scratch != nil {
		targets = append(targets, s.Scratch.Target)
	}
	for _, target := range targets {
		if linux.Within(target, DockerDir) || linux.Within(DockerDir, target) {
			return invalid("Docker", "keeps its files in %s, on the sandbox's own disk: mount nothing at %s", DockerDir, target)
		}
	}
	return nil
}

// addDocker mounts DockerDir straight from the upper layer. It must come before the root is merged.
func (b *jailBuilder) addDocker(layers []string) error {
	v := b.guest.spec.Overlay.Volume
	unmapped, err := b.attachVolume(v)
	if err != nil {
		return err
	}
	volume, err := b.attachMapped(unmapped, 0, b.mapping)
	if err != nil {
		return err
	}
	if err := RemoveTree(v.top, volumeDockerNext); err != nil { // after a crash
		return err
	}
	dir := volume + "/" + volumeUpper + DockerDir
	if !isLive(dir) {
		err := b.reviveDocker(volume, layers)
		err = cmp.Or(err, RemoveTree(v.top, volumeDockerNext))
		if errors.Is(err, unix.ENOSPC) {
			return invalid("Docker", "its images, containers and volumes do not fit on the sandbox's disk: raise --disk")
		}
		if err != nil {
			return fmt.Errorf("prepare %s: %w", DockerDir, err)
		}
	}
	mount, err := linux.CloneMount(dir, 0, -1)
	if err != nil {
		return err
	}
	return b.share(mount, protocol.MountTarget{Target: DockerDir, Dir: true, Writable: true})
}

// markKilledWhole tells the next agent with these files that this one could not keep the memory limit.
func (g *Guest) markKilledWhole() {
	if g.spec.Docker {
		_ = g.spec.Overlay.Volume.Upper().Mkdir(DockerDir[1:]+agent.KilledWholeMark, 0o700) // on a full disk, its containers start as usual
	}
}

func openWithoutLinks(dir string) (*os.File, error) {
	how := unix.OpenHow{Flags: unix.O_DIRECTORY | unix.O_CLOEXEC, Resolve: unix.RESOLVE_NO_SYMLINKS}
	fd, err := unix.Openat2(unix.AT_FDCWD, dir, &how)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: dir, Err: err}
	}
	return os.NewFile(uintptr(fd), dir), nil
}

func isLive(name string) bool {
	dir, err := openWithoutLinks(name)
	if err != nil {
		return false
	}
	defer dir.Close()
	return nested.IsLive(int(dir.Fd()))
}

// reviveDocker makes DockerDir live in one step, and leaves the old one in volumeDockerNext.
func (b *jailBuilder) reviveDocker(volume string, layers []string) error {
	tree, err := b.merge(b.guest.spec.Overlay.Volume, layers, b.mapping)
	if err != nil {
		return err
	}
	next, upper := volume+"/"+volumeDockerNext, volume+"/"+volumeUpper+DockerDir
	err = copyDocker(b.guest.alive, next, tree, upper)
	// An overlay's upper layer must not change beneath it.
	if err := cmp.Or(err, unix.Unmount(tree, unix.MNT_DETACH)); err != nil {
		return err
	}
	if err := b.guest.spec.Overlay.Volume.Sync(); err != nil {
		return err
	}
	return os.NewSyscallError("renameat2", unix.Renameat2(unix.AT_FDCWD, next, unix.AT_FDCWD, upper, unix.RENAME_EXCHANGE))
}

func copyDocker(ctx context.Context, next, tree, upper string) error {
	root, err := os.OpenRoot(tree)
	if err != nil {
		return err
	}
	defer root.Close()
	if err := makeMountPoint(root, protocol.MountTarget{Target: DockerDir, Dir: true}); err != nil {
		return err
	}
	// The change also gives the upper layer the directory and its parents.
	if err := cmp.Or(root.Chmod(DockerDir[1:], 0o710), os.Mkdir(next, 0o700)); err != nil {
		return err
	}
	var dirs []*os.File
	defer func() { linux.CloseFiles(dirs) }()
	for _, name := range []string{next, tree + DockerDir, upper} {
		dir, err := openWithoutLinks(name)
		if err != nil {
			return err
		}
		dirs = append(dirs, dir)
	}
	return nested.Revive(ctx, dirs[0], dirs[1], dirs[2])
}

// dockerEnv returns the variables by which the daemon finds the sandbox's proxy and CAs.
func dockerEnv(env []string) (chosen [][]byte) {
	for _, entry := range env {
		name, _, _ := strings.Cut(entry, "=")
		if slices.Contains([]string{"SSL_CERT_FILE", "HTTP_PROXY", "HTTPS_PROXY", "NO_PROXY"}, strings.ToUpper(name)) {
			chosen = append(chosen, []byte(entry))
		}
	}
	return chosen
}

// containerCAs returns the file with the sandbox's CAs and the variables that name it, if it has CAs of its own.
func (s Spec) containerCAs() (file string, variables []string) {
	if !s.hasOwnCAs() {
		return "", nil
	}
	file = s.SecretsDir() + "/" + CABundleSecret
	for _, entry := range s.Env {
		if name, value, _ := strings.Cut(entry, "="); value == file {
			variables = append(variables, name)
		}
	}
	return file, variables
}
