package sandbox

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strconv"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/holder"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/netns"
	"holdfast/sandbox/internal/protocol"
	"holdfast/sandbox/internal/rootlayers"
	"holdfast/sandbox/internal/starter"
)

// A jail is the namespaces in which the runsc commands of one guest run. Its root is a
// tmpfs with the guest's mounts, its bundle and runsc's state, so nothing of a guest is
// mounted on the host or left on it. Its pid namespace is the keeper's.
type jail struct{ mounts, pids, network *os.File }

// Paths in a jail.
const (
	jailGVisor  = "/gvisor"
	jailProgram = "/holdfast"
	jailAgent   = "/agent"
	jailConfig  = "/config.json"
	jailPIDFile = "/pid"
)

// bind is a path of the jail that the guest sees.
type bind struct {
	source string
	protocol.MountTarget
	recursive bool // it has placeholders inside
}

// jailBuilder runs on a thread that ends with it.
type jailBuilder struct {
	stage
	guest   *Guest
	mapping int // the user namespace of the guest's IDs
	binds   []bind
}

func (g *Guest) buildJail() error {
	mapping, err := holder.NewUserNamespace(g.tradedIDs(0), g.tradedIDs(0))
	if err != nil {
		return err
	}
	defer unix.Close(mapping)
	// An automount may not reach the jail's namespace once that exists, so trigger it first.
	for _, m := range g.spec.Mounts {
		source, _, err := openInTime(m, func() (int, bool, error) {
			fd, err := openSource(m)
			if err == nil {
				_ = unix.Fstatfs(fd, new(unix.Statfs_t)) // it would hang in addGrants
			}
			return fd, false, err
		})
		if errors.Is(err, errGrantHung) {
			return err
		}
		if err == nil { // addGrants reports other errors
			defer unix.Close(source)
		}
	}
	b := &jailBuilder{stage: stage{volumes: map[*Volume]string{}}, guest: g, mapping: mapping}
	return linux.AwaitThread(b.build)
}

func (b *jailBuilder) build() (err error) {
	g := b.guest
	if err := b.enter(); err != nil {
		return err
	}
	if err := cmp.Or(os.Chmod(".", 0o755), b.shareBuildDir(), b.addSystem()); err != nil {
		return err
	}
	if err := b.addGrants(); err != nil {
		return err
	}
	if err := b.addVolume(); err != nil {
		return err
	}
	if err := b.addAttachments(); err != nil {
		return err
	}
	root, err := b.addRoot()
	if err != nil {
		return err
	}
	config, err := json.Marshal(g.bundle(root, b.binds))
	if err != nil {
		return err
	}
	memInfo := fmt.Appendf(nil, "MemTotal: %d kB\n", g.spec.Limits.MemoryBytes>>10)
	if err := cmp.Or(os.WriteFile("."+jailConfig, config, 0o644), os.WriteFile("."+starter.MemInfoPath, memInfo, 0o644)); err != nil {
		return err
	}
	if err := netns.NewLink(g.startsRouted()); err != nil {
		return fmt.Errorf("create the sandbox's network: %w", err)
	}
	if g.jail.network, err = os.Open("/proc/thread-self/ns/net"); err != nil {
		return err
	}
	if g.jail.mounts, err = os.Open("/proc/thread-self/ns/mnt"); err != nil {
		return err
	}
	return b.becomeRoot()
}

// becomeRoot makes the stage the root of its namespace, and drops the host's tree.
func (s *stage) becomeRoot() error {
	// Otherwise the host would lose every mount below a shared one. With systemd, all are shared.
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
		return fmt.Errorf("make the jail's mounts private: %w", err)
	}
	if err := unix.PivotRoot(".", "."); err != nil {
		return os.NewSyscallError("pivot_root", err)
	}
	return os.NewSyscallError("umount", unix.Unmount(".", unix.MNT_DETACH))
}

// place mounts a detached mount at a new path, and closes it.
func place(mount *os.File, name string) error {
	defer mount.Close()
	info, err := mount.Stat()
	switch {
	case err != nil:
	case info.IsDir():
		err = os.Mkdir("."+name, 0o755)
	default:
		err = os.WriteFile("."+name, nil, 0o644)
	}
	if err != nil {
		return err
	}
	return os.NewSyscallError("move_mount", unix.MoveMount(int(mount.Fd()), "", unix.AT_FDCWD, "."+name, unix.MOVE_MOUNT_F_EMPTY_PATH))
}

