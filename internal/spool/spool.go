// Package spool keeps a stream in a temporary file, for code that must read it twice.
package spool

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
)

// ErrTooLarge means that a stream has more than its limit.
var ErrTooLarge = errors.New("the stream is too large")

// File is a temporary file with a limit.
type File struct {
	file        *os.File
	size, limit int64
}

// New returns an empty File, which the caller must close.
func New(limit int64) (*File, error) {
	f, err := os.CreateTemp("", "holdfast-spool-")
	if err != nil {
		return nil, fmt.Errorf("create a temporary file: %w", err)
	}
	_ = os.Remove(f.Name()) // so that a kill leaves nothing; on Windows, Close removes it
	return &File{file: f, limit: limit}, nil
}

// Copy returns a File with all of r. When ctx ends, it abandons a read that may never return.
func Copy(ctx context.Context, r io.Reader, limit int64) (*File, error) {
	f, err := New(limit)
	if err != nil {
		return nil, err
	}
	done := make(chan error, 1)
	go func() {
		_, err := io.Copy(f, r)
		done <- err
	}()
	select {
	case <-ctx.Done():
		err = ctx.Err()
	case err = <-done:
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// Write appends, or returns ErrTooLarge.
func (f *File) Write(p []byte) (int, error) {
	if int64(len(p)) > f.limit-f.size {
		return 0, ErrTooLarge
	}
	n, err := f.file.Write(p)
	f.size += int64(n)
	if err != nil {
		return n, fmt.Errorf("%w; TMPDIR can name a directory with more space", err)
	}
	return n, nil
}

// Content reads what has been written.
func (f *File) Content() *io.SectionReader { return io.NewSectionReader(f.file, 0, f.size) }

// Close deletes the file.
func (f *File) Close() {
	f.file.Close()
	_ = os.Remove(f.file.Name()) // it is usually gone
}
