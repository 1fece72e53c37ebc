package manager

import (
	"context"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/lazyregexp"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
)

// jobKey matches what fsm.JobID.Key returns.
var jobKey = lazyregexp.New(`^f[0-9a-f]{15}$`)

// listPageBytes ends a page of jobs early. It holds the longest page of jobs with 20 steps each.
const listPageBytes = 16 << 20

// Query selects a page of a namespace's jobs. An empty State, Schedule or Search matches all.
type Query struct {
	Namespace string
	State     string // as StateName gives it
	Schedule  string
	Search    string // a part of the name
	Limit     int
	Cursor    string
}

func (q *Query) matches(j *fsm.Job) bool {
	inState := q.State == "" || q.State == StateName(j.State)
	ofSchedule := q.Schedule == "" || q.Schedule == j.Schedule
	return j.Plan.Namespace == q.Namespace && inState && ofSchedule && fsm.NameContains(j.Plan.Name, q.Search)
}

// List returns a page of jobs, newest first.
func (m *Manager) List(ctx context.Context, c *pipeline.Caller, q Query) (client.JobList, error) {
	list := client.JobList{Jobs: []client.Job{}}
	if q.Cursor != "" && !jobKey.MatchString(q.Cursor) {
		return list, problem.InvalidAt("query.cursor", "is not the cursor of a page of jobs: pass it unchanged, or leave it out for the first page")
	}
	running := m.Host.State.RunningBySteps()
	last, bytes := "", 0
	for j := range fsm.Jobs.Scan(m.Host.State, "", q.Cursor) {
		if !q.matches(&j) {
			continue
		}
		if len(list.Jobs) == q.Limit || bytes > listPageBytes {
			list.Cursor = last
			break
		}
		if err := reserve(ctx, int64(ShownCopies*ShownBytes(&j))); err != nil {
			return list, err
		}
		job := m.Summary(j, running)
		job.WaitingFor = whyJobWaits(&job, func(step int) *client.WaitReason { return m.whyStepWaitsInList(c, &j, step) })
		list.Jobs = append(list.Jobs, job)
		last = j.ID.Key()
		bytes += ShownBytes(&j)
	}
	return list, nil
}
