package sandbox

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/etcfiles"
	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
	"holdfast/sandbox/internal/rootlayers"
)

// In writeTree and wantTree, a name has its file's content, one of these, or linkTo and a target.
const absent, directory, linkTo = "(absent)", "(directory)", "-> "

func writeTree(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		name = filepath.Join(dir, name)
		mustDo(t, os.MkdirAll(filepath.Dir(name), 0o755))
		if target, isLink := strings.CutPrefix(text, linkTo); isLink {
			mustDo(t, os.Symlink(target, name))
		} else if text == directory {
			mustDo(t, os.MkdirAll(name, 0o755))
		} else {
			mustDo(t, os.WriteFile(name, []byte(text), 0o644))
		}
	}
}

func wantTree(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	for name, want := range files {
		got := absent
		if target, err := os.Readlink(dir + "/" + name); err == nil {
			got = linkTo + target
		} else if text, err := os.ReadFile(dir + "/" + name); err == nil {
			got = string(text)
		} else if errors.Is(err, unix.EISDIR) {
			got = directory
		}
		if got != want {
			t.Errorf("%s is %.200q, want %.200q", name, got, want)
		}
	}
}

func rootWith(t *testing.T, files map[string]string) *os.Root {
	t.Helper()
	dir := t.TempDir()
	writeTree(t, dir, files)
	root, err := os.OpenRoot(dir)
	mustDo(t, err)
	t.Cleanup(func() { root.Close() })
	return root
}

func TestImagesArePrepared(t *testing.T) {
	type tree = map[string]string
	etc, large := layout.EtcFiles, strings.Repeat("x", etcfiles.MaxCopiedBytes+1)
	sudo, apt := layout.SudoPath[1:], "etc/apt/apt.conf.d/00holdfast"
	for name, c := range map[string]struct {
		prepare       func(*os.Root, ...string) error
		before, after tree
	}{
		"read-only": {PrepareRootFS,
			tree{"etc/passwd": "ada:x:1:1::/:\n", "etc/group": "lab:x:1:", "etc/hosts": "old", "var/tmp": directory},
			tree{"etc/passwd": "ada:x:1:1::/:\ntask:x:1000:1000:task:/tmp:/bin/sh\n", "etc/group": "lab:x:1:\ntask:x:1000:\n", "etc/hosts": etc["hosts"],
				"etc/resolv.conf": etc["resolv.conf"], "etc/gitconfig": etc["gitconfig"], "etc/mtab": linkTo + "/proc/self/mounts", "var/tmp": linkTo + "/tmp", "extra": directory}},
		"unusual accounts stay": {PrepareRootFS,
			tree{"etc/passwd": linkTo + "other", "etc/group": large, "etc/gitconfig": large, "var/tmp/file": "kept"},
			tree{"etc/passwd": linkTo + "other", "etc/group": large, "etc/gitconfig": large, "var/tmp/file": "kept"}},
		"/etc is a link":              {PrepareRootFS, tree{"etc": linkTo + "real", "real": directory}, tree{"real/hosts": absent}},
		"git's settings are extended": {PrepareRootFS, tree{"etc/gitconfig": "[user]"}, tree{"etc/gitconfig": "[user]\n" + etc["gitconfig"]}},
		"only once":                   {PrepareRootFS, tree{"etc/gitconfig": etc["gitconfig"]}, tree{"etc/gitconfig": etc["gitconfig"]}},
		"not through a link":          {PrepareRootFS, tree{"etc/gitconfig": linkTo + "other"}, tree{"etc/gitconfig": linkTo + "other"}},
		"writable": {PrepareWritable,
			tree{"etc/apt/apt.conf.d": directory, "etc/passwd": "own"},
			tree{apt: oneUserFiles[apt], "etc/dpkg": absent, sudo: "", "etc/passwd": "own", "etc/hostname": etc["hostname"], "etc/gitconfig": etc["gitconfig"]}},
		"its own sudo stays":         {PrepareWritable, tree{sudo: "own"}, tree{sudo: "own", apt: absent}},
		"writable, /etc is a link":   {PrepareWritable, tree{"etc": linkTo + "real", "real": directory}, tree{"real/hosts": absent}},
		"guest":                      {PrepareGuest, tree{"etc/hosts": linkTo + "other"}, tree{"etc/hosts": etc["hosts"], "etc/other": absent, "run/holdfast-agent": "", sudo: absent}},
		"guest, with /etc as a link": {PrepareGuest, tree{"etc": linkTo + "real", "real": directory}, tree{"real/hosts": absent}},
	} {
		t.Run(name, func(t *testing.T) {
			root := rootWith(t, c.before)
			mustDo(t, c.prepare(root, "/extra"))
			wantTree(t, root.Name(), c.after)
		})
	}
}

func TestMountPointsMoveAsideWhatIsInTheirWay(t *testing.T) {
	root := rootWith(t, map[string]string{"file": "a", "dir/kept": "b", "link": linkTo + "dir", "other/x": "c", "pointer": linkTo + "fits", "fits": "d"})
	for target, isDir := range map[string]bool{"/file": true, "/dir": true, "/link/new": false, "/other": false, "/pointer": false, "/fits": false} {
		mustDo(t, makeMountPoint(root, protocol.MountTarget{Target: target, Dir: isDir}))
	}
	wantTree(t, root.Name(), map[string]string{
		"file": directory, "file.moved": "a", "dir/kept": "b", "dir/new": absent, "link/new": "", "link.moved": linkTo + "dir",
		"other": "", "other.moved/x": "c", "pointer": "", "fits": "d",
	})
}

