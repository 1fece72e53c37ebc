package sandbox

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/chaos/suite"
)

// layerOn returns a root file system that has the files of another, as changed by write.
func layerOn(t *testing.T, lower string, write func(*os.Root) error) string {
	t.Helper()
	dir := filepath.Join(diskDir(t), "rootfs")
	mustDo(t, os.Mkdir(dir, 0o755), os.Chmod(dir, 0o755))
	mustDo(t, WriteRootFS(dir, lower, write))
	return dir
}

func TestRootFSOfSeveralLayers(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	r, granted := testRuntime(t, 0), diskDir(t)
	image := layerOn(t, commonImage(t), func(root *os.Root) error {
		return errors.Join(root.Mkdir("dir", 0o755), root.WriteFile("dir/old", nil, 0o644),
			root.WriteFile("gone", nil, 0o644), root.WriteFile("file", []byte("first\n"), 0o644))
	})
	image = layerOn(t, image, func(root *os.Root) error {
		return errors.Join(root.RemoveAll("dir"), root.Mkdir("dir", 0o755), root.WriteFile("dir/new", nil, 0o644),
			root.Remove("gone"), root.WriteFile("file", []byte("second\n"), 0o644))
	})
	for range MaxRootLayers - 3 {
		image = layerOn(t, image, func(*os.Root) error { return nil })
	}
	readOnly := shell("cat /file; ls /dir; test ! -e /gone")
	readOnly.RootFS = image
	for name, spec := range map[string]Spec{
		"read-only": readOnly, "with a new mount point": withMount(readOnly, granted, "/new/place", false), "writable": onImage(t, readOnly, image),
	} {
		t.Run(name, func(t *testing.T) { wantOutput(t, runSpec(t, r, spec), "second\nnew\n") })
	}
	mustDo(t, ReadRootFS(image, func(root *os.Root) error {
		if _, err := root.Lstat("gone"); err == nil {
			return errors.New("a deleted file is visible")
		}
		_, err := os.Stat(filepath.Join(root.Name(), "dir/new"))
		return err
	}))
}

func TestTmpIsPartOfAWritableRoot(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	r, saved := testRuntime(t, 0), diskDir(t)
	image := layerOn(t, commonImage(t), func(root *os.Root) error { return root.WriteFile("tmp/built", nil, 0o644) })
	v, err := OpenVolume(t.Context(), filepath.Join(diskDir(t), "volume"), 16<<20)
	mustDo(t, err, os.MkdirAll(saved+"/tmp/saved", 0o755))
	defer v.Close()
	run := func(keep bool, script string, layers ...string) outcome {
		spec := onImage(t, shell(script), image)
		spec.Overlay = &Overlay{Volume: v, KeepTmp: keep, Layers: layers}
		return runSpec(t, r, spec)
	}
	// Like rename, link fails between mounts. Unlike mv, ln does not hide that.
	wantOutput(t, run(false, "echo 1 >/tmp/a && ln /tmp/a /etc/a && stat -c %a /tmp"), "1777\n")
	if !v.HasTemporaryTmp() {
		t.Error("a save would include /tmp")
	}
	wantOutput(t, run(false, "ls /tmp; cat /etc/a; echo 2 >/tmp/b"), "built\n1\n")
	wantOutput(t, run(true, "ls /tmp; echo 3 >/tmp/c && ln /tmp/c /etc/c"), "built\n")
	if v.HasTemporaryTmp() {
		t.Error("a save would leave out /tmp")
	}
	wantOutput(t, run(false, "ls /tmp", saved), "")
}

func TestLongestArgumentOfLinux(t *testing.T) {
	spec := shell(`echo ${#0}`)
	spec.Command = append(spec.Command, strings.Repeat("x", 128<<10-1))
	spec.Env = append(spec.Env, "OTHER="+strings.Repeat("y", 32<<10))
	wantOutput(t, runSpec(t, testRuntime(t, 0), spec), "131071\n")
}
