package bucketoutput

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"

	"holdfast/fsm"
)

// This file decides whether a step may replace the objects of another step of its job.

// otherStep is a step of a writer's job.
type otherStep struct {
	// destination returns its output_to, or "".
	destination func() string
	// whyKept says why the writer must leave its objects alone, or returns "".
	whyKept func() string
}

func (s *otherStep) writesTo(url string) bool {
	return s.destination() != "" && strings.HasPrefix(url, s.destination())
}

func otherStepsOf(state fsm.Reader, j *fsm.Job, own int) map[string]*otherStep {
	steps := map[string]*otherStep{}
	for i := range j.Plan.Steps {
		if i == own {
			continue
		}
		steps[shortDigest(j.Plan.Steps[i].Name)] = &otherStep{
			destination: sync.OnceValue(func() string { return destinationOf(&j.Plan.Steps[i]) }),
			whyKept:     sync.OnceValue(func() string { return whyKept(state, j, own, i) }),
		}
	}
	return steps
}

func destinationOf(step *fsm.StepPlan) string {
	if to := step.Template().OutputTo; to != nil {
		return to.URL
	}
	return ""
}

// whyKept lets a step replace the results of one that it follows, once nothing else needs them. If
// the earlier step runs again, it may in turn replace those of the later one, which is about to run.
func whyKept(state fsm.Reader, j *fsm.Job, own, other int) string {
	whose := fmt.Sprintf("is a result of step %q", j.Plan.Steps[other].Name)
	if follows(&j.Plan, other, own) && !j.Steps[other].State.Terminal() {
		return ""
	}
	if !follows(&j.Plan, own, other) {
		return whose
	}
	if reader := unfinishedReader(state, j, own, other); reader != "" {
		return whose + ", which " + reader + " has yet to read"
	}
	return ""
}

// follows reports whether a step needs another, directly or through further ones.
func follows(plan *fsm.JobPlan, later, earlier int) bool {
	seen := make([]bool, len(plan.Steps))
	queue := []int{later}
	for i := 0; i < len(queue); i++ {
		for _, n := range plan.Steps[queue[i]].Needs {
			if n.IsStep() && !seen[n.Step] {
				seen[n.Step] = true
				queue = append(queue, n.Step)
			}
		}
	}
	return seen[earlier]
}

// unfinishedReader names what, apart from a task of the step own, takes a step's outputs as inputs. It returns "" if nothing does.
func unfinishedReader(state fsm.Reader, j *fsm.Job, own, source int) string {
	for reader := range fsm.Jobs.Scan(state, "", "") {
		if reader.State.Terminal() || reader.Plan.Namespace != j.Plan.Namespace {
			continue
		}
		for i := range reader.Plan.Steps {
			step := &reader.Plan.Steps[i]
			reads := slices.ContainsFunc(step.Sources, func(ref fsm.StepRef) bool { return cmp.Or(ref.Job, reader.ID) == j.ID && ref.Step == source })
			switch {
			case !reads || reader.Steps[i].State.Terminal():
			case reader.ID != j.ID:
				return fmt.Sprintf("step %q of job %s", step.Name, reader.ID)
			case i != own:
				return fmt.Sprintf("step %q", step.Name)
			case sharesInputs(j, own, source):
				return "another task of this step"
			}
		}
	}
	return ""
}

// sharesInputs reports whether several unfinished tasks of a step may read the same task of a source.
func sharesInputs(j *fsm.Job, own, source int) bool {
	step, progress := &j.Plan.Steps[own], &j.Steps[own]
	if step.Size()-progress.Succeeded-progress.Failed-progress.Cancelled <= 1 {
		return false
	}
	spreads := slices.ContainsFunc(step.KeyColumns, func(column string) bool { return !slices.Contains(j.Plan.Steps[source].KeyColumns, column) })
	for i, ref := range step.Sources {
		n := step.SourceNeed(i)
		if ref == (fsm.StepRef{Step: source}) && (!n.Each || n.Role != "" || spreads) {
			return true
		}
	}
	return false
}
