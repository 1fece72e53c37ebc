package jobs

import "context"

type sweepKey struct{}

// AsSweep returns a context with which a request from this process submits a job whose tasks have fsm.Shape.Sweep.
func AsSweep(ctx context.Context) context.Context { return context.WithValue(ctx, sweepKey{}, true) }

// IsSweep reports whether a context is from AsSweep.
func IsSweep(ctx context.Context) bool { return ctx.Value(sweepKey{}) != nil }
