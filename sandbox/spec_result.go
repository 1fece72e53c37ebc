package sandbox

import (
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/lateoutput"
	"holdfast/sandbox/internal/protocol"
)

// EndReason says why an attempt ended.
type EndReason string

// The reasons. The first two come from the command itself.
const (
	EndExit        EndReason = "exit"          // the command exited; see ExitCode
	EndSignal      EndReason = "signal"        // a signal ended the command; see Signal
	EndTimeout     EndReason = "timeout"       // WallTime or the context's deadline passed
	EndOutOfMemory EndReason = "out_of_memory" // the kernel killed it at MemoryBytes
	EndCPUTime     EndReason = "cpu_time"      // it used more than CPUTime
	EndDiskLimit   EndReason = "disk_limit"    // it failed with its scratch folder full
	EndCancelled   EndReason = "cancelled"     // the context or the caller cancelled it
	EndLost        EndReason = "lost"          // the sandbox vanished, the machine ran out of memory, or the node lost its lease
	EndShutdown    EndReason = "shutdown"      // the node is stopping
	EndStartFailed EndReason = "start_failed"  // the command could not be executed; see Message
	EndMisled      EndReason = "misled"        // it opened its cgroup's totals in a sandbox that was used before, and must run again in a new one
)

// Result is how one attempt ended. When it is out, no process, mount, cgroup
// or descriptor of the attempt is left, except for Sandbox.Park.
type Result struct {
	ExitCode int       // of the command; -1 when it did not exit by itself
	Signal   string    // for example "SIGKILL"; empty when it exited by itself
	Reason   EndReason //
	Message  string    // for people; empty when there is nothing to add
	Usage    Usage
	Weaker   []string // the isolation layers that the sandbox did without: see Config.AllowMissing, Spec.Containers and Devices.WritableProc
	// NotEnforced names the limits that were asked for and that this machine's
	// kernel cannot enforce, for example cpu_time.
	NotEnforced []string
	// The limits that it has reached: likely causes of a failure, or of a success that is incomplete.
	PIDsReached   bool // a process or thread was refused at Limits.PIDs
	TmpFull       bool // /tmp was found full at some time
	ShmFull       bool // likewise /dev/shm
	MemoryReached bool // a process was killed at Limits.MemoryBytes, or it thrashed there
	ScratchFull   bool // at its end; see Scratch.MaxBytes
	TmpTookMemory bool // with MemoryKills: at its end, /tmp and /dev/shm held over half of the memory
	// MemoryKills counts its processes that were killed for memory: without MemoryReached, for the machine's.
	MemoryKills int64
	// MaxPIDs, with PIDsReached, is the limit in force if the machine allows a sandbox less than Limits.PIDs.
	MaxPIDs int64
	// NodePIDs names a limit on the processes of all sandboxes that has refused one meanwhile, perhaps this sandbox's.
	NodePIDs string
	// OpenedTotals says that the task of a Reusable spec has opened a file such as cpu.stat, which only a new sandbox has right.
	OpenedTotals bool
}

// Usage is what the attempt consumed, by the counters of its cgroups.
type Usage struct {
	CPU, Wall        time.Duration
	MemoryPeakBytes  int64         // without the file cache
	MemoryCacheBytes int64         // the peak of that cache
	Throttled        time.Duration // spent waiting for the CPU quota, summed over all CPUs
}

// failed also covers a command that has exited with 0 after it was told to stop.
func (r Result) failed() bool { return r.Reason != EndExit || r.ExitCode != 0 }

// ExitIncomplete replaces the exit code 0 of a command whose result is incomplete.
const ExitIncomplete = 125

// Withhold takes the success from a command. One that has failed keeps its own code.
func (r *Result) Withhold() {
	if !r.failed() {
		r.ExitCode = ExitIncomplete
	}
}

// AddLateOutput adds what happened to the processes that the command has left.
func (r *Result) AddLateOutput(late lateoutput.Outcome) {
	r.Message = join(r.Message, late.Message)
	if late.Failed {
		r.Withhold()
	}
}

// blameScratch names a scratch directory that is full.
func (r *Result) blameScratch(full bool) {
	r.ScratchFull = full
	switch {
	case r.ScratchFull && r.failed():
		r.blame(EndDiskLimit, "it failed with its scratch directory full")
	case r.ScratchFull:
		r.blame(EndDiskLimit, "its scratch directory was full")
	}
}

// blame names a limit that the attempt has reached. That becomes the reason if the
// command has failed by itself, and no other limit was blamed.
func (r *Result) blame(reason EndReason, message string) {
	r.Message = join(r.Message, message)
	if r.failed() && (r.Reason == EndExit || r.Reason == EndSignal) {
		r.Reason = reason
	}
}

// DiscardedOutput is part of the Result.Message of a command whose output was cut short.
var DiscardedOutput = lateoutput.Discarded

// OnlyNamesKilled reports whether a Result.Message says no more than which idle processes were killed.
func OnlyNamesKilled(message string) bool { return lateoutput.OnlyNamesKilled(message) }

// ResultOf describes a command that has ended with a status.
func ResultOf(status unix.WaitStatus) Result {
	if status.Exited() {
		return Result{Reason: EndExit, ExitCode: status.ExitStatus()}
	}
	return Result{Reason: EndSignal, ExitCode: -1, Signal: unix.SignalName(status.Signal())}
}

// ExecFailure explains an error of execve to the task's user.
func ExecFailure(err error) string {
	if errno, ok := err.(syscall.Errno); ok {
		return protocol.StartFailure(protocol.Report{Step: protocol.StageExec, Errno: int32(errno)})
	}
	return err.Error()
}

func join(a, b string) string {
	if a == "" || b == "" {
		return a + b
	}
	return a + "; " + b
}

// Ending says what follows the exit of a command whose remaining processes are killed.
// With the zero value, those that are busy or hold its output get up to 5 seconds. Its filters
// get a minute once the others have been killed, and the command fails if they need more.
type Ending struct {
	// OnlyFilters gives that time only to the processes that read what the command wrote to a
	// pipe, and to their children. The others are killed at once, unless one may be shutting down.
	OnlyFilters bool `cbor:"1,keyasint,omitempty"`
	// Outputs are absolute paths or patterns. The result says if a killed process
	// was writing at or below one.
	Outputs []string `cbor:"2,keyasint,omitempty"`
	// FailIfBusy fails the command if a killed process was computing, or was writing or fetching one of Outputs.
	FailIfBusy bool `cbor:"3,keyasint,omitempty"`
	// BestEffort gives the filters only 5 seconds, and does not fail the command for them.
	BestEffort bool `cbor:"4,keyasint,omitempty"`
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

// Apply returns what a command has left, with the rules for its end.
func (e Ending) Apply(r lateoutput.Remains) lateoutput.Remains {
	r.OnlyFilters = e.OnlyFilters
	r.Outputs = e.Outputs
	r.FailIfBusy = e.FailIfBusy
	r.BestEffort = e.BestEffort
	return r
}
