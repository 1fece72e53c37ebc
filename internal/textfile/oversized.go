package textfile

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"holdfast/internal/spool"
)

// A list or a table may be far larger than its limits, so a large one is first read without
// being kept in memory.

const (
	// headBytes is how much is harmless to parse whole. It also bounds one line or row.
	headBytes = 1 << 20
	// maxRawFactor bounds a temporary copy, in which UTF-16 takes twice the size of its text.
	maxRawFactor = 3
)

// Limits bound a list or a table. Bytes is required, and any other may be zero for no limit.
type Limits struct{ Bytes, Rows, RowBytes, Columns int }

// readChecked gives a large input to check, and only then to read.
func readChecked(name string, r io.Reader, limit int, check func(io.Reader) error, read func(io.Reader) ([]byte, error)) ([]byte, error) {
	head, err := io.ReadAll(io.LimitReader(r, headBytes+1))
	if err != nil {
		return nil, err
	}
	if len(head) <= headBytes {
		return read(bytes.NewReader(head))
	}
	whole := io.MultiReader(bytes.NewReader(head), r)
	if f, ok := r.(*os.File); ok && isRegular(f) {
		start, err := f.Seek(-int64(len(head)), io.SeekCurrent)
		if err != nil {
			return nil, err
		}
		if err := check(f); err != nil {
			return nil, inFile(name, err)
		}
		if _, err := f.Seek(start, io.SeekStart); err != nil {
			return nil, err
		}
		return read(f)
	}
	copied, err := spool.New(maxRawFactor * int64(limit))
	if err != nil {
		return nil, err
	}
	defer copied.Close()
	err = check(io.TeeReader(whole, copied))
	if errors.Is(err, spool.ErrTooLarge) {
		err = tooLong(name, limit)
	}
	if err != nil {
		return nil, inFile(name, err)
	}
	return read(copied.Content())
}

func isRegular(f *os.File) bool {
	info, err := f.Stat()
	return err == nil && info.Mode().IsRegular()
}

// meter fails once a text, or one row of it, is too long.
type meter struct {
	from         io.Reader
	limit, total int
	sinceRow     int // its reader sets this to zero after each row
}

var errEndlessRow = fmt.Errorf("a line or row has more than %d KiB: close its quotes, or put long values in files", headBytes>>10)

func (m *meter) Read(p []byte) (int, error) {
	switch {
	case m.total > m.limit:
		return 0, tooLong("", m.limit)
	case m.sinceRow > headBytes:
		return 0, &Error{Err: errEndlessRow}
	}
	n, err := m.from.Read(p)
	m.total += n
	m.sinceRow += n
	return n, err
}

func tooManyRows(what string, limit int) error {
	return errorAt(0, "", "it has more than %d %s: split it, or let each task handle several", limit, what)
}

// ReadLines is [Read] for a list with an item in each line that is not blank.
func (l Limits) ReadLines(name string, r io.Reader) ([]byte, error) {
	check := func(r io.Reader) error { return l.checkItems(NewReader(r), '\n') }
	text, err := readChecked(name, r, l.Bytes, check, func(r io.Reader) ([]byte, error) { return Read(name, r, l.Bytes) })
	if err != nil {
		return nil, err
	}
	return text, CheckLines(name, text)
}

// ReadNullSeparated returns, unchanged, a list in which each item ends in NUL.
func (l Limits) ReadNullSeparated(name string, r io.Reader) ([]byte, error) {
	return readChecked(name, r, l.Bytes, func(r io.Reader) error { return l.checkItems(r, 0) }, io.ReadAll)
}

func (l Limits) checkItems(r io.Reader, end byte) error {
	m := &meter{from: r, limit: l.Bytes}
	items := bufio.NewReader(m)
	for line, count := 1, 0; ; line++ {
		item, err := items.ReadBytes(end)
		m.sinceRow = 0
		if end == '\n' && bytes.IndexByte(item, 0) >= 0 {
			return &Error{Line: line, Err: ErrNUL}
		}
		if len(bytes.Trim(bytes.TrimSpace(item), "\x00")) > 0 {
			count++
		}
		switch {
		case l.Rows > 0 && count > l.Rows:
			return tooManyRows("items", l.Rows)
		case err == io.EOF:
			return nil
		case err != nil:
			return err
		}
	}
}

// checkTable takes the separator and the header from the start of a text. It leaves other mistakes to Parse.
func (o TableOptions) checkTable(name string, text io.Reader, l Limits) error {
	buffered := bufio.NewReaderSize(text, headBytes)
	head, err := buffered.Peek(headBytes)
	if err != nil && err != io.EOF {
		return err
	}
	if o.isJSON(name, head) {
		return o.checkJSON(buffered, head, l)
	}
	head = head[:bytes.LastIndexByte(head, '\n')+1]
	if err := checkText(head, 1); err != nil {
		return err
	}
	r, _ := chooseReading(head, o) // Parse decides again, from all the rows
	if n := filled(r.header); l.Columns > 0 && n > l.Columns {
		return errorAt(0, "", "it has %d columns (max %d): remove those that the tasks do not need", n, l.Columns)
	}
	table := fromLine(head, r.header.Line)
	m := &meter{from: buffered, limit: l.Bytes}
	reader := r.newReader(m, table, true)
	reader.ReuseRecord = true
	if _, err := buffered.Discard(len(head) - len(table)); err != nil {
		return err
	}
	rows := -1 // the first is the header
	if r.headless {
		rows = 0
	}
	for l.Rows == 0 || rows <= l.Rows {
		values, err := reader.Read()
		m.sinceRow = 0
		if err == io.EOF {
			return nil
		}
		if err != nil {
			return err
		}
		if allEmpty(values) || r.commented && rows >= 0 && isComment(values[0]) {
			continue
		}
		rows++
		if size := len(strings.Join(values, ",")); rows > 0 && l.RowBytes > 0 && size > l.RowBytes {
			line, _ := reader.FieldPos(0)
			return errorAt(r.header.Line-1+line, "", "the row has more than %d bytes: put long values in files, for --each-input", l.RowBytes)
		}
	}
	return tooManyRows("rows", l.Rows)
}
