package manager

import (
	"slices"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/work/taskspec"
)

// mayReplaceInputs admits a job's owner and admins. Not even those choose what runs as another person's host
// account, which an input also reaches through the outputs of another step, or of a job that it depends on.
func mayReplaceInputs(view fsm.View, c *pipeline.Caller, j *fsm.Job) *problem.Error {
	if c.Principal == j.Owner {
		return nil
	}
	if taskspec.UsesHostAccount(&j.Plan) {
		return problem.New(client.CodeForbidden, "job %s runs as its owner's host account, so only %s may replace its inputs: retry it without them", j.ID, j.Owner)
	}
	reached := map[fsm.JobID]bool{j.ID: true}
	follows := func(step fsm.StepPlan) bool {
		return slices.ContainsFunc(step.Needs, func(n fsm.Need) bool { return reached[n.Job] })
	}
	for _, later := range slices.Backward(jobsAfter(view, j.ID)) { // a job can need only earlier ones
		if !slices.ContainsFunc(later.Plan.Steps, follows) {
			continue
		}
		reached[later.ID] = true
		if later.Owner != c.Principal && taskspec.UsesHostAccount(&later.Plan) {
			return problem.New(client.CodeForbidden, "job %s depends on job %s and runs as a host account, so only %s may replace those inputs", later.ID, j.ID, j.Owner)
		}
	}
	if !taskspec.MayReadInputs(c, j.Plan.Namespace, j.Owner) { // a new script could print the others
		return problem.New(client.CodeForbidden, "only its owner %s or an admin may replace the inputs of job %s: retry it without them", j.Owner, j.ID)
	}
	return nil
}

// jobsAfter returns the jobs that were submitted later than one, the newest first.
func jobsAfter(view fsm.View, id fsm.JobID) (later []fsm.Job) {
	for j := range fsm.Jobs.Scan(view, "", "") {
		if j.ID <= id {
			break
		}
		later = append(later, j)
	}
	return later
}
