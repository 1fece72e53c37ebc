package clispec

import (
	"errors"
	"fmt"
	"io"
	"os"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/textfile"
)

// Reader yields the entries of a file one by one, then io.EOF.
type Reader func() (Entry, error)

// Entry is a spec, or a mistake that does not affect the specs after it.
type Entry struct {
	Spec    client.TaskSpec
	Line    int
	Invalid error
}

// OpenSpecs opens a file of specs, or in for "-".
func OpenSpecs(path string, in io.Reader) (Reader, io.Closer, error) {
	if path == "-" {
		return readSpecs("standard input", in), io.NopCloser(in), nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil, nil, fmt.Errorf("read specs: %w", err)
	}
	return readSpecs(path, f), f, nil
}

func readSpecs(name string, r io.Reader) Reader {
	d := textfile.NewDecoder(name, r)
	empty := true
	return func() (Entry, error) {
		var spec client.TaskSpec
		err := d.Decode(&spec)
		if empty && err == io.EOF {
			return Entry{}, cli.Usagef("%s: it is empty, want task specs as JSON or YAML", name)
		}
		empty = false
		if e, ok := errors.AsType[*textfile.Error](err); ok {
			hintJobFile(e)
			if e.Skipped {
				return Entry{Invalid: cli.FileError(e)}, nil
			}
		}
		return Entry{Spec: spec, Line: d.Line()}, cli.FileError(err)
	}
}

// hintJobFile points to job submit if a task spec has a field that only jobs have.
func hintJobFile(e *textfile.Error) {
	switch e.Err.Error() {
	case `unknown field "steps"`:
		e.Err = fmt.Errorf("%w; submit a job file with 'holdfast job submit'", e.Err)
	case `unknown field "array"`, `unknown field "needs"`, `unknown field "lines"`, `unknown field "each_line"`:
		e.Err = fmt.Errorf("%w; it belongs to a job's step: list the spec under steps, and use 'holdfast job submit'", e.Err)
	}
}
