package workspace

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/client/blob"
	"holdfast/sandbox"
)

func scriptIn(t *testing.T, dir, script string) string {
	t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

// packLayers returns the packer and the bytes that it read, and adds its chunks to store.
func packLayers(t *testing.T, store map[string][]byte, known segments, dirs ...string) (*packer, int) {
	t.Helper()
	p, read := &packer{walker: walker{writable: true}, known: known, fillBytes: 1 << 20, maxExtents: 4}, 0
	p.put = func(c blob.Chunk, data []byte) error {
		store[c.Digest], read = data, read+len(data)
		return nil
	}
	for i, dir := range dirs {
		f, err := os.Open(dir)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		p.layers[i] = f
	}
	if err := p.pack(t.Context()); err != nil {
		t.Fatal(err)
	}
	return p, read
}

func restored(t *testing.T, store map[string][]byte, p *packer) string {
	t.Helper()
	dir := t.TempDir()
	root, err := os.OpenRoot(dir)
	if err == nil {
		defer root.Close()
		err = restore(root, bytes.NewReader(joined(store, p)), 0, os.Geteuid() == 0, nil)
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// guards P17
func TestSaveReadsOnlyWhatChanged(t *testing.T) {
	upper, store := t.TempDir(), map[string][]byte{}
	scriptIn(t, upper, `mkdir work; cd work; for i in 1 2 3 4; do head -c 1500000 /dev/urandom >big$i; done
echo a >small; ln small hard; ln -s /etc link; echo odd >'a\b'; mkfifo fifo; truncate -s 1T sparse`)
	var p *packer
	for read, deadline := 1, time.Now().Add(time.Minute); read > 0; { // until no file is too recent to trust
		if p == nil {
			p = new(packer)
		}
		if p, read = packLayers(t, store, p.next, upper); time.Now().After(deadline) {
			t.Fatalf("an unchanged tree still costs %d bytes", read)
		}
	}
	scriptIn(t, upper, "touch -r work/small time; echo b >work/small; touch -r time work/small; rm time") // same size and time
	p, read := packLayers(t, store, p.next, upper)
	if read == 0 || read > 100<<10 || p.skipped.Count > 0 {
		t.Errorf("read %d bytes; %s", read, &p.skipped)
	}
	check := fmt.Sprintf(`cmp big3 %s; cat small 'a\b'; stat -c %%h hard; readlink link`, filepath.Join(upper, "work/big3"))
	if got := scriptIn(t, filepath.Join(restored(t, store, p), workName), check); got != "b\nodd\n2\n/etc\n" {
		t.Errorf("restored %q", got)
	}
}

func TestSaveKeepsDeletionsFromTheImage(t *testing.T) {
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("whiteouts and trusted attributes need root")
	}
	upper, base, store := t.TempDir(), t.TempDir(), map[string][]byte{}
	scriptIn(t, base, "mkdir work etc; echo 1 >work/kept; echo 2 >work/deleted; echo 3 >etc/added")
	scriptIn(t, upper, "mkdir work etc; mknod work/deleted c 0 0; mknod etc/motd c 0 0")
	p, _ := packLayers(t, store, nil, upper, base)
	if got, want := scriptIn(t, restored(t, store, p), `find . ! -type d -printf '%p %y\n' | sort`), "./etc/added f\n./etc/motd c\n./work/kept f\n"; got != want {
		t.Errorf("restored %q, want %q", got, want)
	}
}

func TestRecoveryKeepsRenamedDirectoriesOfTheImage(t *testing.T) {
	s, image, store := new(Service), t.TempDir(), map[string][]byte{}
	s.disk = &disk{dir: t.TempDir(), busy: map[string]bool{}}
	scriptIn(t, image, "mkdir old; echo kept >old/f")
	volume, err := sandbox.OpenVolume(t.Context(), s.disk.path("copy", imageSuffix), 16<<20)
	if err != nil && os.Getenv("CI") != "true" {
		t.Skipf("this host has no volumes on disk: %v", err)
	} else if err != nil {
		t.Fatal(err)
	}
	if err = volume.Upper().Mkdir("new", 0o755); err == nil {
		err = inDir(volume.Upper(), "new", func(dir *os.File) error { return unix.Fsetxattr(int(dir.Fd()), redirectAttr, []byte("old"), 0) })
	}
	volume.Close()
	if err := errors.Join(err, s.disk.linkRoot("copy", t.TempDir()), s.disk.linkRoot("copy", image)); err != nil {
		t.Fatal(err)
	}
	end, err := s.packCopy(t.Context(), recovery{Copy: "copy", Writable: true}, func(c blob.Chunk, data []byte) error {
		store[c.Digest] = data
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	if got := scriptIn(t, restored(t, store, &packer{chunks: end.Chunks}), "cat new/f"); got != "kept\n" {
		t.Errorf("recovered %q", got)
	}
}

func TestRemovedDirectoryRevealsNothing(t *testing.T) {
	upper, base := t.TempDir(), t.TempDir()
	scriptIn(t, base, "mkdir -p work/.ssh; echo secret >work/.ssh/id")
	scriptIn(t, upper, "mkdir -p work/.ssh")
	w := new(walker)
	for i, dir := range []string{upper, base} {
		f, err := os.Open(dir)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		w.layers[i] = f
	}
	w.visit = func(e *entry) error {
		if e.name != ".ssh" {
			t.Errorf("the walk found %s", e.name)
			return nil
		}
		return os.Remove(filepath.Join(upper, e.path))
	}
	if err := w.walk(); err != nil {
		t.Fatal(err)
	}
}
