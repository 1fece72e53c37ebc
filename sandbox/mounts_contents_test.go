package sandbox

import (
	"fmt"
	"io/fs"
	"net"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/cgroup"
	"holdfast/sandbox/internal/linux"
)

func TestOnlyAFaultOfThePathBlamesTheSpec(t *testing.T) {
	for errno, want := range map[unix.Errno]bool{
		unix.ENOENT: true, unix.ENOTDIR: true, unix.EACCES: true, unix.EPERM: true, unix.ENAMETOOLONG: true, unix.EINVAL: true,
		unix.EMFILE: false, unix.ENOMEM: false, unix.EIO: false, unix.ESTALE: false,
	} {
		if blamesPath(fmt.Errorf("open: %w", errno)) != want {
			t.Errorf("%v blames the path: %t", errno, !want)
		}
	}
}

func TestBadMountPointSaysWhatToDo(t *testing.T) {
	for errno, want := range map[unix.Errno]string{
		unix.ENOENT: "create it", unix.ELOOP: "the link leads to", unix.ENOTDIR: "only on a directory", unix.EINVAL: "only on a directory", unix.EACCES: "permission denied",
	} {
		if err := badMountPoint("/a", errno); !strings.Contains(err.Error(), want) {
			t.Errorf("%v: got %q, want %q", errno, err, want)
		}
	}
}

func TestOuterMountsComeFirst(t *testing.T) {
	mounts := []Mount{{Target: "/a/b/c"}, {Target: "/ab"}, {Target: "/a/b"}, {Target: "/a"}}
	if got, want := mountOrder(mounts), []int{1, 3, 2, 0}; !slices.Equal(got, want) {
		t.Errorf("the order is %v, want %v", got, want)
	}
	for i, want := range []int{2, -1, 3, -1} {
		if got := outerOf(mounts, i); got != want {
			t.Errorf("%s lies in mount %d, want %d", mounts[i].Target, got, want)
		}
	}
}

func wantOwnerAndMode(t *testing.T, name string, owner User, mode fs.FileMode) {
	t.Helper()
	if gotOwner, gotMode := ownerOnHost(t, name), modeOf(t, name).Perm(); gotOwner != owner || gotMode != mode {
		t.Errorf("%s belongs to %v with mode %o, want %v and %o", name, gotOwner, gotMode, owner, mode)
	}
}

func TestOnlyPublicSecretsAreOpenToOthers(t *testing.T) {
	needRoot(t)
	dir, err := openSecrets()
	mustDo(t, err)
	defer dir.Close()
	user := User{4001, 4002}
	mustDo(t, fillSecrets(dir, []Secret{{Name: "key"}, {Name: "ca", Public: true}, {Name: "socket", Listen: func(l net.Listener) { l.Close() }}}, user))
	for name, mode := range map[string]fs.FileMode{"key": 0o400, "ca": 0o444, "socket": 0o600} {
		wantOwnerAndMode(t, linux.ProcPath(dir)+"/"+name, user, mode)
	}
}

func TestDeviceNodesBelongToTheTask(t *testing.T) {
	needRoot(t)
	root, user := rootWith(t, map[string]string{"dev/usual": "x"}), User{4001, 4002}
	nodes := []DeviceNode{{Path: "/dev/usual"}, {Path: "/dev/a/rw", Major: unusedMajor}, {Path: "/dev/ro", Major: unusedMajor, ReadOnly: true}}
	mustDo(t, addDeviceNodes(root, nodes, user))
	wantOwnerAndMode(t, root.Name()+"/dev/a/rw", user, 0o600)
	wantOwnerAndMode(t, root.Name()+"/dev/ro", user, 0o400)
	if owner := ownerOnHost(t, root.Name()+"/dev/usual"); owner == user {
		t.Error("a node that was there went to the task")
	}
	rules := (&Devices{Nodes: nodes[2:]}).rules()
	if want := (cgroup.DeviceRule{Major: unusedMajor, ReadOnly: true}); !slices.Contains(rules, want) {
		t.Errorf("%+v lacks %+v", rules, want)
	}
}

func TestDeviceFilesNeitherReplaceNorEnterOthers(t *testing.T) {
	root := rootWith(t, map[string]string{"sys/old": "old", "sys/real": directory})
	mustDo(t, addDeviceFiles(root, []DeviceFile{
		{Path: "/sys/link/inner", Text: "x"}, {Path: "/sys/link", Link: "real"}, {Path: "/sys/old", Text: "new"},
		{Path: "/sys/tool", Text: "first", Executable: true}, {Path: "/sys/tool", Text: "second"}, {Path: "/sys/a/text"},
	}))
	wantTree(t, root.Name(), map[string]string{"sys/link": linkTo + "real", "sys/real/inner": absent, "sys/old": "old", "sys/tool": "first"})
	for name, want := range map[string]fs.FileMode{"tool": 0o500, "a/text": 0o400} {
		if info, err := os.Stat(root.Name() + "/sys/" + name); err != nil || info.Mode()&0o700 != want {
			t.Errorf("%s: %v, %v; want %o for its owner", name, info, err, want)
		}
	}
}

func TestFUSEIsAddedToACopyOfTheDevices(t *testing.T) {
	own := &Devices{Nodes: make([]DeviceNode, 1, 2), GPU: true}
	all := own.withFUSE()
	if len(all.Nodes) != 2 || !all.GPU || !all.WritableProc || own.WritableProc || own.Nodes[:2][1] == fuseNode {
		t.Errorf("%+v became %+v", own, all)
	}
}
