package sandbox

import (
	"os"
	"testing"
)

// guards P7
func TestLinksTakeOnlyFreePaths(t *testing.T) {
	inParallel(t)
	shared := ownedDir(t, diskDir(t)+"/out", 4321, 4321, 0o777)
	volume, err := NewMemoryVolume("/work", 1<<20)
	if err != nil {
		t.Fatal(err)
	}
	defer volume.Close()
	spec := shell("touch /work/file; ls /home/ann/project/ /tmp/a/b/; find / /tmp /work /dev/shm -xdev -maxdepth 4 -lname '/work*' | sort -u")
	spec.Volume, spec.Mounts = volume, []Mount{{Source: shared, Target: "/tmp/out", Writable: true}}
	for _, at := range []string{
		"/home/ann/project", "/tmp/a/b",
		"/home/ann/project/inner", "/var/tmp/a/b/inner", "/tmp/out/link", "/var/tmp/out/link", "/work/link", "/proc/self/root/tmp/out/link", "/dev/shm/link", "/home",
	} {
		spec.Links = append(spec.Links, Link{Path: at, Target: "/work"})
	}
	s, stdout, stderr := start(t, testRuntime(t, 0), spec)
	const want = "/home/ann/project/:\nfile\n\n/tmp/a/b/:\nfile\n/home/ann/project\n/tmp/a/b\n"
	if res := s.Wait(); stdout.String() != want {
		t.Errorf("it prints %q and %q: %+v", stdout, stderr, res)
	}
	if entries, err := os.ReadDir(shared); err != nil || len(entries) > 0 {
		t.Errorf("the mount has %v: %v", entries, err)
	}
}
