package bulkcopy

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"testing"
	"testing/iotest"
)

type recorder struct {
	bytes.Buffer
	largest int
}

func (r *recorder) Write(b []byte) (int, error) {
	r.largest = max(r.largest, len(b))
	return r.Buffer.Write(b)
}

func TestCopyGrowsToItsBoundAndReportsAFailure(t *testing.T) {
	data := make([]byte, 8*maxBufferBytes+1)
	rand.Read(data)
	for end, want := range map[error]error{io.EOF: nil, io.ErrUnexpectedEOF: io.ErrUnexpectedEOF} {
		var to recorder
		err := Copy(&to, io.MultiReader(bytes.NewReader(data), iotest.ErrReader(end)))
		if !errors.Is(err, want) || !bytes.Equal(to.Bytes(), data) || to.largest != maxBufferBytes {
			t.Errorf("copied %d bytes, up to %d at a time: %v", to.Len(), to.largest, err)
		}
	}
}
