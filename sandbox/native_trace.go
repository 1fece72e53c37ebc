package sandbox

import (
	"context"
	"time"

	"holdfast/sandbox/internal/pathtrace"
)

// FailedPath is an absolute path that a program could not open or look up.
type FailedPath = pathtrace.FailedPath

// Trace runs a sandbox to its end under ptrace, and also returns the paths on which its calls failed,
// in order. It is for finding out what a program lacks, and slows the program down. Limits.WallTime
// counts from the start of the command.
func (r *Runtime) Trace(ctx context.Context, spec Spec, out Streams) (Result, []FailedPath, error) {
	var t *pathtrace.Tracer
	spec.beforeTask = func(pid int) (err error) {
		t, err = pathtrace.Follow(pid)
		return err
	}
	limit := spec.Limits.WallTime
	spec.Limits.WallTime = min(limit, 0) // a negative one is still refused
	s, err := r.Start(ctx, spec, out)
	if err != nil {
		return Result{}, nil, err
	}
	if limit > 0 {
		defer time.AfterFunc(limit, func() { s.Kill(EndTimeout) }).Stop()
	}
	result := s.Wait()
	return result, t.Failed(startTimeout), nil
}
