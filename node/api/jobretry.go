package api

import (
	"context"
	"slices"

	"holdfast/client"
	"holdfast/fsm"
)

type retryJobInput struct {
	Keyed
	ID          string `path:"id" example:"j12" maxLength:"24"`
	MemoryBytes int64  `query:"memory_bytes" minimum:"0" doc:"New memory limit of the steps that run again"`
	DiskBytes   int64  `query:"disk_bytes" minimum:"0" doc:"New size of their /work on disk"`
	Timeout     string `query:"timeout" maxLength:"32" example:"2h" doc:"Their new run timeout"`
	Step        string `query:"step" maxLength:"256" doc:"Give the new limits only to this step"`
}

func (s *server) retryJob(ctx context.Context, c *call, in *retryJobInput) (*reply[client.Job], error) {
	var timeout client.Duration
	if in.Timeout != "" && timeout.UnmarshalText([]byte(in.Timeout)) != nil {
		return nil, invalidAt("query.timeout", "want a duration such as 2h")
	}
	j, err := s.ownJob(ctx, c, in.ID)
	if err != nil {
		return nil, err
	}
	changed, cmd := in.MemoryBytes != 0 || in.DiskBytes != 0 || timeout != 0, fsm.RetryJobWith{ID: j.ID, Specs: make([][]byte, len(j.Steps))}
	var again []fsm.StepPlan
	for i, step := range j.Plan.Steps {
		if j.Steps[i].State == fsm.Succeeded {
			continue
		}
		if changed && (in.Step == "" || in.Step == step.Name) {
			spec, f := step.Template(), &faults{prefix: "query."}
			spec.Shape.MemoryBytes = uint64(memoryRange.within(f, "memory_bytes", in.MemoryBytes, int64(spec.Shape.MemoryBytes)))
			spec.Shape.RunTimeout = lasting(f, "timeout", timeout, spec.Shape.RunTimeout, fsm.MaxDuration)
			if in.DiskBytes != 0 {
				if spec.DiskBytes, spec.Shape.DiskBytes = in.DiskBytes, in.DiskBytes; in.DiskBytes < minDiskBytes {
					f.add("disk_bytes", "must be at least %d MiB", minDiskBytes>>20)
				}
			}
			bySandbox(spec, f)
			if p := f.problem(); p != nil {
				return nil, p
			}
			sub, p := encoded(spec)
			if p != nil {
				return nil, p
			}
			step.Spec, cmd.Specs[i] = sub.Spec, sub.Spec
		}
		again = append(again, step)
	}
	if in.Step != "" && !slices.ContainsFunc(again, func(s fsm.StepPlan) bool { return s.Name == in.Step }) {
		return nil, newProblem(client.CodeInvalid, "job %s has no step %q that would run again: see holdfast job get %[1]s", j.ID, in.Step)
	}
	caller := *c.Caller
	caller.Namespace = j.Plan.Namespace
	if p := s.readmit(&caller, again); p != nil {
		return nil, p
	}
	if !changed {
		return s.changeJob(ctx, c, fsm.CmdRetryJob, in.Key, j.ID)
	}
	index, _, err := s.proposeChange(ctx, c, fsm.CmdRetryJobWith, in.Key, cmd)
	if err != nil {
		return nil, err
	}
	return s.changedJob(ctx, c, index)
}
