package stepd

import (
	"bytes"
	"io"
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func TestOnlyAFullPipeCutsAWrite(t *testing.T) {
	for name, c := range map[string]struct {
		writeBytes, writes int
		cut                bool
	}{
		"a small write":                {100, 1, false},
		"a large write that fits":      {200_000, 1, false},
		"several that fit":             {60_000, 4, false},
		"one that does not":            {300_000, 1, true},
		"pages that are partly in use": {4097, 100, true},
	} {
		ours, theirs, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		defer ours.Close()
		enlarge(ours)
		fd := int(theirs.Fd())
		if err := unix.SetNonblock(fd, true); err != nil {
			t.Fatal(err)
		}
		var want []byte
		for i := range c.writes {
			record := bytes.Repeat([]byte{byte(i)}, c.writeBytes)
			n, _ := unix.Write(fd, record) // a full pipe takes less
			want = append(want, record[:max(n, 0)]...)
		}
		theirs.Close()
		r, buffer := &pipeReader{output: &taskOutput{pipe: ours}, measures: true}, make([]byte, largePipeBytes)
		if n, err := r.Read(buffer); err != nil || !bytes.Equal(buffer[:n], want) || r.mayBeCut != c.cut {
			t.Errorf("%s: read %d of %d bytes, cut: %v, %v", name, n, len(want), r.mayBeCut, err)
		}
		if _, err := r.Read(buffer); err != io.EOF {
			t.Errorf("%s: it ends with %v", name, err)
		}
	}
}