func TestSudoCoversOnlyItsPlaceholder(t *testing.T) {
	root := rootWith(t, map[string]string{"bin/empty": "", "bin/own": "x", "bin/link": linkTo + "empty", "alias": linkTo + "bin"})
	for name, want := range map[string]bool{"/bin/empty": true, "/bin/own": false, "/bin/link": false, "/alias/empty": false, "/bin/none": false} {
		if wantsSudo(root, name) != want {
			t.Errorf("%s is covered: %t", name, !want)
		}
	}
}

func TestRootLayersAreBounded(t *testing.T) {
	dir := t.TempDir()
	for i := range MaxRootLayers {
		mustDo(t, os.Symlink(fmt.Sprint(i), fmt.Sprint(dir, "/", i+1, ".lower")))
	}
	if layers, err := rootlayers.List(fmt.Sprint(dir, "/", MaxRootLayers-1)); err != nil || len(layers) != MaxRootLayers {
		t.Errorf("%d layers, %v", len(layers), err)
	}
	if _, err := rootlayers.List(fmt.Sprint(dir, "/", MaxRootLayers)); err == nil {
		t.Error("one more was accepted")
	}
}

func smallVolume(t *testing.T, size int64) (v *Volume, top string) {
	t.Helper()
	needRoot(t)
	v, err := NewMemoryVolume("/work", size)
	mustDo(t, err)
	t.Cleanup(func() { v.Close() })
	return v, linux.ProcPath(v.mount)
}

func TestVolumeIsHandedOverAndEmptiedWithItsAnnex(t *testing.T) {
	v, top := smallVolume(t, 1<<20)
	_, err := v.Annex()
	mustDo(t, err, os.Chown(top+"/files", 4001, 4002))
	writeTree(t, top, map[string]string{"files/a/b": "x", "files/link": linkTo + "../upper/d", "annex/c": "x", "upper/d": "x"})
	mustDo(t, v.HandOver())
	for name, want := range map[string]User{"files/a/b": {4001, 4002}, "annex/c": {4001, 4002}, "upper/d": {}} {
		if got := ownerOnHost(t, top+"/"+name); got != want {
			t.Errorf("%s belongs to %v, want %v", name, got, want)
		}
	}
	v.layered = v.upper
	if v.Empty() == nil {
		t.Error("it was emptied beneath its layers")
	}
	v.layered = nil
	mustDo(t, os.Chmod(top+"/files", 0o777), v.Empty())
	wantTree(t, top, map[string]string{"files/a": absent, "files/link": absent, "annex/c": absent, "upper/d": "x"})
	if mode := modeOf(t, top+"/files").Perm(); mode != 0o700 {
		t.Errorf("the emptied directory has mode %o", mode)
	}
}

func TestVolumeInMemoryIsFullAtItsLastBlock(t *testing.T) {
	const size = 8 << 20
	v, _ := smallVolume(t, size)
	for leave, want := range map[int64]bool{2 * size: false, size / 8: false, 0: true} {
		filler, err := v.Fill(leave)
		mustDo(t, err)
		if used, full := v.Used(); full != want || used != max(0, size-leave) {
			t.Errorf("with %d bytes left: %d are used, full: %t", leave, used, full)
		}
		filler.Close()
	}
}

func TestVolumeOfNoSizeIsStillBounded(t *testing.T) {
	v, _ := smallVolume(t, 0)
	if err := v.Root().WriteFile("f", make([]byte, 1<<20), 0o600); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("got %v, want no space", err)
	}
}

func TestVolumeForgetsItsLastBuild(t *testing.T) {
	v, top := smallVolume(t, 1<<20)
	for _, build := range []bool{true, false} {
		writeTree(t, top, map[string]string{"build/old": "x"})
		mustDo(t, v.SetForBuild(build))
		if _, err := os.Stat(top + "/build/old"); v.IsForBuild() != build || !errors.Is(err, fs.ErrNotExist) {
			t.Errorf("for a build: %t, want %t; the old file: %v", v.IsForBuild(), build, err)
		}
	}
}

func TestWhereTmpLivesAndWhetherItSurvives(t *testing.T) {
	for name, c := range map[string]struct {
		keep, writable, onDisk, wasTemporary bool
		inTree, temporary                    bool
		file                                 string
	}{
		"kept":                     {keep: true, writable: true, onDisk: true, inTree: true, file: "x"},
		"kept from now on":         {keep: true, writable: true, onDisk: true, wasTemporary: true, inTree: true, file: absent},
		"a writable root on disk":  {writable: true, onDisk: true, inTree: true, temporary: true, file: absent},
		"a writable root in tmpfs": {writable: true, file: "x"},
		"a read-only root":         {onDisk: true, file: "x"},
	} {
		t.Run(name, func(t *testing.T) {
			v, top := smallVolume(t, 1<<20)
			v.onDisk = c.onDisk
			writeTree(t, top, map[string]string{"upper/tmp/file": "x"})
			if c.wasTemporary {
				writeTree(t, top, map[string]string{volumeTmpMark: ""})
			}
			inTree, err := (&Overlay{Volume: v, KeepTmp: c.keep}).prepareTmp(c.writable)
			if err != nil || inTree != c.inTree || v.HasTemporaryTmp() != c.temporary {
				t.Errorf("in the tree: %t, temporary: %t, %v", inTree, v.HasTemporaryTmp(), err)
			}
			wantTree(t, top, map[string]string{"upper/tmp/file": c.file})
		})
	}
}
