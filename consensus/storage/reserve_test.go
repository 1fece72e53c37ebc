package storage

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"golang.org/x/sys/unix"

	"holdfast/chaos/suite"
)

// stuckBolt takes no entries before it is told to, and then has no room for them.
type stuckBolt struct {
	Backend
	full chan struct{}
}

func (b stuckBolt) StoreLogs([]*raft.Log) error {
	<-b.full
	return fmt.Errorf("no room for entries: %w", syscall.ENOSPC)
}

// fillUp leaves no free block on a file's disk.
func fillUp(t *testing.T, path string) {
	t.Helper()
	f, err := os.Create(path)
	must(t, err)
	defer f.Close()
	for size, at := int64(64<<20), int64(0); size >= 1<<10; {
		switch err := unix.Fallocate(int(f.Fd()), 0, at, size); {
		case errors.Is(err, syscall.ENOSPC):
			size /= 2
		case errors.Is(err, syscall.EINTR):
		default:
			must(t, err)
			at += size
		}
	}
}

// guards P12: a node whose disk is full starts once more by itself, whatever
// the journal holds, and says what to do when it cannot.
func TestStartOnAFullDisk(t *testing.T) {
	suite.Mark(t, suite.NoRace)
	const room = 2 * reserveShare * reserveBytes
	dir := filepath.Join(smallDisk(t, room), "data")
	must(t, os.Mkdir(dir, 0o700))
	o := options(dir)
	full := make(chan struct{})
	o.Backend = Journaled(func(path string) (Backend, error) {
		low, err := OpenBolt(path)
		return stuckBolt{low, full}, err
	})
	s, err := Create(o)
	must(t, err)

	// The smallest entries take the most room in the database.
	const perAppend = 1000
	last, size := uint64(0), perAppend*recordSize([]*raft.Log{{Data: make([]byte, sealedSize(&raft.Log{}))}})
	for j, round := s.low.(*journaled).journal, uint64(1); j.round == round || j.fits(size); {
		var ls []*raft.Log
		for range perAppend {
			last++
			ls = append(ls, &raft.Log{Index: last, Term: 1})
		}
		must(t, s.Logs().StoreLogs(ls))
	}
	t.Logf("%d entries are in the journal alone", last)
	close(full)
	_ = s.Close() // the failure that it tells is the test's own
	fillUp(t, filepath.Join(dir, "ballast"))

	o = options(dir)
	s, err = Open(o)
	must(t, err)
	wantRange(t, s.Logs(), 1, last)
	// What a node does first, and a log that goes on.
	must(t, s.Stable().SetUint64([]byte("CurrentTerm"), 2))
	for i := range uint64(100) {
		must(t, s.Logs().StoreLog(entry(last+1+i, 2)))
	}
	must(t, s.Close())
	if _, err := os.Stat(filepath.Join(dir, reserveFile)); !os.IsNotExist(err) {
		t.Errorf("a full disk has room for the reserve: %v", err)
	}
	st, err := os.Stat(filepath.Join(dir, logFile))
	must(t, err)
	t.Logf("the database takes %d MiB, the reserve had %d", st.Sys().(*syscall.Stat_t).Blocks>>11, reserveBytes>>20)

	// With room again the next compaction makes a new one.
	must(t, os.Remove(filepath.Join(dir, "ballast")))
	s, err = Open(o)
	must(t, err)
	must(t, os.Remove(filepath.Join(dir, reserveFile)))
	must(t, s.Logs().DeleteRange(1, 10))
	if st, err := os.Stat(filepath.Join(dir, reserveFile)); err != nil || st.Size() != reserveBytes {
		t.Errorf("no new reserve: %v", err)
	}
	must(t, s.Close())
}

func TestReserveIsRealWhereFallocateReservesNothing(t *testing.T) {
	defer func(real func(int, uint32, int64, int64) error) { fallocate = real }(fallocate)
	for name, fake := range map[string]func(fd int, _ uint32, _, size int64) error{
		"ZFS":       func(fd int, _ uint32, _, size int64) error { return syscall.Ftruncate(fd, size) },
		"older ZFS": func(int, uint32, int64, int64) error { return syscall.EOPNOTSUPP },
	} {
		fallocate = fake
		r := reserve{path: filepath.Join(t.TempDir(), reserveFile), log: hclog.NewNullLogger()}
		must(t, os.WriteFile(r.path, nil, 0o600))
		must(t, os.Truncate(r.path, reserveBytes)) // as an earlier start has left it
		r.keep()
		content, err := os.ReadFile(r.path)
		if zeros := bytes.Count(content, []byte{0}); err != nil || len(content) != reserveBytes || zeros > reserveBytes/100 {
			t.Errorf("%s: %d of %d bytes are zeros (%v)", name, zeros, len(content), err)
		}
	}
}

func TestStartWithoutAReserveSaysWhatToDo(t *testing.T) {
	o := options(privateDir(t))
	o.Backend = func(string) (Backend, error) { return nil, &os.PathError{Op: "write", Path: "x", Err: syscall.ENOSPC} }
	_, err := Create(o)
	wantErr(t, err, syscall.ENOSPC)
	if !strings.Contains(err.Error(), "Free 32 MiB") || NeedsRejoin(err) {
		t.Error(err)
	}
}
