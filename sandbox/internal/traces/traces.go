package traces

import "holdfast/sandbox/internal/protocol"

// Kind is a kind of trace, with the control that makes a test's runtime overlook it.
type Kind struct {
	Name    string
	control protocol.Control
}

// The kinds.
var (
	Process   = Kind{"a process", protocol.CtlLeftProcess}
	File      = Kind{"a file", protocol.CtlLeftFile}
	Attribute = Kind{"an attribute", protocol.CtlLeftAttribute}
	IPC       = Kind{"a System V object", protocol.CtlLeftIPC}
	Socket    = Kind{"a socket", protocol.CtlLeftSocket}
	NodeCall  = Kind{"a call to the node", protocol.CtlLeftNodeCall}
	Memory    = Kind{"charged memory", protocol.CtlLeftMemory}
	Limit     = Kind{"a limit that was reached", protocol.CtlLeftLimit}
	Reader    = Kind{"a look at its cgroup's totals", protocol.CtlLeftReader}
	Failure   = Kind{Name: "something that could not be reset"}
)

// Findings collects the traces in one sandbox.
type Findings struct {
	Off   protocol.Control
	Kinds []Kind
}

// Note adds a kind if it was found.
func (f *Findings) Note(kind Kind, found bool) {
	if found && f.Off&kind.control == 0 {
		f.Kinds = append(f.Kinds, kind)
	}
}

// Reset calls reset, unless a test has switched its control off.
func (f *Findings) Reset(control protocol.Control, reset func() error) {
	if f.Off&control == 0 {
		f.Note(Failure, reset() != nil)
	}
}
