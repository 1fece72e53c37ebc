package outputs

import "fmt"

// A stream that is cut keeps its beginning and its end. The beginnings go straight to their
// files, until only a reserved part of the limit is left. What comes later stays in memory
// until the attempt ends, and then as much of its end as fits is appended.

// maxReservedBytes also bounds what each stream holds in memory.
const maxReservedBytes = 128 << 10

// spaceForBeginning returns how much more a stream may write to its file now. A quarter of
// the reserve is for the beginning of a stream that starts when the other has taken the rest.
func (r *recorder) spaceForBeginning(stream Stream) int64 {
	if r.ends[stream].total > 0 {
		return 0
	}
	shared := r.limit - r.reserved - r.kept[Stdout] - r.kept[Stderr]
	own := r.reserved/4 - r.kept[stream]
	return max(shared, own, 0)
}

// keepEnds divides what is left of the limit between the streams. One gets what the other does not need.
func (r *recorder) keepEnds() {
	left := r.limit - r.kept[Stdout] - r.kept[Stderr]
	forStderr := min(r.ends[Stderr].total, max(left-left/2, left-r.ends[Stdout].total))
	r.keep(Stdout, r.ends[Stdout].last(left-forStderr))
	r.keep(Stderr, r.ends[Stderr].last(forStderr))
}

// ring keeps the last bytes that were written to it. It grows with what it holds.
type ring struct {
	buf   []byte
	next  int   // where the oldest byte is, once full
	total int64 // of all writes
}

// write must always get the same size.
func (t *ring) write(p []byte, size int) {
	t.total += int64(len(p))
	if len(p) >= size {
		t.buf, t.next = append(t.buf[:0], p[len(p)-size:]...), 0
		return
	}
	if room := size - len(t.buf); room > 0 {
		n := min(room, len(p))
		t.buf = append(t.buf, p[:n]...)
		p = p[n:]
	}
	for len(p) > 0 {
		n := copy(t.buf[t.next:], p)
		p, t.next = p[n:], (t.next+n)%size
	}
}

func (t *ring) bytes() []byte {
	if len(t.buf) == 0 {
		return nil
	}
	out := make([]byte, 0, len(t.buf))
	return append(append(out, t.buf[t.next:]...), t.buf[:t.next]...)
}

// last returns at most n bytes. If that leaves something out, they start with a line that
// says so, unless the line would take most of them.
func (t *ring) last(n int64) []byte {
	const cutLine = "\n[holdfast: %d bytes of output are left out here]\n"
	held := t.bytes()
	n = min(n, int64(len(held)))
	lineBytes := int64(len(fmt.Sprintf(cutLine, t.total))) // the real one is no longer
	if n == t.total || n < 2*lineBytes {
		return held[int64(len(held))-n:]
	}
	n -= lineBytes
	return append(fmt.Appendf(nil, cutLine, t.total-n), held[int64(len(held))-n:]...)
}