// addSystem adds what runsc itself needs.
func (b *jailBuilder) addSystem() error {
	for _, dir := range []string{"dev", "proc", "whole-proc", "tmp"} {
		if err := os.Mkdir(dir, 0o755); err != nil {
			return err
		}
	}
	gvisor := b.guest.runtime
	sources := map[string]string{jailGVisor: gvisor.dir, jailProgram: gvisor.program.Path, jailAgent: b.guest.program.Path, "/dev/null": "/dev/null", "/sys": "/sys"}
	for name, source := range sources {
		fd, err := unix.OpenTree(unix.AT_FDCWD, source, unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
		if err != nil {
			return &fs.PathError{Op: "mount", Path: source, Err: err}
		}
		restricted := unix.MountSetattr(fd, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY, Attr_clr: unix.MOUNT_ATTR_NOEXEC, Propagation: unix.MS_PRIVATE})
		if err := cmp.Or(place(os.NewFile(uintptr(fd), source), name), restricted); err != nil {
			return err
		}
	}
	b.binds = append(b.binds, bind{source: jailAgent, MountTarget: protocol.MountTarget{Target: b.guest.agentPath()}})
	return b.showCPULimit()
}

// showCPULimit writes the files from which runsc takes the guest's quota and its number of CPUs.
// The real cgroup would not do, because it has a higher quota while gVisor starts.
func (b *jailBuilder) showCPULimit() error {
	const dir = "sys/fs/cgroup"
	if err := unix.Mount("tmpfs", dir, "tmpfs", linux.NoSuidNoDev, "mode=755"); err != nil {
		return &fs.PathError{Op: "mount", Path: dir, Err: err}
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer root.Close()
	return linux.WriteFiles(root, ".", b.guest.spec.Limits.shown().Cgroup())
}

// share shows a detached mount to the guest, and closes it.
func (b *jailBuilder) share(mount *os.File, target protocol.MountTarget) error {
	source := "/bind" + strconv.Itoa(len(b.binds))
	b.binds = append(b.binds, bind{source: source, MountTarget: target})
	return place(mount, source)
}

// shareBuildDir must come before the mounts within BuildDir.
func (b *jailBuilder) shareBuildDir() error {
	g := b.guest
	if !g.spec.Build {
		return nil
	}
	dir, err := b.openBuildDir(g.spec.Overlay.Volume, g.agentPath(), b.mapping)
	if err != nil {
		return err
	}
	return b.share(dir, protocol.MountTarget{Target: BuildDir, Dir: true, Writable: true})
}

// addGrants adds the secrets, the scratch directory and the host's paths.
func (b *jailBuilder) addGrants() error {
	g := b.guest
	user := g.onHost(g.user)
	secrets, err := openSecrets() // even without any: a restore needs the same mounts
	if err != nil {
		return err
	}
	if g.early {
		g.secrets, err = linux.DuplicateFile(secrets)
	} else {
		err = fillSecrets(secrets, g.spec.Secrets, user)
	}
	if err != nil {
		secrets.Close()
		return err
	}
	if err := b.share(secrets, protocol.MountTarget{Target: g.spec.SecretsDir(), Dir: true}); err != nil {
		return err
	}
	if s := g.spec.Scratch; s != nil {
		if g.scratch, err = openScratch(s, user); err != nil {
			return err
		}
		mount, err := linux.DuplicateFile(g.scratch)
		if err != nil {
			return err
		}
		if err := b.share(mount, protocol.MountTarget{Target: s.Target, Dir: true, Writable: true}); err != nil {
			return err
		}
	}
	return b.addHostPaths(user)
}

// addVolume adds Spec.Volume, whose files become the default user's.
func (b *jailBuilder) addVolume() error {
	v := b.guest.spec.Volume
	if v == nil {
		return nil
	}
	dir, err := b.attachVolume(v)
	if err != nil {
		return err
	}
	b.user = b.guest.onHost(b.guest.user)
	if err := v.handOver(volumeFiles, b.user); err != nil {
		return err
	}
	if err := b.addAnnex(v, dir, b.shareDir); err != nil {
		return err
	}
	files := dir + "/" + volumeFiles
	if layers := b.guest.spec.VolumeLayers; len(layers) > 0 {
		mapping, err := newIDMapping(User{}, b.user)
		if err != nil {
			return err
		}
		defer unix.Close(mapping)
		if files, err = b.addVolumeLayers(v, dir, layers, mapping); err != nil {
			return err
		}
	}
	return b.shareDir(files, protocol.MountTarget{Target: v.target, Dir: true, Writable: true})
}

func (b *jailBuilder) shareDir(dir string, m protocol.MountTarget) error {
	mount, err := linux.CloneMount(dir, 0, -1)
	if err != nil {
		return err
	}
	return b.share(mount, m)
}

// addRoot returns the path of the guest's root, which has every mount point.
func (b *jailBuilder) addRoot() (string, error) {
	g, overlay := b.guest, b.guest.spec.Overlay
	defer func() { _ = cmp.Or(unix.Setfsuid(0), unix.Setfsgid(0)) }() // root can always return
	b.user = g.onHost(User{})
	if err := overlay.Volume.dropTemporaryTmp(); err != nil {
		return "", err
	}
	image, err := rootlayers.List(g.spec.RootFS)
	if err != nil {
		return "", err
	}
	layers := slices.Concat(overlay.Layers, image)
	if g.spec.Docker {
		if err := b.addDocker(layers); err != nil {
			return "", err
		}
	}
	tree, err := b.merge(overlay.Volume, layers, b.mapping)
	if err != nil {
		return "", err
	}
	root, err := os.OpenRoot(tree)
	if err != nil {
		return "", err
	}
	if old := overlay.Volume.merged; old != nil {
		old.Close()
	}
	overlay.Volume.merged = root
	if err := b.addTmp(tree, root); err != nil {
		return "", err
	}
	points := []protocol.MountTarget{{Target: "/proc", Dir: true}, {Target: "/dev", Dir: true}, {Target: "/sys", Dir: true}}
	for _, m := range b.binds {
		if !linux.Within(m.Target, BuildDir) {
			points = append(points, m.MountTarget)
		}
	}
	if err := b.makeAttachmentPoints(root); err != nil {
		return "", err
	}
	for _, m := range points {
		if err := makeMountPoint(root, m); err != nil {
			return "", err
		}
	}
	uid, gid := g.onHost(g.user).ids()
	for _, dir := range overlay.Dirs {
		_ = root.MkdirAll(dir[1:], 0o755) // whatever the user put in its place stays
		if info, err := root.Lstat(dir[1:]); err == nil && info.IsDir() && g.user.UID != 0 {
			_ = root.Lchown(dir[1:], uid, gid)
		}
	}
	return "/" + tree, nil
}

// addTmp gives the root a /tmp that every user can write to.
func (b *jailBuilder) addTmp(tree string, root *os.Root) error {
	tmp := protocol.MountTarget{Target: "/tmp", Dir: true, Writable: true}
	if b.guest.mountsTmp {
		b.binds = append([]bind{{source: "/" + tree + "/tmp", MountTarget: tmp}}, b.binds...)
	} else if b.guest.restored || b.guest.spec.Build {
		return nil // its files must stay as they are
	}
	if err := makeMountPoint(root, tmp); err != nil {
		return err
	}
	if info, err := root.Stat("tmp"); err == nil && info.Mode()&fs.ModeSticky == 0 {
		_ = root.Chmod("tmp", fs.ModeSticky|0o777) // a full volume must still start
	}
	return nil
}

// run starts a command in the jail and waits for it.
func (j *jail) run(ctx context.Context, cmd *exec.Cmd) error {
	if err := j.inside(cmd.Start); err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = cmd.Process.Kill() })() // it may have exited
	if err := cmd.Wait(); err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	return nil
}

// inside calls f on a thread that is in the jail.
func (j *jail) inside(f func() error) error {
	return linux.AwaitThread(func() error {
		if err := unix.Unshare(unix.CLONE_FS); err != nil {
			return os.NewSyscallError("unshare", err)
		}
		for _, ns := range []*os.File{j.mounts, j.pids, j.network} {
			err := linux.WithFD(ns, func(fd int) error { return unix.Setns(fd, 0) })
			if err != nil {
				return fmt.Errorf("enter the sandbox's namespaces: %w", err)
			}
		}
		return f()
	})
}
