package sandbox

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

func TestTmpCanBeKept(t *testing.T) {
	r, granted := testRuntime(t, 0), diskDir(t)
	mustDo(t, os.WriteFile(granted+"/file", []byte("granted\n"), 0o644))
	for name, image := range map[string]string{"read-only root": "", "writable root": commonImage(t)} {
		t.Run(name, func(t *testing.T) {
			v, err := OpenVolume(t.Context(), filepath.Join(diskDir(t), "volume"), 16<<20)
			mustDo(t, err)
			defer v.Close()
			run := func(script string, mounts ...Mount) outcome {
				spec := shell(script)
				if image != "" {
					spec = onImage(t, spec, image)
				}
				spec.Overlay = &Overlay{Volume: v, Dirs: []string{"/work"}, KeepTmp: true}
				spec.Mounts = mounts
				return runSpec(t, r, spec)
			}
			wantOutput(t, run("echo kept >/tmp/file; ln -s /work /tmp/grant; stat -c %a /tmp"), "1777\n")
			for range 2 {
				wantOutput(t, run("cat /tmp/file /tmp/grant/file; ls /work", Mount{Source: granted, Target: "/tmp/grant"}), "kept\ngranted\n")
			}
			if got, err := v.Upper().ReadFile("tmp/file"); string(got) != "kept\n" {
				t.Errorf("the upper layer has %q, %v", got, err)
			}
		})
	}
}

func TestKeptTmpLosesItsSockets(t *testing.T) {
	v, top := smallVolume(t, 1<<20)
	writeTree(t, top, map[string]string{"upper/tmp/app/file": "x"})
	sockets := []string{"upper/tmp/app.sock", "upper/tmp/app/api.sock"}
	for _, name := range sockets {
		mustDo(t, unix.Mknod(filepath.Join(top, name), unix.S_IFSOCK|0o600, 0))
	}
	_, err := (&Overlay{Volume: v, KeepTmp: true}).prepareTmp(false)
	mustDo(t, err)
	for _, name := range sockets {
		if _, err := os.Lstat(filepath.Join(top, name)); err == nil {
			t.Errorf("%s remains", name)
		}
	}
	wantTree(t, top, map[string]string{"upper/tmp/app/file": "x"})
}

func TestSandboxStartsAfterADeepTreeInTmp(t *testing.T) {
	r := testRuntime(t, 0)
	v, err := OpenVolume(t.Context(), filepath.Join(diskDir(t), "volume"), 32<<20)
	mustDo(t, err, v.top.Mkdir(volumeTmp, 0o755))
	defer v.Close()
	tmp, err := v.top.OpenRoot(volumeTmp)
	mustDo(t, err)
	nest(t, tmp, 1000)
	tmp.Close()
	spec := shell("ls -A /tmp")
	spec.Overlay = &Overlay{Volume: v, Dirs: []string{"/work"}}
	withFewDescriptors(t, func() { wantOutput(t, runSpec(t, r, spec), "") })
}
