package sandboxes

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/sandbox"
)

// boundByMemory enlarges a sandbox's directories in memory until the memory limit comes first. The kernel
// counts its kills, but no refused write, after which a program may delete its files and go on.
func boundByMemory(spec *sandbox.Spec) {
	memory := cmp.Or(spec.Limits.MemoryBytes, sandbox.DefaultMemoryBytes)
	spec.Limits.TmpBytes = memory
	if spec.Scratch != nil {
		spec.Scratch.MaxBytes = memory
	}
}

// judgeLimits fails an attempt of which a process has run into a limit, whatever its command's exit
// code. It also names the limits and their flags: programs report them as unrelated errors, such as EAGAIN.
func judgeLimits(res sandbox.Result, a *attempt.Attempt) sandbox.Result {
	succeeded := res.Reason == sandbox.EndExit && res.ExitCode == 0
	endedByItself := slices.Contains([]sandbox.EndReason{sandbox.EndExit, sandbox.EndSignal, sandbox.EndOutOfMemory, sandbox.EndDiskLimit}, res.Reason)
	// More memory is more space too, so a task that is retried with more needs that reason.
	filesTookMemory := (res.TmpTookMemory || res.ScratchFull) && a.Spec.Shape.RetryMemoryBytes == 0
	res.Message = strings.Join(limitHints(res, a), "; ")
	switch {
	case !endedByItself || a.Spec.Workspace != "":
	case res.MemoryKills > 0 && !res.MemoryReached: // the machine ran out of it, so the task needs no more
		res.Reason = sandbox.EndLost
	case res.NodePIDs != "" && (a.FailsAtLimits() || !succeeded): // likewise
		res.Reason = sandbox.EndLost
	case !a.FailsAtLimits():
	case res.MemoryKills > 0 && !filesTookMemory:
		res.Reason = sandbox.EndOutOfMemory
	case res.MemoryKills > 0, succeeded && (res.ScratchFull || res.TmpFull || res.ShmFull):
		res.Reason = sandbox.EndDiskLimit
	case res.PIDsReached:
		res.Withhold()
	}
	withheld := succeeded && (res.Reason != sandbox.EndExit || res.ExitCode != 0)
	if withheld && res.Reason != sandbox.EndLost {
		res.Message = a.WithTolerateAdvice(res.Message)
	}
	return res
}

// limitHints returns a result's message, and how to raise the limits that it has reached.
func limitHints(res sandbox.Result, a *attempt.Attempt) (parts []string) {
	const raiseMemory = "raise --memory (resources.memory_bytes)"
	limits := a.Sandbox.Limits
	mib := cmp.Or(limits.MemoryBytes, sandbox.DefaultMemoryBytes) >> 20
	if res.Message != "" {
		parts = append(parts, res.Message)
	}
	if res.Reason == sandbox.EndOutOfMemory || res.MemoryReached {
		parts = append(parts, fmt.Sprintf("%s above %d MiB", raiseMemory, mib))
	}
	switch {
	case res.TmpTookMemory && a.Spec.DiskBytes == 0:
		parts = append(parts, "its files in /tmp and /dev/shm took most of that: --disk (disk_bytes) puts /tmp on a disk")
	case res.TmpTookMemory:
		parts = append(parts, "its files in /dev/shm took most of that")
	}
	if res.TmpFull {
		parts = append(parts, "/tmp was full: "+raiseMemory+", or put it on a disk with --disk (disk_bytes)")
	}
	if res.ShmFull {
		parts = append(parts, "/dev/shm was full: "+raiseMemory)
	}
	if res.ScratchFull {
		parts = append(parts, "raise --scratch (scratch.bytes or scratch.inodes)")
	}
	switch {
	case res.NodePIDs != "":
		parts = append(parts, res.NodePIDs)
	case res.MaxPIDs > 0:
		parts = append(parts, fmt.Sprintf("reached the limit of %d processes and threads that its node allows one task, whatever --pids says: "+
			"the operator can raise kernel.pid_max, kernel.threads-max, or the limit of the node's unit or container", res.MaxPIDs))
	case res.PIDsReached:
		parts = append(parts, fmt.Sprintf("reached the limit of %d processes and threads: raise --pids (resources.pids)", cmp.Or(limits.PIDs, sandbox.DefaultPIDs)))
	}
	return parts
}

// reachedOf returns the limits of a result, without those of the working directory.
func reachedOf(res sandbox.Result) (reached fsm.Reached) {
	if res.MemoryReached || res.ShmFull {
		reached |= fsm.ReachedMemory
	}
	if res.MemoryKills > 0 && !res.MemoryReached {
		reached |= fsm.ReachedNodeMemory
	}
	if res.TmpFull || res.TmpTookMemory {
		reached |= fsm.ReachedSpace
	}
	if res.ScratchFull {
		reached |= fsm.ReachedScratch
	}
	if res.PIDsReached {
		reached |= fsm.ReachedPIDs
	}
	return reached
}
