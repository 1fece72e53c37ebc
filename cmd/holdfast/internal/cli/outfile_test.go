package cli

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"
)

// What the user named stays what it is: /dev/null must not become a file.
func TestOutputReplacesOnlyFiles(t *testing.T) {
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	kind := func(name string) fs.FileMode {
		info, err := os.Lstat(at(name))
		if err != nil {
			t.Fatal(err)
		}
		return info.Mode().Type()
	}

	if err := unix.Mkfifo(at("fifo"), 0o600); err != nil {
		t.Fatal(err)
	}
	reader, err := os.OpenFile(at("fifo"), os.O_RDWR, 0) // which waits for no writer
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	if err := WritePrivate(at("fifo"), []byte("text")); err != nil || kind("fifo") != fs.ModeNamedPipe {
		t.Fatalf("the FIFO is now %v, %v", kind("fifo"), err)
	}
	got := make([]byte, 10)
	if n, err := reader.Read(got); string(got[:n]) != "text" || err != nil {
		t.Errorf("the FIFO gave %q, %v", got[:n], err)
	}

	for _, err := range []error{
		os.Mkdir(at("kept"), 0o700), os.WriteFile(at("kept/file"), []byte("old"), 0o644),
		os.Symlink("kept/file", at("link")), os.Symlink("nowhere", at("dangling")),
	} {
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := WritePrivate(at("link"), []byte("new")); err != nil || kind("link") != fs.ModeSymlink {
		t.Errorf("the link is now %v, %v", kind("link"), err)
	}
	info, err := os.Stat(at("kept/file"))
	if b, _ := os.ReadFile(at("kept/file")); string(b) != "new" || err != nil || info.Mode() != 0o600 {
		t.Errorf("the link's file has %q, %v, %v", b, info, err)
	}
	if err := WritePrivate(at("dangling"), nil); err == nil || kind("dangling") != fs.ModeSymlink {
		t.Errorf("the dangling link is now %v, %v", kind("dangling"), err)
	}
}
