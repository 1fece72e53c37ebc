package sandbox

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

// filesOf returns the files of a sandbox whose root is a temporary directory.
func filesOf(t *testing.T, files map[string]string) (f *Files, dir string) {
	t.Helper()
	dir = t.TempDir()
	writeTree(t, dir, files)
	root, err := os.Open(dir)
	mustDo(t, err)
	t.Cleanup(func() { root.Close() })
	return &Files{root: root}, dir
}

func TestFilesWithoutLinks(t *testing.T) {
	f, _ := filesOf(t, map[string]string{"dir/file": "text", "dir/link": linkTo + "file", "alias": linkTo + "/dir", "loop": linkTo + "loop"})
	for _, name := range []string{"/dir/link", "/alias/file"} {
		if text, err := f.ReadFile(name, 3); string(text) != "tex" {
			t.Errorf("%s: %q, %v", name, text, err)
		}
		if _, err := f.WithoutLinks().ReadFile(name, 3); !errors.Is(err, unix.ELOOP) {
			t.Errorf("%s without links: %v", name, err)
		}
	}
	for files, want := range map[*Files]string{f: "/dir/file", f.WithoutLinks(): "/dir/link"} {
		if got, err := files.Follow("/dir/link"); got != want {
			t.Errorf("the link leads to %q (%v), want %q", got, err, want)
		}
	}
	if _, err := f.Follow("/loop"); !errors.Is(err, unix.ELOOP) {
		t.Errorf("a loop: %v", err)
	}
	f.within = "/work"
	if _, err := f.WithoutLinks().ReadFile("/dir/file", 3); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("outside its directory: %v", err)
	}
}

func TestFilesAreMadeMovedAndReadOnlyIfRegular(t *testing.T) {
	f, dir := filesOf(t, map[string]string{"file": "text", "broken": linkTo + "none"})
	for _, want := range []bool{true, false} {
		if created, err := f.MkdirAll("/a/b/"); created != want || err != nil {
			t.Errorf("created: %t (%v), want %t", created, err, want)
		}
	}
	for _, name := range []string{"/file", "/broken"} {
		if _, err := f.MkdirAll(name); err == nil {
			t.Errorf("%s passes for a directory", name)
		}
	}
	mustDo(t, f.Rename("/file", "/a/b/moved"), unix.Mkfifo(dir+"/pipe", 0o600))
	wantTree(t, dir, map[string]string{"file": absent, "a/b/moved": "text"})
	if _, err := f.ReadFile("/pipe", 1); err == nil {
		t.Error("a named pipe was read")
	}
}

func TestSharedMemoryIsEmptyBesidesMarkers(t *testing.T) {
	for _, c := range []struct {
		markers int
		other   string
		want    bool
	}{{0, "", true}, {8, "", true}, {9, "", false}, {1, ".data", false}} {
		files := map[string]string{"dev/shm/" + c.other: directory}
		for i := range c.markers {
			files[fmt.Sprint("dev/shm/.holdfast-", i)] = ""
		}
		if f, _ := filesOf(t, files); f.SharedMemoryIsEmpty() != c.want {
			t.Errorf("%+v: got %t", c, !c.want)
		}
	}
	if f, _ := filesOf(t, map[string]string{"dev/shm": linkTo + "/empty", "empty": directory}); f.SharedMemoryIsEmpty() {
		t.Error("a link to an empty directory passes for it")
	}
}

func TestOwnFilesAreOpenedAsTheAccount(t *testing.T) {
	needRoot(t)
	dir := diskDir(t)
	readable := map[User]bool{{4001, 0}: true, {0, 4002}: true, {0, 4003}: true, {0, 0}: false}
	for owner := range readable {
		name := fmt.Sprint(dir, "/", owner)
		mustDo(t, os.WriteFile(name, nil, 0o600), os.Chmod(name, 0o640), os.Chown(name, int(owner.UID), int(owner.GID)))
	}
	mustDo(t, OwnFiles(Account{User{4001, 4002}, []uint32{4003}}, dir, func(f *Files) error {
		for owner, want := range readable {
			if _, err := f.ReadFile(fmt.Sprint(dir, "/", owner), 1); (err == nil) != want {
				t.Errorf("a file of %v: %v", owner, err)
			}
		}
		if _, err := f.ReadFile("/etc/passwd", 1); !errors.Is(err, fs.ErrPermission) {
			t.Errorf("outside its directory: %v", err)
		}
		return nil
	}))
}

func TestBuildStepRemovesOnlyWhatItAdded(t *testing.T) {
	f, dir := filesOf(t, map[string]string{"dev/old": "x", "link": linkTo + "/behind"})
	s := &Step{}
	mustDo(t, s.removeNewEntries(f, "/dev"))
	for name, isDir := range map[string]bool{"/a/b/file": false, "/used": true, "/written": false, "/replaced": true, "/link": true} {
		point, err := s.openMountPoint(f, name, isDir)
		mustDo(t, err)
		point.Close()
	}
	wantTree(t, dir, map[string]string{"a/b/file": "", "used": directory, "behind": directory})
	mustDo(t, os.Remove(dir+"/replaced"))
	writeTree(t, dir, map[string]string{"dev/new/file": "x", "used/file": "x", "written": "x", "replaced": ""})
	mustDo(t, s.End(f))
	wantTree(t, dir, map[string]string{
		"a": absent, "behind": absent, "dev/new": absent, "dev/old": "x", "used/file": "x", "written": "x", "replaced": "", "link": linkTo + "/behind",
	})
}

func TestBuildStepHasItsMountsUntilItEnds(t *testing.T) {
	r := testRuntime(t, 0)
	spec := writable(t, Spec{Command: []string{"idle"}, Idle: true, Build: true, Secrets: []Secret{{Name: "key", Value: []byte("secret\n")}}})
	spec.Overlay.KeepTmp = true
	mustDo(t, spec.Overlay.Volume.SetForBuild(true))
	s, _, _ := start(t, r, spec)
	defer s.Wait()
	defer s.Kill(EndCancelled)
	var step *Step
	mustDo(t, s.Files("", func(f *Files) (err error) {
		for _, index := range []string{"/1", "/2"} {
			if _, err := f.MkdirAll(BuildMountsDir + index); err != nil {
				return err
			}
		}
		step, err = f.BeginStep("/work", []StepMount{{Target: "/key", Secret: "key", Mode: 0o400}, {Target: "/in", ReadOnly: true}, {Target: "/cache"}})
		return err
	}))
	defer step.Close()
	const look = `cd /work; read key </key; echo $key; true >/in/f || echo read-only; true >/cache/f && echo writable`
	if _, out := execScript(t.Context(), t, s, false, "exec 2>/dev/null; "+look); out != "secret\nread-only\nwritable\n" {
		t.Errorf("during the step: %q", out)
	}
	mustDo(t, s.Files("", step.End))
	if _, out := execScript(t.Context(), t, s, false, "for f in /key /in /cache /work /dev/shm/*; do [ -e $f ] && echo $f; done"); out != "/work\n" {
		t.Errorf("after the step: %q", out)
	}
}
