package sandbox

// Ending says what follows the exit of a command whose remaining processes are killed.
// With the zero value, those that are busy or hold its output get up to 5 seconds, and
// its filters get as long again once the others have been killed.
type Ending struct {
	// OnlyFilters gives that time only to the processes that read what the command wrote to a
	// pipe, and to their children. The others are killed at once, unless one may be shutting down.
	OnlyFilters bool `cbor:"1,keyasint,omitempty"`
	// Outputs are absolute paths or patterns. The result warns if a killed process
	// was writing at or below one.
	Outputs []string `cbor:"2,keyasint,omitempty"`
	// Exited, if set, is called when the command has exited and may have left processes. It must
	// not block. On gVisor, root in the sandbox can have it called early, and repeatedly.
	Exited func() `cbor:"-"`
}

// ReportExit calls Exited if it is set.
func (e Ending) ReportExit() {
	if e.Exited != nil {
		e.Exited()
	}
}
