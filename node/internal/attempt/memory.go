package attempt

import "context"

// Memory is a memory image that an attempt is to start from.
type Memory struct {
	Dir string
	// Notes are what Attempt.Notes returned when the image was made.
	Notes map[string][]byte
	// Failed is called before the sandbox starts from its files instead.
	Failed func(ctx context.Context, cause error) error
}

// KeepWithMemory stores a note with each memory image, for what the restored processes
// will expect of the node. It returns the note of the image that the attempt starts from, or nil.
func (a *Attempt) KeepWithMemory(name string, note func() []byte) []byte {
	if a.notes == nil {
		a.notes = map[string]func() []byte{}
	}
	a.notes[name] = note
	if a.Memory == nil {
		return nil
	}
	return a.Memory.Notes[name]
}

// Notes returns the current notes of KeepWithMemory.
func (a *Attempt) Notes() map[string][]byte {
	notes := map[string][]byte{}
	for name, note := range a.notes {
		notes[name] = note()
	}
	return notes
}
