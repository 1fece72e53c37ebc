package rawclone

import (
	"bytes"
	"errors"
	"unsafe"
)

// usualSteps is more than a script without grants has.
const usualSteps = 256

// What a child does after its script.
const (
	ThenTask = iota // report, wait for a task and run it
	ThenExit        // report and exit
	ThenHold        // hold its namespaces open until it is killed
)

// StepList writes steps into an image. It remembers the first overflow, so that
// callers check once.
type StepList struct {
	im    *Image
	then  uintptr
	steps []Step
	names []string
	full  bool
}

// NewStepList begins the script of a child, which then does one of ThenTask, ThenExit and ThenHold.
func NewStepList(im *Image, then uintptr) *StepList {
	s := &StepList{im: im, steps: make([]Step, 0, usualSteps), names: make([]string, 0, usualSteps)}
	s.Reset(then)
	return s
}

// Reset begins another script in the same memory. The names of the last one are good until then.
func (s *StepList) Reset(then uintptr) {
	s.im.nodata = 0
	*s = StepList{im: s.im, then: then, steps: s.steps[:0], names: s.names[:0]}
}

// End puts the steps into the image and returns their names.
func (s *StepList) End() ([]string, error) {
	if s.full {
		return nil, errors.New("the sandbox's setup does not fit into its image: fewer or shorter grants")
	}
	for i, st := range s.steps {
		if s.im.steps[i] != st { // see Bytes
			s.im.steps[i] = st
		}
	}
	s.im.then, s.im.nsteps = s.then, uintptr(len(s.steps))
	return s.names, nil
}

// Bytes copies b into the image and returns its address.
func (s *StepList) Bytes(b []byte) uintptr {
	// Eight-byte alignment, as structures are passed this way too.
	at := (s.im.nodata + 7) &^ 7
	if at+uintptr(len(b))+1 > dataSize {
		s.full = true
		return 0
	}
	end := at + uintptr(len(b))
	// One script is much like the last: what is not written is not copied, for
	// the children have these pages too.
	if !bytes.Equal(s.im.data[at:end], b) || s.im.data[end] != 0 {
		copy(s.im.data[at:], b)
		s.im.data[end] = 0
	}
	s.im.nodata = end + 1
	return uintptr(unsafe.Pointer(&s.im.data[at]))
}

func (s *StepList) str(v string) uintptr { return s.Bytes([]byte(v)) }

// Reg marks an argument as the result that an earlier step left in register n.
type Reg uint8

// Add appends a step. Arguments are uintptr, int, string (its address) or Reg.
func (s *StepList) Add(name string, trap uintptr, args ...any) *Step {
	if len(s.steps) >= maxSteps {
		s.full = true
		return &Step{}
	}
	s.steps = append(s.steps, Step{Trap: trap, ID: uint16(len(s.names))})
	st := &s.steps[len(s.steps)-1]
	for i, a := range args {
		switch v := a.(type) {
		case uintptr:
			st.Args[i] = v
		case int:
			st.Args[i] = uintptr(v)
		case string:
			st.Args[i] = s.str(v)
		case Reg:
			st.Regs[i] = uint8(v)
		default:
			s.full = true // cannot happen: Add is called with literals
		}
	}
	s.names = append(s.names, name)
	return st
}

// Into keeps a step's result in a register.
func (st *Step) Into(r Reg) *Step {
	st.Out = uint8(r)
	return st
}

// Maybe lets a step fail.
func (st *Step) Maybe() *Step {
	st.Soft = true
	return st
}
