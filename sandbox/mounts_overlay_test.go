package sandbox

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/layout"
)

func mustDo(t testing.TB, errs ...error) {
	t.Helper()
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}
}

func writableImage(t testing.TB, programs ...string) string {
	t.Helper()
	needRoot(t)
	if err := CanOverlay(); err != nil && os.Getenv("CI") != "true" {
		t.Skip(err)
	}
	dir := rootFSWith(t, append(programs, "/bin/sh")...)
	root, err := os.OpenRoot(dir)
	mustDo(t, err)
	mustDo(t, PrepareWritable(root), root.Close())
	return dir
}

func onImage(t testing.TB, spec Spec, image string) Spec {
	t.Helper()
	volume, err := NewMemoryVolume("", 16<<20)
	mustDo(t, err)
	t.Cleanup(func() { volume.Close() })
	spec.RootFS, spec.Writable, spec.User, spec.Overlay = image, true, &User{}, &Overlay{Volume: volume}
	return spec
}

// writable returns the spec as root on a writable image that has the given programs.
func writable(t testing.TB, spec Spec, programs ...string) Spec {
	t.Helper()
	return onImage(t, spec, writableImage(t, programs...))
}

// imageOf holds the image for each runtime whose sandboxes start writable.
var imageOf sync.Map

// inAllModes runs a test of the isolation cold, warm, with containers, and as root on a writable image.
func inAllModes(t *testing.T, test func(t *testing.T, r *Runtime)) {
	both(t, test)
	t.Run("containers", func(t *testing.T) { test(t, containerRuntime(t)) })
	t.Run("writable", func(t *testing.T) {
		r := testRuntime(t, 0)
		imageOf.Store(r, commonImage(t))
		defer imageOf.Delete(r)
		test(t, r)
	})
}

// commonImageDir is made by the first test that needs it, and removed by TestMain.
var commonImageDir string

func commonImage(t *testing.T) string {
	if commonImageDir == "" {
		programs := []string{prober(t)} // for its libraries
		for name := range strings.FieldsSeq("cat chmod dd env find head id ln ls mkdir mkfifo rm setsid sleep stat touch tr true truncate wc") {
			programs = append(programs, "/usr/bin/"+name, "/bin/"+name)
		}
		programs = slices.DeleteFunc(programs, func(name string) bool { return unix.Access(name, unix.X_OK) != nil })
		image := writableImage(t, programs...)
		dir, err := os.MkdirTemp("", "holdfast-image-")
		mustDo(t, err)
		mustDo(t, unix.Rename(image, dir))
		commonImageDir = dir
	}
	return commonImageDir
}

// insideID is the user and group of a runtime's sandboxes, as they see it.
func insideID(r *Runtime) string {
	if isWritable(r) {
		return "0"
	}
	return "1000"
}

func isWritable(r *Runtime) bool {
	_, ok := imageOf.Load(r)
	return ok
}

func inModeOf(t testing.TB, r *Runtime, spec Spec) Spec {
	if hasContainers(r) {
		return asContainerJob(t, spec)
	}
	if image, ok := imageOf.Load(r); ok {
		return onImage(t, spec, image.(string))
	}
	return spec
}

func wantOutput(t *testing.T, o outcome, want string) {
	t.Helper()
	if o.stdout != want || o.stderr != "" {
		t.Errorf("want %q: %s", want, o)
	}
}

func TestWritableRootIsPrivate(t *testing.T) {
	r := testRuntime(t, 0)
	spec := writable(t, shell(`id -u; grep -E '^(CapEff|CapBnd|NoNewPrivs)' /proc/self/status
		mkdir /workspace && echo new >/etc/hosts && rm /usr/bin/id && mv /var /moved && chown 5:5 /etc/hosts && chmod 4755 /etc/hosts &&
		grep . /etc/hosts /proc/sys/net/ipv4/ip_unprivileged_port_start -h
		(echo 1000 >/proc/self/oom_score_adj) 2>/dev/null || echo refused`),
		"/usr/bin/id", "/bin/grep", "/bin/mkdir", "/bin/rm", "/bin/mv", "/bin/chown", "/bin/chmod")
	wantOutput(t, runSpec(t, r, spec), "0\nCapEff:\t0000000000000000\nCapBnd:\t0000000000000000\nNoNewPrivs:\t1\nnew\n0\nrefused\n")
	if text, err := os.ReadFile(spec.RootFS + "/etc/hosts"); string(text) != layout.EtcFiles["hosts"] {
		t.Errorf("the image changed: %q, %v", text, err)
	}
	if _, err := spec.Overlay.Volume.Merged().Lstat("moved/tmp"); err != nil {
		t.Errorf("the merged tree lacks the renamed directory: %v", err)
	}
}

func TestWritableGrantGetsNoSetuidFile(t *testing.T) {
	r, dir := testRuntime(t, 0), diskDir(t)
	mustDo(t, os.Chown(dir, 4321, 4321))
	spec := writable(t, shell(`: >/out/file; chmod 4755 /out/file 2>/dev/null || echo refused`), "/bin/chmod")
	spec.Mounts = []Mount{{Source: dir, Target: "/out", Writable: true}}
	wantOutput(t, runSpec(t, r, spec), "refused\n")
}

