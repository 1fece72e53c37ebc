package jobapi

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"holdfast/fsm"
	"holdfast/node/api/internal/core"
	"holdfast/node/internal/display"
	"holdfast/node/internal/pipeline"
)

// maxDependents bounds the other jobs that one retry runs again or names.
const maxDependents = 100

// rerunDependents runs the stale tasks of the jobs that depend on one that runs again,
// and says what became of each. A job that did not succeed waits for its own retry.
func (s *Routes) rerunDependents(ctx context.Context, c *core.Call, source *fsm.Job) (notes []string) {
	changed := map[fsm.JobID]bool{source.ID: true}
	for _, id := range s.laterJobs(source) {
		j, _ := fsm.Jobs.Get(s.Host.State, id.Key())
		if j.State == fsm.Failed || j.State == fsm.Cancelled || !needsJob(&j, func(id fsm.JobID) bool { return changed[id] }) {
			continue
		}
		rerun := fsm.PlanRerun(s.Host.State.View(), &j, &fsm.RerunJob{ID: id})
		if rerun.Empty() {
			continue
		}
		if len(notes) == maxDependents {
			return append(notes, fmt.Sprintf("job %s and maybe later ones are stale too: retry them", id))
		}
		if err := s.rerunStale(ctx, c, source, &j, rerun); err != nil {
			notes = append(notes, fmt.Sprintf("job %s was computed from it, and is stale until it is retried: %s", id, err))
			continue
		}
		changed[id] = true
		notes = append(notes, fmt.Sprintf("job %s was computed from it, and runs again too", id))
	}
	return notes
}

// laterJobs returns the jobs that could depend on one, oldest first.
func (s *Routes) laterJobs(source *fsm.Job) (ids []fsm.JobID) {
	for j := range fsm.Jobs.Scan(s.Host.State, "", "") {
		if j.ID <= source.ID {
			break
		}
		if j.Plan.Namespace == source.Plan.Namespace {
			ids = append(ids, j.ID)
		}
	}
	slices.Reverse(ids)
	return ids
}

func needsJob(j *fsm.Job, matches func(fsm.JobID) bool) bool {
	return slices.ContainsFunc(j.Plan.Steps, func(step fsm.StepPlan) bool {
		return slices.ContainsFunc(step.Needs, func(n fsm.Need) bool { return matches(n.Job) })
	})
}

func (s *Routes) rerunStale(ctx context.Context, c *core.Call, source, j *fsm.Job, rerun *fsm.Rerun) error {
	switch {
	case j.Owner != source.Owner:
		return errors.New("it has another owner")
	case j.Schedule != "":
		return errors.New("a schedule submitted it")
	}
	resource := pipeline.Resource{Kind: "job", Name: j.ID.String(), Owner: j.Owner, Namespace: j.Plan.Namespace}
	if err := s.Pipe.Check(c.Caller, c.Op.ID, resource); err != nil {
		return err
	}
	if p := s.readmitRerun(c, j, rerun, nil); p != nil {
		return p
	}
	if err := s.Host.State.RequireLevel(fsm.RerunLevel, "running stale tasks again").Err(); err != nil {
		return err
	}
	_, err := s.Host.Propose(ctx, c.Principal, fsm.CmdRerunJob, fsm.RerunJob{ID: j.ID})
	return err
}

// jobWarnings names the nodes on which a job's failures gather, and its stale results.
func (s *Routes) jobWarnings(j *fsm.Job) (warnings []string) {
	for i, step := range j.Steps {
		for _, f := range step.Failing {
			if f.Suspect() {
				warnings = append(warnings, fmt.Sprintf("the last %d attempts of step %s on node %s failed, while %d succeeded on other nodes: check that node, or drain it",
					f.Failures, j.Plan.Steps[i].Name, display.NodeName(s.Host.State, f.Node), f.Elsewhere))
			}
		}
	}
	if j.State != fsm.Succeeded || !needsJob(j, func(id fsm.JobID) bool { return id != 0 }) {
		return warnings
	}
	rerun := fsm.PlanRerun(s.Host.State.View(), j, &fsm.RerunJob{ID: j.ID})
	for i, step := range j.Plan.Steps {
		if rerun.Reopens(i) {
			return append(warnings, fmt.Sprintf("step %s is stale, because what it needs was retried after it ran: holdfast job retry %s", step.Name, j.ID))
		}
	}
	return warnings
}
