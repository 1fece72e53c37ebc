package jobs

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"

	"holdfast/fsm"
	"holdfast/node/internal/attempt"
	"holdfast/node/internal/feature"
	"holdfast/node/internal/workdir"
	"holdfast/node/rpc"
)

// source is a step of which a task reads some outputs.
type source struct {
	step  *fsm.StepPlan
	dir   string // as the reader has named it, or ""
	apart bool   // each task's outputs have a directory of their own
	tasks []sourceTask
}

type sourceTask struct {
	id       fsm.TaskID
	position int
}

func sourcesOf(v fsm.View, task *attempt.Task) (sources []source, _ error) {
	own := task.Shape.Step
	step, err := findStep(v, task.Shape.Namespace, own)
	if err != nil {
		return nil, err
	}
	j, _ := fsm.Jobs.Get(v, own.Job.Key())
	for i, named := range step.Sources {
		var s source
		if i < len(step.SourceDirs) {
			s.dir = step.SourceDirs[i]
		}
		ref := fsm.StepRef{Job: cmp.Or(named.Job, own.Job), Step: named.Step}
		if s.step, err = findStep(v, task.Shape.Namespace, ref); err != nil {
			return nil, err
		}
		if slices.Contains(step.Needs, fsm.Need{Job: named.Job, Step: named.Step, Each: true}) {
			s.apart = Merges(step, s.step)
			for _, at := range j.Pairings.Find(own.Step, named).Partners(task.Spec.Element.Position) {
				s.tasks = append(s.tasks, sourceTask{fsm.FindJobTask(v, ref, int(at)).ID, int(at)})
			}
		} else {
			s.apart = len(s.step.Array) > 0
			for position, t := range fsm.JobTasks(v, ref, 0) {
				if t.End == fsm.Succeeded { // others are allowed by an Any need
					s.tasks = append(s.tasks, sourceTask{t.ID, position})
				}
			}
		}
		sources = append(sources, s)
	}
	return sources, nil
}

// SourceInputs lists the outputs that a task gets from its step's sources. Those of an array go to STEP/KEY or
// STEP/INDEX. Those of a single task, or of the only partner that it can have, go to the working directory itself.
func SourceInputs(ctx context.Context, h *feature.Host, task *attempt.Task) (inputs []workdir.Input, _ error) {
	sources, err := sourcesOf(h.State.View(), task)
	if err != nil {
		return nil, err
	}
	for _, s := range sources {
		for _, t := range s.tasks {
			name := cmp.Or(s.dir, ".")
			if s.apart {
				dir, err := elementDir(ctx, h, task.Namespace(), s.step, t.position)
				if err != nil {
					return nil, err
				}
				name = cmp.Or(s.dir, s.step.Name) + "/" + dir
			}
			inputs = append(inputs, workdir.Input{Input: fsm.Input{Name: name, Task: t.id, Archive: true}})
		}
	}
	return inputs, nil
}

func elementDir(ctx context.Context, h *feature.Host, namespace string, step *fsm.StepPlan, position int) (string, error) {
	if !step.HasKeys() {
		return strconv.FormatInt(step.Index(position), 10), nil
	}
	key, err := ReadKey(ctx, h, namespace, step, position)
	if errors.Is(err, ErrItemsExpired) {
		return "", rpc.Errorf(rpc.CodeInvalid, "the keys of step %s have expired", step.Name)
	}
	return key.Dir, err
}

// ownDir is elementDir for a running task, or "" outside an array.
func ownDir(ctx context.Context, h *feature.Host, task *attempt.Task) (string, error) {
	if task.Spec.Element == nil {
		return "", nil
	}
	step, err := findStep(h.State.View(), task.Shape.Namespace, task.Shape.Step)
	if err != nil || len(step.Array) == 0 {
		return "", err
	}
	return elementDir(ctx, h, task.Namespace(), step, task.Spec.Element.Position)
}

// sourceContent returns what SourceInputs reads and lists, without reading anything.
func sourceContent(h *feature.Host, task *attempt.Task) (inputs []fsm.Input) {
	sources, _ := sourcesOf(h.State.View(), task) // the attempt reports an error
	for _, s := range sources {
		if s.apart && s.step.HasKeys() {
			inputs = append(inputs, fsm.Input{Blob: s.step.Keys})
		}
		for _, t := range s.tasks {
			inputs = append(inputs, fsm.Input{Task: t.id})
		}
	}
	return inputs
}
