package savefile

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/chaos/suite"
	"holdfast/client/blob"
)

// settle waits until the files that exist now are old enough to be trusted.
func settle() { time.Sleep(2 * clockTick) }

// guards P17
func TestSaveReadsOnlyWhatChanged(t *testing.T) {
	upper, store, packer := t.TempDir(), new(chunkStore), new(Packer)
	scriptIn(t, upper, `mkdir work; cd work; for i in 1 2 3 4; do head -c 1500000 /dev/urandom >big$i; done
echo a >small; ln small hard; ln -s /etc link; echo odd >'a\b'; truncate -s 1T sparse`)
	layers := layersOf(t, upper)
	settle()
	store.packWith(t, packer, layers, store.options())
	clear(packer.last.pieces) // so that whatever is read is also stored
	if store.packWith(t, packer, layers, store.options()); store.putBytes > 0 {
		t.Fatalf("an unchanged tree costs %d bytes", store.putBytes)
	}
	scriptIn(t, upper, "touch -r work/small time; echo b >work/small; touch -r time work/small; rm time") // same size and time
	clear(packer.last.pieces)
	save := store.packWith(t, packer, layers, store.options())
	if store.putBytes == 0 || store.putBytes > 100<<10 || save.Skipped.Count > 0 {
		t.Errorf("read %d bytes; %s", store.putBytes, &save.Skipped)
	}
	check := fmt.Sprintf(`cd work; cmp big3 %s/work/big3; cat small 'a\b'; stat -c %%h hard; readlink link`, upper)
	if got := scriptIn(t, store.unpacked(t, save), check); got != "b\nodd\n2\n/etc\n" {
		t.Errorf("restored %q", got)
	}
}

func TestSaveKeepsDeletionsFromTheImage(t *testing.T) {
	needRoot(t)
	upper, base, store := t.TempDir(), t.TempDir(), new(chunkStore)
	scriptIn(t, base, "mkdir work etc; echo 1 >work/kept; echo 2 >work/deleted; echo 3 >etc/added")
	scriptIn(t, upper, "mkdir work etc; mknod work/deleted c 0 0; mknod etc/motd c 0 0")
	got := scriptIn(t, store.unpacked(t, store.pack(t, upper, base)), `find . ! -type d -printf '%p %y\n' | sort`)
	if want := "./etc/added f\n./etc/motd c\n./work/kept f\n"; got != want {
		t.Errorf("restored %q, want %q", got, want)
	}
}

func TestRemovedDirectoryRevealsNothing(t *testing.T) {
	upper, base := t.TempDir(), t.TempDir()
	scriptIn(t, base, "mkdir -p work/.ssh; echo secret >work/.ssh/id")
	scriptIn(t, upper, "mkdir -p work/.ssh")
	w := &walker{layers: [layerCount]*os.File{openDir(t, upper), openDir(t, base)}}
	w.visit = func(e *entry) error {
		if e.archiveName != ".ssh" {
			t.Errorf("the walk found %s", e.archiveName)
			return nil
		}
		return os.Remove(filepath.Join(upper, e.layerPath))
	}
	must(t, w.walk())
}

// freezer records what a save does with the freeze.
type freezer struct {
	frozen  bool
	freezes int
	before  func() // each freeze
	thawErr error
}

func (f *freezer) options(t *testing.T, store *chunkStore) PackOptions {
	o := store.options()
	put := o.Put
	o.SpoolDir = t.TempDir()
	o.Put = func(c blob.Chunk, data []byte) error {
		if f.frozen {
			t.Error("writers wait for the network")
		}
		return put(c, data)
	}
	o.Freeze = func() (func() error, error) {
		f.freezes++
		if f.before != nil {
			f.before()
		}
		f.frozen = true
		return func() error {
			f.frozen = false
			return f.thawErr
		}, nil
	}
	return o
}

// guards P17
func TestSaveIsOfTheLastFreeze(t *testing.T) {
	suite.Mark(t, suite.RaceIfFull)
	for _, inMemory := range []bool{false, true} {
		upper, store, packer, f := t.TempDir(), new(chunkStore), new(Packer), new(freezer)
		scriptIn(t, upper, "mkdir work; cd work; head -c 40M /dev/urandom >at-rest; echo 0 >edited; echo 0 >removed")
		settle()
		f.before = func() {
			scriptIn(t, upper, fmt.Sprintf("cd work; head -c 12M /dev/urandom >busy; echo %[1]d >edited; test %[1]d = 1 || rm -f removed", f.freezes))
		}
		var spooled int64
		o, layers := f.options(t, store), layersOf(t, upper)
		layers.InMemory = inMemory
		o.ReserveSpool = func(bytes int64) error {
			if f.freezes > 1 || !f.frozen {
				spooled += bytes
			}
			return nil
		}
		save := store.packWith(t, packer, layers, o)
		if f.freezes != 2 || spooled < 12<<20 || spooled > spoolReserveBytes || save.LongestFreeze == 0 || save.Frozen <= save.LongestFreeze {
			t.Errorf("%d freezes of %s, and %d bytes were reserved after the first", f.freezes, save.Frozen, spooled)
		}
		scriptIn(t, store.unpacked(t, save), "diff -r . "+upper)

		save = store.packWith(t, packer, layers, o)
		if f.freezes != 3 || store.putBytes > 13<<20 {
			t.Errorf("a smaller change took %d freezes and %d bytes", f.freezes-2, store.putBytes)
		}
		scriptIn(t, store.unpacked(t, save), "diff -r . "+upper)
	}
}

