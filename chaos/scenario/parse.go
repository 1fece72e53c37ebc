package scenario

import (
	"errors"
	"fmt"
	"strings"

	"holdfast/internal/textfile"
)

// Error says what is wrong with a scenario's file, and where.
type Error struct {
	Line  int    // from 1; 0 if no line is to blame
	Field string // as in schedule[0].fault; empty for the whole file
	Err   error
}

func (e *Error) Error() string {
	var at []string
	if e.Line > 0 {
		at = append(at, fmt.Sprintf("line %d", e.Line))
	}
	if e.Field != "" {
		at = append(at, e.Field)
	}
	return strings.Join(append(at, e.Err.Error()), ": ")
}

func (e *Error) Unwrap() error { return e.Err }

// Parse reads a scenario and puts in its defaults.
func Parse(b []byte) (Scenario, error) {
	s, err := parse(b)
	if err != nil {
		return Scenario{}, fmt.Errorf("read the scenario: %w", err)
	}
	return s, nil
}

func parse(b []byte) (Scenario, error) {
	var s *Scenario
	if err := textfile.Unmarshal("", b, &s); err != nil {
		if e, ok := errors.AsType[*textfile.Error](err); ok {
			err = &Error{e.Line, e.Field, e.Err}
		}
		return Scenario{}, err
	}
	if s == nil {
		return Scenario{}, errors.New("it has no YAML documents, want one")
	}
	s.complete()
	if field, err := s.problem(); err != nil {
		return *s, &Error{textfile.Line(b, field), field, err}
	}
	return *s, nil
}
