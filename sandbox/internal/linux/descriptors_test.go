package linux

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func TestDuplicateFile(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer w.Close()
	duplicate, err := DuplicateFile(r)
	r.Close()
	if err != nil {
		t.Fatal(err)
	}
	defer duplicate.Close()
	if flags, err := unix.FcntlInt(duplicate.Fd(), unix.F_GETFD, 0); err != nil || flags != unix.FD_CLOEXEC {
		t.Errorf("the duplicate has the flags %#x (%v), want close-on-exec", flags, err)
	}
	for _, closed := range []*os.File{r, nil} {
		if _, err := DuplicateFile(closed); !errors.Is(err, os.ErrClosed) {
			t.Errorf("a closed file gives %v", err)
		}
	}
}
