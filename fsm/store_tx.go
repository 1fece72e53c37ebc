package fsm

import "fmt"

// Tx is the state as a command sees it. If the command is refused, its table
// writes are undone. Changes to tasks are not, so make them last.
type Tx = machine

// View returns the tables, including the command's own writes.
func (m *machine) View() View { return m.tables }

// Now returns the time of the batch in Unix nanoseconds. Only CmdSetTime decreases it.
func (m *machine) Now() int64 { return m.now }

// Principal returns who proposed the command.
func (m *machine) Principal() string { return string(m.principal) }

// RefusedError is a refused command's Result as an error.
type RefusedError struct{ Result }

func (e *RefusedError) Error() string { return fmt.Sprintf("%s: %s", e.Code, e.Detail) }

// Err returns nil if the command took effect, and a *RefusedError otherwise.
func (r Result) Err() error {
	if r.Code == OK {
		return nil
	}
	return &RefusedError{r}
}
