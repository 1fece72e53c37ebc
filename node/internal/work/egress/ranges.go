package egress

import (
	"fmt"
	"io"
	"net/http"
	"strconv"

	"holdfast/internal/lazyregexp"
)

// This file serves a range without letting a task read an echoed value in pieces. The proxy asks the
// host for a wider range, so that it sees the whole of any value that reaches into the task's, and
// cuts that out after redaction.

// minRangeMargin also covers most values that another request adds meanwhile.
const minRangeMargin = 1 << 10

// No sum of these numbers overflows.
var (
	rangeSyntax        = lazyregexp.New(`^bytes=(\d{0,18})-(\d{0,18})$`)
	contentRangeSyntax = lazyregexp.New(`^bytes (\d{1,18})-(\d{1,18})/(\d{1,18}|\*)$`)
)

// absent stands for a number that a header leaves out.
const absent = -1

func numberOrAbsent(digits string) int64 {
	n, err := strconv.ParseInt(digits, 10, 64)
	if err != nil {
		return absent
	}
	return n
}

// byteRange is what a task has asked for. Without first, last is the length of a suffix.
type byteRange struct {
	first, last int64
	ifRange     string
}

// takeRange removes a request's range, and returns it if it is a single valid one. HTTP allows a
// whole response to any other.
func takeRange(r *http.Request) *byteRange {
	match := rangeSyntax().FindStringSubmatch(r.Header.Get("Range"))
	ifRange := r.Header.Get("If-Range")
	r.Header.Del("Range")
	r.Header.Del("If-Range")
	if match == nil || r.Method != http.MethodGet || r.ContentLength != 0 {
		return nil
	}
	b := &byteRange{numberOrAbsent(match[1]), numberOrAbsent(match[2]), ifRange}
	emptySuffix := b.first == absent && b.last <= 0
	backwards := b.last != absent && b.last < b.first
	if emptySuffix || backwards {
		return nil
	}
	return b
}

// askWider sets the headers for the host. longest is the length of the longest value to redact.
func (b *byteRange) askWider(h http.Header, longest int) {
	margin := int64(max(longest, minRangeMargin))
	switch {
	case b.first == absent:
		h.Set("Range", fmt.Sprintf("bytes=-%d", b.last+margin))
	case b.last == absent:
		h.Set("Range", fmt.Sprintf("bytes=%d-", max(0, b.first-margin)))
	default:
		h.Set("Range", fmt.Sprintf("bytes=%d-%d", max(0, b.first-margin), b.last+margin))
	}
	if b.ifRange != "" {
		h.Set("If-Range", b.ifRange)
	}
}

// cut is the part of a host's partial response that the task gets.
type cut struct {
	skip        int64 // bytes of the host's body before first
	first, last int64
	size        int64 // of the whole resource, or absent
}

// cutOf reports false if the host's response has no part that is safe and starts where the task wants.
// A host may send less than it was asked for, and then the task gets less too.
func (b *byteRange) cutOf(resp *http.Response, longest int) (cut, bool) {
	match := contentRangeSyntax().FindStringSubmatch(resp.Header.Get("Content-Range"))
	if match == nil || isEncoded(resp.Header) {
		return cut{}, false
	}
	from, to, size := numberOrAbsent(match[1]), numberOrAbsent(match[2]), numberOrAbsent(match[3])
	c := cut{first: b.first, last: to, size: size}
	if to != size-1 {
		c.last = to - int64(longest)
	}
	switch {
	case b.first == absent && size == absent:
		return cut{}, false
	case b.first == absent:
		c.first = max(0, size-b.last)
	case b.last != absent:
		c.last = min(c.last, b.last)
	}
	c.skip = c.first - from
	safeStart := from == 0 || c.skip >= int64(longest)
	return c, c.beyondEnd() || safeStart && c.first <= c.last
}

func (c cut) beyondEnd() bool { return c.size != absent && c.first >= c.size }

// apply changes a redacted response.
func (c cut) apply(resp *http.Response) {
	for _, name := range []string{"Content-Md5", "Content-Digest"} { // of the wider range
		resp.Header.Del(name)
	}
	if c.beyondEnd() {
		resp.Body.Close()
		resp.StatusCode, resp.ContentLength, resp.Body = http.StatusRequestedRangeNotSatisfiable, 0, http.NoBody
		resp.Header.Set("Content-Range", fmt.Sprintf("bytes */%d", c.size))
		resp.Header.Set("Content-Length", "0")
		return
	}
	size := "*"
	if c.size != absent {
		size = strconv.FormatInt(c.size, 10)
	}
	resp.ContentLength = c.last - c.first + 1
	resp.Header.Set("Content-Range", fmt.Sprintf("bytes %d-%d/%s", c.first, c.last, size))
	resp.Header.Set("Content-Length", strconv.FormatInt(resp.ContentLength, 10))
	resp.Body = &cutBody{resp.Body, c.skip, exactReader{resp.Body, resp.ContentLength}}
}

type cutBody struct {
	io.ReadCloser
	skip int64
	part exactReader
}

func (b *cutBody) Read(p []byte) (int, error) {
	if b.skip > 0 {
		if _, err := io.Copy(io.Discard, &exactReader{b.ReadCloser, b.skip}); err != nil {
			return 0, err
		}
		b.skip = 0
	}
	n, err := b.part.Read(p)
	if n == 0 && err == io.EOF {
		_, _ = io.CopyN(io.Discard, b.ReadCloser, 4*minRangeMargin) // only so that the connection can be used again
	}
	return n, err
}

// exactReader is io.LimitedReader for which an early end is an error.
type exactReader struct {
	source io.Reader
	left   int64
}

func (r *exactReader) Read(p []byte) (int, error) {
	if r.left == 0 {
		return 0, io.EOF
	}
	n, err := r.source.Read(p[:min(int64(len(p)), r.left)])
	r.left -= int64(n)
	if err == io.EOF && r.left > 0 {
		err = io.ErrUnexpectedEOF
	}
	return n, err
}
