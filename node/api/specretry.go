package api

import (
	"slices"

	"holdfast/client"
	"holdfast/fsm"
)

func init() { addSpecField(specField{convert: convertRetryOptions, show: showRetryOptions}) }

func convertRetryOptions(t *client.TaskSpec, spec *fsm.Spec, f *faults) {
	spec.Resume = t.Resume
	if t.Resume && len(t.Outputs)+len(t.OptionalOutputs) == 0 {
		f.add("resume", "needs outputs: declare the checkpoint as one")
	}
	if len(t.RetryExitCodes) == 0 {
		return
	}
	if t.Retry.Limit == 0 {
		f.add("retry_exit_codes", "has no effect without a retry limit (--retry)")
	}
	for _, code := range slices.Compact(slices.Sorted(slices.Values(t.RetryExitCodes))) {
		if code < 1 || code > fsm.MaxExitCode {
			f.add("retry_exit_codes", "has %d, want 1 to %d", code, fsm.MaxExitCode)
			return
		}
		spec.Shape.RetryExitCodes = append(spec.Shape.RetryExitCodes, int32(code))
	}
}

func showRetryOptions(spec *fsm.Spec, t *client.TaskSpec) {
	t.Resume = spec.Resume
	for _, code := range spec.Shape.RetryExitCodes {
		t.RetryExitCodes = append(t.RetryExitCodes, int(code))
	}
}
