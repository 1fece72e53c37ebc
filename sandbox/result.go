package sandbox

import (
	"os"
	"time"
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
)

// Result is how one attempt ended. When it is out, no process, mount, cgroup
// or descriptor of the attempt is left.
type Result struct {
	ExitCode int       // of the command; -1 when it did not exit by itself
	Signal   string    // for example "SIGKILL"; empty when it exited by itself
	Reason   EndReason //
	Message  string    // for people; empty when there is nothing to add
	Usage    Usage
	Weaker   []string // the walls that the sandbox did without: see Config.AllowMissing and Spec.Containers
	// NotEnforced names the limits that were asked for and that this machine's
	// kernel cannot enforce, for example cpu_time.
	NotEnforced []string
	// The limits that it has reached: likely causes of a failure, or of a success that is incomplete.
	PIDsReached   bool // a process or thread was refused at Limits.PIDs
	TmpFull       bool // /tmp was full, or nearly, at some time
	ShmFull       bool // likewise /dev/shm
	MemoryReached bool // a process was killed at Limits.MemoryBytes, or it thrashed there
	ScratchFull   bool // at its end
	// MemoryKills counts its processes that were killed for memory: without MemoryReached, for the machine's.
	MemoryKills int64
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

// blameScratch names a scratch directory that is full.
func (r *Result) blameScratch(scratch *os.File) {
	r.ScratchFull = full(scratch)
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
