package attempt

import "slices"

// Phases has the hooks of a node. The phases run in the order of these fields, and the
// hooks of each in the order of its list. A later hook overrides the variables of an earlier
// one, and its OnFinish and Defer callbacks run first.
type Phases struct {
	// Admit decides whether the attempt can run here now, so that one which is postponed has
	// fetched and opened nothing. Its hooks do not change the sandbox.
	Admit []Hook
	// Base chooses what the sandbox is built on. Its variables are only defaults.
	Base []Hook
	// Account gives the sandbox a host account, with that account's view of the host's files.
	Account []Hook
	// Files mounts volumes and the working directory, and arranges for them to be stored. It
	// also opens the sandbox to further commands, since those use the files.
	Files []Hook
	// Environment adds variables, sockets and devices, and what observes the attempt.
	Environment []Hook
	// Launch has what must be fresh or final when the command starts. Fetch no files here.
	Launch []Hook
}

// Hooks returns all hooks in the order in which they run.
func (p Phases) Hooks() []Hook {
	return slices.Concat(p.Admit, p.Base, p.Account, p.Files, p.Environment, p.Launch)
}