func TestSaveFailsIfTheFreezeEndedEarly(t *testing.T) {
	upper, store := t.TempDir(), new(chunkStore)
	scriptIn(t, upper, "mkdir work; head -c 10M /dev/urandom >work/f")
	f := &freezer{thawErr: errors.New("thawed")}
	if _, err := new(Packer).Pack(t.Context(), layersOf(t, upper), f.options(t, store)); err != f.thawErr || store.putBytes > 0 {
		t.Errorf("stored %d bytes: %v", store.putBytes, err)
	}

	f = new(freezer)
	o := f.options(t, store)
	o.ReserveSpool = func(int64) error { return unix.ENOSPC }
	if _, err := new(Packer).Pack(t.Context(), layersOf(t, upper), o); !errors.Is(err, unix.ENOSPC) || f.frozen {
		t.Errorf("with a full disk: frozen %t, %v", f.frozen, err)
	}
}

func TestOnlyChangedChunksOfALargeFileAreStored(t *testing.T) {
	upper, store, packer := t.TempDir(), new(chunkStore), new(Packer)
	scriptIn(t, upper, "mkdir work; head -c 20M /dev/urandom >work/f")
	layers, o := layersOf(t, upper), new(freezer).options(t, store)
	store.packWith(t, packer, layers, o)
	scriptIn(t, upper, "echo x | dd of=work/f bs=1M seek=10 conv=notrunc status=none")
	save := store.packWith(t, packer, layers, o)
	if store.putBytes > 2*blob.MaxChunkBytes { // the one with the header, too
		t.Errorf("stored %d bytes", store.putBytes)
	}
	scriptIn(t, store.unpacked(t, save), "diff -r . "+upper)
}

// A second write to a mapped page changes no time unless the page was cleaned, which on tmpfs it never is.
func TestSaveInMemorySeesMappedWrites(t *testing.T) {
	upper, store, packer := t.TempDir(), new(chunkStore), new(Packer)
	scriptIn(t, upper, "mkdir work; head -c 4096 /dev/zero >work/f")
	f, err := os.OpenFile(filepath.Join(upper, "work/f"), os.O_RDWR, 0)
	must(t, err)
	defer f.Close()
	mapped, err := unix.Mmap(fdOf(f), 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err)
	defer unix.Munmap(mapped)
	layers, o := layersOf(t, upper), new(freezer).options(t, store)
	layers.InMemory = true
	for _, text := range []string{"first", "second"} {
		copy(mapped, text)
		settle()
		if save := store.packWith(t, packer, layers, o); !bytes.Contains(store.content(save.Chunks), []byte(text)) {
			t.Errorf("the save lacks the %s write", text)
		}
	}
}

func TestSpoolOfFilesInMemoryIsEncrypted(t *testing.T) {
	s := &spool{dir: t.TempDir(), encrypt: true, memoryBytes: spoolMemoryBytes}
	defer s.close()
	secret := bytes.Repeat([]byte("secret"), 100)
	must(t, s.add(new(piece), secret))
	onDisk, err := os.ReadFile(fmt.Sprint("/proc/self/fd/", s.file.Fd()))
	if err != nil || len(onDisk) != len(secret) || bytes.Contains(onDisk, secret[:6]) {
		t.Errorf("on the disk: %.20q, %v", onDisk, err)
	}
}

func liveHeap() int64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

func TestHardLinksWithLongPathsTakeLittleMemory(t *testing.T) {
	suite.Mark(t, suite.NoRace)
	upper := t.TempDir()
	root, err := os.OpenRoot(upper)
	must(t, err)
	defer root.Close()
	long := "work" + strings.Repeat("/"+strings.Repeat("d", 240), 16)
	must(t, root.MkdirAll(long, 0o755))
	dir, err := root.Open(long)
	must(t, err)
	defer dir.Close()
	const files = 6000 // their paths alone have 46 MB
	for i := range files {
		must(t, unix.Mknodat(fdOf(dir), fmt.Sprint("a", i), unix.S_IFREG|0o644, 0))
		must(t, unix.Linkat(fdOf(dir), fmt.Sprint("a", i), fdOf(dir), fmt.Sprint("b", i), 0))
	}
	before, most := liveHeap(), int64(0)
	save, err := new(Packer).Pack(t.Context(), layersOf(t, upper), PackOptions{Format: Format4, Put: func(blob.Chunk, []byte) error {
		most = max(most, liveHeap()-before)
		return nil
	}})
	if err != nil || save.Entries < 2*files || most > 30<<20 {
		t.Errorf("%d entries took %d MiB: %v", save.Entries, most>>20, err)
	}
}
