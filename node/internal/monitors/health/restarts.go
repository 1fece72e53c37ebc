package health

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/lib/outcome"
)

// restartNewsLife is how long the status names a job that was restarted.
const restartNewsLife = 10 * time.Minute

// restartingJobs only words the problem, as losingAttempts does.
var restartingJobs = outcome.Activity{
	Code:    "jobs_restarted",
	Summary: "Jobs that write to shared files{subjects} lost an attempt on {nodes}, and were queued to start again.",
	Next: "Have their owners check for output that was written twice. To let jobs outlast longer outages, " +
		"run 'holdfast namespace quota NAME --default-lost-after DURATION'.",
	AboutSubjects: true,
}

func jobsRestarted(f *facts, viewer Viewer) *client.ClusterProblem {
	return describeFailures(&restartingJobs, f.restarts, viewer)
}

// restartsOf returns the jobs with a writable mount that have recently lost an attempt, also if they
// have since succeeded. Ephemeral nodes are left out, because they are expected to vanish.
func restartsOf(state *fsm.State, now time.Time) (restarts []failure) {
	for id, past := range fsm.ResumedAttempts(state.View()) {
		at := time.Unix(0, past.EndedAt)
		if past.Result.Reason != fsm.EndLost || now.Sub(at).Abs() >= restartNewsLife {
			continue
		}
		task, kept := state.Task(id)
		on, _ := state.Node(past.Node)
		if !kept || task.Shape.Step.Job == 0 || on.Ephemeral || state.Gone(past.Node) || !writesMount(task) {
			continue
		}
		job := fmt.Sprintf("%s/%s", fsm.NamespaceName(task.Shape.Namespace), task.Shape.Step.Job)
		restarts = append(restarts, failure{outcome.Failure{Subject: job, Since: at}, cmp.Or(on.Name, string(past.Node))})
	}
	return restarts
}

func writesMount(task *fsm.TaskView) bool {
	var spec fsm.Spec
	err := fsm.Unmarshal(task.SpecBytes, &spec)
	return err == nil && slices.ContainsFunc(spec.Mounts, func(m fsm.Mount) bool { return m.Writable })
}
