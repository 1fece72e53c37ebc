package mcpserver

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"holdfast/client"
	"holdfast/fsm"
)

// This file tells an agent what volumes do to its results.

const collectAdvice = "keep results in /work, name them in outputs, and collect them with workspace_write_files and outputs_of"

func checkSweepVolumes(mounts []client.VolumeMount) error {
	for _, v := range mounts {
		if v.Mode == client.VolumeReadWrite {
			return fmt.Errorf("nothing was run, because volume %s is rw, which allows one writer at a time: give %[1]s:%s:ro in volumes; %s", v.Name, v.Target, collectAdvice)
		}
	}
	return nil
}

func setLabel(spec *client.TaskSpec, key, value string) {
	if spec.Labels == nil {
		spec.Labels = map[string]string{}
	}
	spec.Labels[key] = value
}

// sweepNotes says where a sweep's items have replaced each other's files.
func (c *call) sweepNotes(ctx context.Context, job *fsm.Job) (notes []string) {
	for i := range job.Plan.Steps {
		shape := job.Plan.Steps[i].Template().Shape
		hasCache := slices.ContainsFunc(shape.Volumes, func(v fsm.VolumeMount) bool { return v.Mode == fsm.VolumeCache })
		if hasCache && job.Plan.Steps[i].Size() <= maxItems { // a larger job is no sweep
			notes = append(notes, c.cacheNotes(ctx, fsm.StepRef{Job: job.ID, Step: i})...)
		}
	}
	return notes
}

func (c *call) cacheNotes(ctx context.Context, step fsm.StepRef) (notes []string) {
	uses := map[string][]fsm.VolumeUse{}
	for _, item := range fsm.JobTasks(c.host.State.View(), step, 0) {
		t, err := c.findTask(ctx, item.ID)
		if err != nil {
			return []string{"items may have replaced each other's versions of a cache; their records cannot be read now"}
		}
		if t.TaskView == nil || t.Result == nil {
			continue
		}
		for _, use := range t.Result.Volumes {
			uses[use.Name] = append(uses[use.Name], use)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(uses)) {
		if n := countReplaced(uses[name]); n > 0 {
			notes = append(notes, fmt.Sprintf("items replaced each other's versions of volume %s, so it lacks the changes of %d of them. A cache is never merged: %s", name, n, collectAdvice))
		}
	}
	return notes
}

// countReplaced counts the published versions from which the last one does not descend.
func countReplaced(uses []fsm.VolumeUse) (replaced int) {
	slices.SortFunc(uses, func(a, b fsm.VolumeUse) int { return cmp.Compare(b.Published, a.Published) })
	var base uint64
	for i, use := range uses {
		if i > 0 && use.Published > base {
			replaced++
		} else {
			base = use.Read
		}
	}
	return replaced
}
