package jobs

import (
	"context"
	"strconv"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/storage/workdir"
)

// Hook sets the variables of a job's task.
var Hook attempt.Hook = setEnvironment

// InputsFromSteps gives a job's task the outputs of the steps that it needs.
var InputsFromSteps = workdir.DefineInputs("steps", workdir.InputSource{
	Applies: func(spec *fsm.Spec) bool { return spec.Element != nil && spec.Element.HasSources },
	Listed:  SourceInputs,
	Awaited: sourceContent,
})

func setEnvironment(ctx context.Context, a *attempt.Attempt) error {
	e := a.Spec.Element
	if e == nil {
		return nil
	}
	a.SetEnv("HOLDFAST_JOB_ID", a.Spec.Shape.Step.Job.String())
	if e.ScheduledAt != 0 {
		a.SetEnv("HOLDFAST_SCHEDULED_AT", time.Unix(0, e.ScheduledAt).UTC().Format(time.RFC3339))
	}
	if e.ArraySize > 0 {
		a.SetEnv("HOLDFAST_ARRAY_INDEX", strconv.FormatInt(e.Index, 10))
		a.SetEnv("HOLDFAST_ARRAY_SIZE", ArraySize(a.Spec, e.ArraySize))
	}
	if !e.HasLine {
		return nil
	}
	line, err := fetchLine.Call(ctx, a, struct{}{})
	a.SetEnv("HOLDFAST_ARRAY_LINE", line)
	return err
}

// WholeSizeLabel is on an array that runs a part of another again. It has the size of the first, so that
// a command which divides its work by HOLDFAST_ARRAY_SIZE gets the same share under the same index.
const WholeSizeLabel = "holdfast.whole-size"

// ArraySize returns the HOLDFAST_ARRAY_SIZE of a spec in an array of some size.
func ArraySize(spec *fsm.Spec, size int) string {
	for _, label := range spec.Shape.Labels {
		if label.Key == WholeSizeLabel {
			return label.Value
		}
	}
	return strconv.Itoa(size)
}

// findStep returns a step of a job in a namespace. Its error fails the attempt.
func findStep(v fsm.View, namespace string, ref fsm.StepRef) (*fsm.StepPlan, error) {
	j, _ := fsm.Jobs.Get(v, ref.Job.Key())
	if j.Plan.Namespace != fsm.NamespaceName(namespace) || uint(ref.Step) >= uint(len(j.Plan.Steps)) {
		return nil, rpc.Errorf(rpc.CodeInvalid, "job %s is no longer retained", ref.Job)
	}
	return &j.Plan.Steps[ref.Step], nil
}

var fetchLine = attempt.DefineLookup("jobs.line", func(ctx context.Context, h *feature.Host, task *attempt.Task, _ struct{}) (string, error) {
	step, err := findStep(h.State.View(), task.Shape.Namespace, task.Shape.Step)
	if err != nil {
		return "", err
	}
	line, err := readLine(ctx, h, fsm.NamespaceName(task.Shape.Namespace), step.Lines, task.Spec.Element.Position)
	return line, blobs.AttemptError(err)
})
