package storage

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
)

// unevenHalf is not a multiple of the unit in which zeros are written and read.
const unevenHalf = 2*len(zeros) + journalBlock

func TestNewJournalIsAHeadAndZeros(t *testing.T) {
	path := filepath.Join(t.TempDir(), "log.journal")
	id, err := makeJournal(path, unevenHalf)
	if err != nil {
		t.Fatal(err)
	}
	want := make([]byte, journalBlock+2*unevenHalf)
	copy(want, journalHead(id, unevenHalf))
	if got, err := os.ReadFile(path); !bytes.Equal(got, want) {
		t.Errorf("its %d bytes differ from the %d expected: %v", len(got), len(want), err)
	}
}

// A half that begins with zeros may have lost its first records to damage.
func TestOnlyAnEmptyHalfIsSkipped(t *testing.T) {
	for _, at := range []int{0, len(zeros) - 1, len(zeros), unevenHalf - 1} {
		disk := newJournalDisk(unevenHalf)
		if _, err := disk.WriteAt([]byte{1}, int64(journalBlock+unevenHalf+at)); err != nil {
			t.Fatal(err)
		}
		j := &journal{f: disk, half: unevenHalf}
		if got, err := j.readHalf(0); got != nil || err != nil {
			t.Errorf("the empty half has %d bytes, %v", len(got), err)
		}
		if got, err := j.readHalf(1); len(got) != unevenHalf || got[at] != 1 {
			t.Errorf("the half with a byte at %d has %d bytes, %v", at, len(got), err)
		}
	}
}
