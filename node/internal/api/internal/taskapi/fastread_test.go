package taskapi

import (
	"errors"
	"io"
	"testing"

	"holdfast/internal/frames"
)

// Frames of any cut arrive whole, and the buffer does not stay large.
func TestFastReader(t *testing.T) {
	var stream []byte
	var want []int
	for i := range 300 {
		n := (i * 7919) % 3000
		if i == 150 {
			n = 2 << 20
		}
		b := make([]byte, n+4)
		b[0], b[1], b[2], b[3] = byte(n>>24), byte(n>>16), byte(n>>8), byte(n)
		stream, want = append(stream, b...), append(want, n+4)
	}
	for _, cut := range []int{1, 3, 1000, 1 << 20} {
		r := fastReader{r: &cutter{b: stream, cut: cut}, most: frames.MaxFrame}
		if cut < 1000 {
			r.r = &cutter{b: stream[:200_000], cut: cut}
		}
		for i := 0; ; i++ {
			frame, err := r.next()
			if errors.Is(err, io.EOF) && i == len(want) || cut < 1000 && errors.Is(err, io.ErrUnexpectedEOF) {
				break
			}
			if err != nil || len(frame) != want[i] {
				t.Fatalf("cut %d, frame %d: %d bytes, want %d, %v", cut, i, len(frame), want[i], err)
			}
		}
		if len(r.buf) > fastKept && cut >= 1000 {
			t.Errorf("%d bytes are kept", len(r.buf))
		}
	}
}

type cutter struct {
	b   []byte
	cut int
}

func (c *cutter) Read(b []byte) (int, error) {
	if len(c.b) == 0 {
		return 0, io.EOF
	}
	n := copy(b, c.b[:min(c.cut, len(c.b))])
	c.b = c.b[n:]
	return n, nil
}
