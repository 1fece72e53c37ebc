package stepd

// NoteStep starts a line to the node that has a StepNote in JSON.
const NoteStep = "\x00step "

// MaxStepNameBytes bounds StepNote.Name.
const MaxStepNameBytes = 64

// StepNote says that a step has started or ended. Each repeats all that is known about it.
type StepNote struct {
	Number    uint32 `json:"number"`
	Name      string `json:"name"`
	Tasks     uint32 `json:"tasks"`
	CPUs      uint32 `json:"cpus"`
	MemoryMiB uint32 `json:"mib,omitempty"`
	GPUs      uint32 `json:"gpus,omitempty"`
	// Nodes has a bit for each member of the job's gang on which the step runs, and is 0 in a job on one node.
	// The amounts above are totals.
	Nodes uint64 `json:"nodes,omitempty"`

	LimitMinutes uint32 `json:"limit,omitempty"`
	TimedOut     bool   `json:"timed_out,omitempty"`

	Ended       bool   `json:"ended,omitempty"`
	Status      uint16 `json:"status,omitempty"` // an exit code times 256, or the number of a signal
	OutOfMemory bool   `json:"oom,omitempty"`
	WithJob     bool   `json:"with_job,omitempty"` // the job was being stopped, so the status is not the step's own doing
}

// NoSuchStepCode is the exit code of StepSignalCommand if the step does not run.
const NoSuchStepCode = 3

// StepSignalCommand sends a signal, named without SIG, to one step of a job.
func StepSignalCommand(signal, step string) []string {
	return []string{Program, "signal-step", signal, step}
}
