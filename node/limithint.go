package node

import (
	"cmp"
	"fmt"
	"strings"

	"holdfast/fsm"
	"holdfast/sandbox"
)

const shellCodeOfSIGBUS = 128 + 7

// withLimitHints adds to an attempt's message which limits it reached and how
// to raise them. Programs report these as unrelated errors, such as EAGAIN.
func withLimitHints(res sandbox.Result, limits sandbox.Limits) sandbox.Result {
	const raiseMemory = "raise --memory (resources.memory_bytes)"
	mib := cmp.Or(limits.MemoryBytes, sandbox.DefaultMemoryBytes) >> 20
	var parts []string
	if res.Message != "" {
		parts = append(parts, res.Message)
	}
	if res.Reason == sandbox.EndOutOfMemory || res.MemoryReached {
		parts = append(parts, fmt.Sprintf("%s above %d MiB", raiseMemory, mib))
	}
	if res.TmpFull {
		parts = append(parts, fmt.Sprintf("/tmp was full or nearly full (%d MiB, at most half of the memory limit): %s", cmp.Or(limits.TmpBytes>>20, mib/2), raiseMemory))
	}
	if shmMiB := cmp.Or(limits.TmpBytes>>20, mib/2); res.ShmFull {
		parts = append(parts, fmt.Sprintf("/dev/shm was full or nearly full (%d MiB, at most half of the memory limit): %s", shmMiB, raiseMemory))
	} else if !res.TmpFull && (res.Signal == "SIGBUS" || res.ExitCode == shellCodeOfSIGBUS) {
		// A library may have removed its segment before the sandbox looked.
		parts = append(parts, fmt.Sprintf("SIGBUS often means that /dev/shm was full (%d MiB, at most half of the memory limit): %s", shmMiB, raiseMemory))
	}
	if res.PIDsReached {
		parts = append(parts, fmt.Sprintf("reached the limit of %d processes and threads: raise --pids (resources.pids)", cmp.Or(limits.PIDs, sandbox.DefaultPIDs)))
	}
	res.Message = strings.Join(parts, "; ")
	return res
}

// reachedOf returns the limits of a result, without those of the working directory.
func reachedOf(res sandbox.Result) (reached fsm.Reached) {
	if res.MemoryReached || res.ShmFull {
		reached |= fsm.ReachedMemory
	}
	if res.MemoryKills > 0 && !res.MemoryReached {
		reached |= fsm.ReachedNodeMemory
	}
	if res.TmpFull {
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
