package manager

import (
	"context"
	"slices"

	"golang.org/x/sync/errgroup"

	"holdfast/fsm"
	"holdfast/node/internal/work/programs"
)

// This file compares the programs with which a task without an image ran with those that the nodes have now.

// parallelSurveys leaves most of the transport's dials to Raft and tasks.
const parallelSurveys = 32

const orReusable = ": use an image, or mark the step as reusable to keep its results anyway"

// nodePrograms has the present digests of the nodes that take tasks and have responded.
type nodePrograms struct {
	byNode map[fsm.NodeID]uint64
	onAny  map[uint64]bool
}

// programsDifference says why a task may have run other programs than it would now, or returns "".
func (c *comparison) programsDifference(ctx context.Context, task *fsm.TaskView, want *wanted) string {
	if want.spec.Image != nil || want.reusable {
		return ""
	}
	if task.Result == nil || task.Result.Programs == 0 {
		return "its node did not record its programs" + orReusable
	}
	if want.programs == nil {
		want.programs = c.surveyPrograms(ctx, want.spec)
	}
	own, responds := want.programs.byNode[task.Node]
	switch {
	case responds && own != task.Result.Programs:
		return "the programs of its node have changed" + orReusable
	case !want.programs.onAny[task.Result.Programs]:
		return "its node is gone or does not respond, and no other has the same programs" + orReusable
	}
	return ""
}

func (c *comparison) surveyPrograms(ctx context.Context, spec *fsm.Spec) *nodePrograms {
	key := programs.Key(spec)
	if known := c.programs[key]; known != nil {
		return known
	}
	nodes := slices.DeleteFunc(c.Host.State.Nodes(), func(n fsm.NodeView) bool { return !n.Up() })
	digests := make([]uint64, len(nodes))
	var calls errgroup.Group
	calls.SetLimit(parallelSurveys)
	for i, n := range nodes {
		calls.Go(func() error {
			digests[i] = programs.Feature.Of(c.Host).Digest(ctx, n.ID, spec)
			return nil
		})
	}
	_ = calls.Wait() // no call fails
	found := &nodePrograms{byNode: map[fsm.NodeID]uint64{}, onAny: map[uint64]bool{}}
	for i, digest := range digests {
		if digest != 0 {
			found.byNode[nodes[i].ID], found.onAny[digest] = digest, true
		}
	}
	c.programs[key] = found
	return found
}
