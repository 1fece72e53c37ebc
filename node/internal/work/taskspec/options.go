package taskspec

import (
	"slices"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/problem"
)

func convertLostAfter(t *client.TaskSpec, spec *fsm.Spec, f *problem.Faults) {
	spec.Shape.LostAfter = f.Duration("lost_after", t.LostAfter, 0, fsm.MaxLostAfter)
}

func showLostAfter(spec *fsm.Spec, t *client.TaskSpec) {
	t.LostAfter = client.Duration(spec.Shape.LostAfter)
}

func convertKeepTmp(t *client.TaskSpec, spec *fsm.Spec, _ *problem.Faults) {
	spec.KeepTmp = t.KeepTmp
}

func showKeepTmp(spec *fsm.Spec, t *client.TaskSpec) {
	t.KeepTmp = spec.KeepTmp
}

func convertAwaitBackground(t *client.TaskSpec, spec *fsm.Spec, f *problem.Faults) {
	spec.AwaitBackground = t.AwaitBackground
	spec.KillBackground = t.KillBackground
	if t.AwaitBackground && t.KillBackground {
		f.Add("kill_background", "cannot be combined with await_background: choose one")
	}
}

func showAwaitBackground(spec *fsm.Spec, t *client.TaskSpec) {
	t.AwaitBackground = spec.AwaitBackground
	t.KillBackground = spec.KillBackground
}

func convertStdinWithheld(t *client.TaskSpec, spec *fsm.Spec, f *problem.Faults) {
	spec.StdinWithheld = t.StdinWithheld
	if t.StdinWithheld && (hasStdin(spec) || t.Slurm != nil) {
		f.Add("stdin_withheld", "cannot be combined with standard input, or with a Slurm job")
	}
}

func showStdinWithheld(spec *fsm.Spec, t *client.TaskSpec) {
	t.StdinWithheld = spec.StdinWithheld
}

func convertBuild(t *client.TaskSpec, spec *fsm.Spec, f *problem.Faults) {
	spec.Build = t.Build
	if t.Build && (t.Image == "" || !spec.Writable) {
		f.Add("build", "needs a writable image")
	}
}

func showBuild(spec *fsm.Spec, t *client.TaskSpec) {
	t.Build = spec.Build
}

const (
	minOpenFiles   = 64 // the sandbox's init needs some for each command
	maxOpenFiles   = 1 << 20
	maxFileWatches = 1 << 24
)

func convertKernelLimits(t *client.TaskSpec, spec *fsm.Spec, f *problem.Faults) {
	if t.OpenFiles != 0 && (t.OpenFiles < minOpenFiles || t.OpenFiles > maxOpenFiles) {
		f.Add("open_files", "is %d, want %d to %d", t.OpenFiles, minOpenFiles, maxOpenFiles)
	}
	if t.FileWatches < 0 || t.FileWatches > maxFileWatches {
		f.Add("file_watches", "is %d, want 1 to %d", t.FileWatches, maxFileWatches)
	}
	spec.TolerateLimits = t.TolerateLimits
	spec.OpenFiles, spec.FileWatches = uint32(t.OpenFiles), uint32(t.FileWatches)
}

func showKernelLimits(spec *fsm.Spec, t *client.TaskSpec) {
	t.TolerateLimits = spec.TolerateLimits
	t.OpenFiles, t.FileWatches = int(spec.OpenFiles), int(spec.FileWatches)
}

func convertRetryOptions(t *client.TaskSpec, spec *fsm.Spec, f *problem.Faults) {
	spec.Resume = t.Resume
	if t.Resume && len(t.Outputs)+len(t.OptionalOutputs) == 0 {
		f.Add("resume", "needs outputs: declare the checkpoint as one")
	}
	spec.Shape.RetryMemoryBytes = uint64(MemoryRange.Within(f, "retry_memory_bytes", t.RetryMemoryBytes, 0))
	if most := spec.Shape.RetryMemoryBytes; most != 0 && most < spec.Shape.MemoryBytes {
		f.Add("retry_memory_bytes", "is %d MiB, less than the %d MiB that the task starts with", most>>20, spec.Shape.MemoryBytes>>20)
	}
	if len(t.RetryExitCodes) == 0 {
		return
	}
	if t.Retry.Limit == 0 {
		f.Add("retry_exit_codes", "has no effect without a retry limit (--retry)")
	}
	for _, code := range slices.Compact(slices.Sorted(slices.Values(t.RetryExitCodes))) {
		if code < 1 || code > fsm.MaxExitCode {
			f.Add("retry_exit_codes", "has %d, want 1 to %d", code, fsm.MaxExitCode)
			return
		}
		spec.Shape.RetryExitCodes = append(spec.Shape.RetryExitCodes, int32(code))
	}
}

func showRetryOptions(spec *fsm.Spec, t *client.TaskSpec) {
	t.Resume = spec.Resume
	if most := spec.Shape.RetryMemoryBytes; most != 0 {
		t.RetryMemoryBytes = int64(max(most, spec.Shape.MemoryBytes)) // an update may have given it more
	}
	for _, code := range spec.Shape.RetryExitCodes {
		t.RetryExitCodes = append(t.RetryExitCodes, int(code))
	}
}

func convertPreemptible(t *client.TaskSpec, spec *fsm.Spec, f *problem.Faults) {
	spec.Shape.Preemptible = t.Preemptible
	if t.Preemptible && spec.Shape.OnLost == fsm.OnLostFail && t.Slurm == nil {
		f.Add("preemptible", "runs the task again, which --on-lost fail (on_lost) forbids: leave out one of them")
	}
	if t.Preemptible && spec.KillGrace > fsm.MaxPreemptibleGrace {
		f.Add("timeouts.grace", "is %v, but a preemptible task must stop within %v", spec.KillGrace, fsm.MaxPreemptibleGrace)
	}
}

func showPreemptible(spec *fsm.Spec, t *client.TaskSpec) {
	t.Preemptible = spec.Shape.Preemptible
}