func TestSudoOnlyClaimsToBeRoot(t *testing.T) {
	r := testRuntime(t, 0)
	spec := writable(t, shell(`PATH=/usr/local/bin:$PATH; id -u; sudo -nE A=b sh -c 'id -u; echo $A $USER; grep CapEff /proc/self/status'
		sudo missing 2>&1`), "/usr/bin/id", "/bin/grep")
	spec.User = &User{1234, 1234}
	wantOutput(t, runSpec(t, r, spec), "1234\n0\nb root\nCapEff:\t0000000000000000\nsudo: missing: command not found\n")
}

// Programs such as PostgreSQL's are started with sudo -u because they refuse to run as root.
func TestSudoToAnotherUserDoesNotClaimToBeRoot(t *testing.T) {
	spec := writable(t, shell(`PATH=/usr/local/bin:$PATH; sudo -u nobody sh -c 'id -u; id -g; echo $USER' 2>/dev/null`), "/usr/bin/id")
	spec.User = &User{1234, 1235}
	wantOutput(t, runSpec(t, testRuntime(t, 0), spec), "1234\n1235\nnobody\n")
}

func TestUpperLayerCannotRedirectMounts(t *testing.T) {
	r := testRuntime(t, 0)
	spec := writable(t, shell(`grep -h . /run/secrets/key /proc/sys/kernel/hostname`), "/bin/grep")
	spec.Secrets = []Secret{{Name: "key", Value: []byte("secret")}}
	upper := spec.Overlay.Volume.Upper()
	mustDo(t, upper.Symlink("/tmp", "proc"), upper.Symlink(t.TempDir(), "run"))
	wantOutput(t, runSpec(t, r, spec), "secret\nsandbox\n")
}

func TestVolumeOutlivesItsSandboxes(t *testing.T) {
	r, file, layer := testRuntime(t, 0), filepath.Join(diskDir(t), "volume"), diskDir(t)
	run := func(size int64, script string, layers ...string) outcome {
		v, err := OpenVolume(t.Context(), file, size)
		mustDo(t, err)
		defer v.Close()
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		defer cancel()
		if _, err := OpenVolume(ctx, file, size); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("a second mount: %v", err)
		}
		spec := shell(script)
		spec.Overlay = &Overlay{Volume: v, Layers: layers, Dirs: []string{"/work", "/home/user"}}
		o := runSpec(t, r, spec)
		if info, err := v.Upper().Lstat("work/file"); err != nil || info.Sys().(*syscall.Stat_t).Uid != 0 {
			t.Errorf("want a file of root on disk: %v, %v", info, err)
		}
		return o
	}
	const fill = `head -c 24M /dev/zero >/tmp/big 2>/dev/null || echo full`
	wantOutput(t, run(16<<20, `umask 77; echo one >/work/file; echo home >/home/user/file; stat -fc %T /tmp; `+fill), "ext2/ext3\nfull\n")
	wantOutput(t, run(64<<20, `echo two >>/work/file; cat /work/file /home/user/file; ls /tmp; `+fill), "one\ntwo\nhome\n")
	if err := CanOverlay(); err != nil && os.Getenv("CI") != "true" {
		t.Skip(err)
	}
	top := diskDir(t)
	mustDo(t, os.MkdirAll(layer+"/work/dir", 0o700), os.WriteFile(layer+"/work/dir/saved", []byte("saved\n"), 0o600),
		os.WriteFile(layer+"/work/gone", nil, 0o600), os.Mkdir(top+"/work", 0o755), unix.Mknod(top+"/work/gone", unix.S_IFCHR, 0))
	wantOutput(t, run(16<<20, `cd /work; echo more >>dir/saved; ls; cat dir/saved`, top, layer), "dir\nfile\nsaved\nmore\n")
}

func TestDiskVolumeHoldsTmp(t *testing.T) {
	r := testRuntime(t, 0)
	v, err := NewDiskVolume(t.Context(), "/work", diskDir(t), 64<<20)
	mustDo(t, err)
	defer v.Close()
	spec := shell(`head -c 24M /dev/zero >/tmp/big && cat /tmp/grant/file && ls -A /work`)
	granted := diskDir(t)
	mustDo(t, os.WriteFile(granted+"/file", []byte("granted\n"), 0o644))
	spec.Volume, spec.Limits.TmpBytes, spec.Mounts = v, 1<<20, []Mount{{Source: granted, Target: "/tmp/grant"}}
	wantOutput(t, runSpec(t, r, spec), "granted\n")
}

func TestImageOnNoexecMountRuns(t *testing.T) {
	r, dir := testRuntime(t, 0), rootFSWith(t, "/bin/sh")
	mustDo(t, unix.Mount(dir, dir, "", unix.MS_BIND, ""))
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	mustDo(t, unix.Mount("", dir, "", unix.MS_REMOUNT|unix.MS_BIND|unix.MS_NOEXEC, ""))
	spec := shell("read line </etc/gitconfig; echo $line")
	spec.RootFS = dir
	wantOutput(t, runSpec(t, r, spec), "[safe]\n")
}

func TestOverlayIsValidated(t *testing.T) {
	for want, spec := range map[string]Spec{
		"needs RootFS": {Writable: true},
		"would shadow": {Overlay: &Overlay{Volume: &Volume{}, Dirs: []string{"/etc/x"}}},
		"overlap":      {Overlay: &Overlay{Volume: &Volume{}, Dirs: []string{"/work"}}, Mounts: []Mount{{Source: "/a", Target: "/work/a"}}},
		"want IDs":     {User: &User{UID: 1<<32 - 1}},
	} {
		spec.ID, spec.Command = "a", []string{"true"}
		if err := spec.Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
