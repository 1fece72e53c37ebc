package api

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/jpillora/backoff"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/blobs"
	"holdfast/node/internal/images"
	"holdfast/node/internal/jobs"
	"holdfast/node/internal/pipeline"
	"holdfast/node/policy"
)

const (
	jobTasksPerPage = 2000
	// A page with logs also ends at this size or after this time.
	jobLogsPageBytes = 4 << 20
	jobLogsPageTime  = 5 * time.Second
	maxInlineLog     = 256 << 10
	// maxJobPoll bounds how late a waiting request sees a job's end.
	maxJobPoll = 100 * time.Millisecond
)

var (
	forJobOwner = policy.Rule{Least: fsm.RoleOperator, Own: fsm.RoleSubmitter}

	jobReadProblems  = []string{client.CodeNotFound, client.CodeUnavailable, client.CodeStaleTooOld}
	jobStartProblems = []string{client.CodeNotFound, client.CodeQueueFull, client.CodeUnavailable, client.CodeConflict, client.CodeGrantDenied}
)

func init() {
	addRoutes(func(s *server) {
		read := func(id, path, summary string) operation {
			return operation{id: id, access: forViewer, namespaced: true, method: http.MethodGet, path: path, tag: "jobs", summary: summary, problems: jobReadProblems}
		}
		register(s, read("list-jobs", "/v1/jobs", "List jobs, newest first").
			describe("Filter by state, schedule or part of the name."), s.listJobs)
		register(s, read("get-job", "/v1/jobs/{id}", "Get a job").
			describe("Returns the job with the task counts of each step."), s.getJob)
		register(s, read("list-job-tasks", "/v1/jobs/{id}/tasks", "List a job's tasks by step and index").
			describe("Returns the tasks with their short outputs. step selects a step, logs adds up to 256 KiB of each log, and outputs adds their archives."), s.listJobTasks)
		wait := read("wait-job", "/v1/jobs/{id}/wait", "Wait until a job finishes or the timeout expires").
			describe("Returns the job as it is once timeout has passed.")
		wait.long = true
		register(s, wait, s.waitJob)
		register(s, operation{
			id: "submit-job", access: forSubmitter, namespaced: true, method: http.MethodPost, path: "/v1/jobs", tag: "jobs", status: http.StatusCreated,
			summary: "Submit a job", description: "Also requires submit-task.", mutation: true, body: client.JobSpec{}, maxBody: s.limits.MaxBatchBody, problems: jobStartProblems,
		}, s.submitJob)
		register(s, operation{
			id: "cancel-job", access: forJobOwner, namespaced: true, method: http.MethodPost, path: "/v1/jobs/{id}/cancel", tag: "jobs",
			summary: "Cancel a job and its tasks", mutation: true, problems: accessProblems,
			description: "Submitters cancel their own jobs, and operators any.",
		}, s.cancelJob)
		register(s, operation{
			id: "retry-job", access: forJobOwner, namespaced: true, method: http.MethodPost, path: "/v1/jobs/{id}/retry", tag: "jobs",
			summary: "Run again what did not succeed in a job", mutation: true, problems: jobStartProblems,
			description: "Tasks that succeeded run again only if they were computed from one that does.",
		}, s.retryJob)
		register(s, operation{
			id: "delete-job", access: forJobOwner, namespaced: true, method: http.MethodDelete, path: "/v1/jobs/{id}", tag: "jobs", status: http.StatusNoContent,
			summary: "Delete a finished job with its logs and outputs", mutation: true, problems: accessProblems,
			description: "Submitters delete their own jobs, and operators any.",
		}, s.deleteJob)
	})
}

type jobInput struct {
	ReadParams
	ID string `path:"id" example:"j12" maxLength:"24"`
}

type changeJobInput struct {
	Keyed
	ID string `path:"id" example:"j12" maxLength:"24"`
}

func (s *server) submitJob(ctx context.Context, c *call, in *bodyInput) (*reply[client.Job], error) {
	var spec client.JobSpec
	if p := decode(in.RawBody, &spec); p != nil {
		return nil, p
	}
	plan, err := s.jobPlan(ctx, c, &spec, "body.")
	if err != nil {
		return nil, err
	}
	cmd := fsm.SubmitJob{Plan: *plan, RequestHash: sha256.Sum256(in.RawBody)}
	result, index, err := s.propose(ctx, c, fsm.CmdSubmitJob, in.Key, cmd)
	if err != nil {
		return nil, err
	}
	c.target = fsm.JobID(result.First).String()
	out, err := s.changedJob(ctx, c, index)
	if j, ok := fsm.Jobs.Get(s.host.State, fsm.JobID(result.First).Key()); ok && j.RequestHash != cmd.RequestHash {
		return nil, newProblem(client.CodeConflict, "this Idempotency-Key was used for another job, %s: use a new key", j.ID)
	}
	if err == nil {
		out.Body.Warnings = s.inputCollisions(ctx, plan)
	}
	return out, err
}

// changedJob responds with the job c.target once this node has applied a change.
func (s *server) changedJob(ctx context.Context, c *call, index uint64) (*reply[client.Job], error) {
	out, err := s.getJob(ctx, c, &jobInput{ReadParams{Consistency: "stale", MinIndex: index}, c.target})
	if err != nil {
		return nil, asProblem(err).withEffect(effectOK)
	}
	out.Age = ""
	return out, nil
}

func (s *server) findJob(ctx context.Context, c *call, text string, read ReadParams) (fsm.Job, Freshness, error) {
	id, err := fsm.ParseJobID(text)
	if err != nil {
		return fsm.Job{}, Freshness{}, invalidAt("path.id", "%s", err)
	}
	fresh, err := s.barrier(ctx, read)
	j, ok := fsm.Jobs.Get(s.host.State, id.Key())
	if err == nil && (!ok || !s.sees(c, j.Plan.Namespace)) {
		err = newProblem(client.CodeNotFound, "job %s is unknown or no longer retained", id)
	}
	return j, fresh, err
}

// ownJob finds a job that the caller may change.
func (s *server) ownJob(ctx context.Context, c *call, id string) (fsm.Job, error) {
	j, _, err := s.findJob(ctx, c, id, ReadParams{})
	if err != nil {
		return j, err
	}
	c.target = id
	return j, s.pipe.Check(c.Caller, c.op.id, pipeline.Resource{Kind: "job", Name: id, Owner: j.Owner, Namespace: j.Plan.Namespace})
}

func (s *server) changeJob(ctx context.Context, c *call, t fsm.CommandType, key string, id fsm.JobID) (*reply[client.Job], error) {
	index, _, err := s.proposeChange(ctx, c, t, key, fsm.JobRef{ID: id})
	if err != nil {
		return nil, err
	}
	return s.changedJob(ctx, c, index)
}

func (s *server) cancelJob(ctx context.Context, c *call, in *changeJobInput) (*reply[client.Job], error) {
	j, err := s.ownJob(ctx, c, in.ID)
	if err != nil {
		return nil, err
	}
	return s.changeJob(ctx, c, fsm.CmdCancelJob, in.Key, j.ID)
}

func (s *server) deleteJob(ctx context.Context, c *call, in *changeJobInput) (*emptyOutput, error) {
	j, err := s.ownJob(ctx, c, in.ID)
	if err != nil {
		return nil, err
	}
	index, _, err := s.proposeChange(ctx, c, fsm.CmdDeleteJob, in.Key, fsm.JobRef{ID: j.ID})
	if err != nil {
		return nil, err
	}
	if err := blobs.Feature.Of(s.host).ReleaseJob(ctx, &j); err != nil {
		return nil, newProblem(client.CodeUnavailable, "job %s is deleted, but its files stay until they expire or are pruned: %v", j.ID, err).withEffect(effectOK)
	}
	return &emptyOutput{Freshness{Index: index}}, nil
}

func (s *server) getJob(ctx context.Context, c *call, in *jobInput) (*reply[client.Job], error) {
	j, fresh, err := s.findJob(ctx, c, in.ID, in.ReadParams)
	if err != nil {
		return nil, err
	}
	out := s.jobView(j, s.host.State.RunningBySteps())
	out.Warnings = s.jobWarnings(&j)
	for i, step := range out.Steps {
		if m := indexInReason.FindStringSubmatch(step.Reason); m != nil {
			index, _ := strconv.Atoi(m[1])
			if line := s.lineOf(ctx, c, &j, i, index-1); line != "" {
				out.Steps[i].Reason = strings.Replace(step.Reason, m[0], fmt.Sprintf("(index %d: %.200q)", index, line), 1)
			}
		}
		if j.Steps[i].Active > 0 && step.Tasks.Running == 0 {
			out.Steps[i].Reason = s.whyQueued(&j.Plan.Steps[i].Template().Shape)
		}
	}
	for i, step := range out.Steps {
		if step.Tasks.Running > 0 && j.Plan.Steps[i].Template().Image != nil {
			out.Steps[i].Reason = s.pullOfStep(ctx, c, &j, i)
			break // each costs a call to another node
		}
	}
	return &reply[client.Job]{fresh, out}, nil
}

// pullOfStep describes the pull that a step's first unfinished task waits for, or is "".
func (s *server) pullOfStep(ctx context.Context, c *call, j *fsm.Job, step int) string {
	if s.pipe.Check(c.Caller, "get-task", pipeline.Resource{Kind: "task", Owner: j.Owner, Namespace: j.Plan.Namespace}) != nil {
		return ""
	}
	for _, t := range fsm.JobTasks(s.host.State, fsm.StepRef{Job: j.ID, Step: step}, 0) {
		if t.End != 0 {
			continue
		}
		if v, _ := s.taskIn(ctx, j.Plan.Namespace, t.ID); v != nil && v.State == fsm.Running {
			return images.Feature.Of(s.host).Progress(ctx, v)
		}
		break
	}
	return ""
}

var indexInReason = regexp.MustCompile(`\(index (\d+)\)`)

// lineOf returns an element's line, if the caller may see the job's tasks.
func (s *server) lineOf(ctx context.Context, c *call, j *fsm.Job, step, position int) string {
	if s.pipe.Check(c.Caller, "get-task", pipeline.Resource{Kind: "task", Owner: j.Owner, Namespace: j.Plan.Namespace}) != nil {
		return ""
	}
	return jobs.Line(ctx, s.host, j.Plan.Namespace, &j.Plan.Steps[step], position)
}

// showLine adds to a job's task its line.
func (s *server) showLine(ctx context.Context, c *call, v *fsm.TaskView, t *client.Task) {
	if j, ok := fsm.Jobs.Get(s.host.State, v.Shape.Step.Job.Key()); ok && t.ArrayIndex != nil && v.Shape.Step.Step < len(j.Steps) {
		t.ArrayLine = s.lineOf(ctx, c, &j, v.Shape.Step.Step, int(*t.ArrayIndex)-1)
	}
}

type waitJobInput struct {
	ReadParams
	ID      string `path:"id" example:"j12" maxLength:"24"`
	Timeout string `query:"timeout" maxLength:"32" example:"30s" doc:"Longest wait, at most 5m; default 30s"`
}

func (s *server) waitJob(ctx context.Context, c *call, in *waitJobInput) (*reply[client.Job], error) {
	timeout := client.Duration(defaultWait)
	if in.Timeout != "" && (timeout.UnmarshalText([]byte(in.Timeout)) != nil || time.Duration(timeout) > maxWait) {
		return nil, invalidAt("query.timeout", "want a duration of at most %s", maxWait)
	}
	j, _, err := s.findJob(ctx, c, in.ID, in.ReadParams)
	if err != nil {
		return nil, err
	}
	waiting, stop := context.WithTimeout(ctx, time.Duration(timeout))
	defer stop()
	pause := backoff.Backoff{Min: time.Millisecond, Max: maxJobPoll}
	for kept := true; kept && !j.State.Terminal() && waiting.Err() == nil; {
		select {
		case <-time.After(pause.Duration()):
		case <-waiting.Done():
		}
		j, kept = fsm.Jobs.Get(s.host.State, j.ID.Key())
	}
	if _, err := s.pipe.Recheck(ctx, c.Caller, c.op.id, c.route()); err != nil {
		return nil, err
	}
	return s.getJob(ctx, c, &jobInput{in.ReadParams, in.ID})
}

type listJobsInput struct {
	ReadParams
	State    string `query:"state" enum:"waiting,running,succeeded,failed,cancelled" doc:"Only jobs in this state"`
	Schedule string `query:"schedule" maxLength:"63" doc:"Only the jobs of this schedule"`
	Search   string `query:"search" maxLength:"128" doc:"Only jobs whose name contains this, ignoring case"`
	Limit    int    `query:"limit" minimum:"1" maximum:"1000" default:"50" doc:"Jobs per page"`
	Cursor   string `query:"cursor" maxLength:"16" doc:"Cursor from the previous page"`
}

func (s *server) listJobs(ctx context.Context, c *call, in *listJobsInput) (*reply[client.JobList], error) {
	fresh, err := s.barrier(ctx, in.ReadParams)
	if err != nil {
		return nil, err
	}
	list, running, last := client.JobList{Jobs: []client.Job{}}, s.host.State.RunningBySteps(), ""
	for j := range fsm.Jobs.Scan(s.host.State, "", in.Cursor) {
		if j.Plan.Namespace != c.Namespace || in.State != "" && in.State != jobStateName(j.State) || in.Schedule != "" && in.Schedule != j.Schedule ||
			!fsm.NameContains(j.Plan.Name, in.Search) {
			continue
		}
		if len(list.Jobs) == in.Limit {
			list.Cursor = last
			break
		}
		list.Jobs, last = append(list.Jobs, s.jobView(j, running)), j.ID.Key()
	}
	return &reply[client.JobList]{fresh, list}, nil
}

type jobTasksInput struct {
	ReadParams
	Step    string `query:"step" doc:"Only the tasks of this step"`
	Logs    bool   `query:"logs" doc:"Include every stdout that is at most 256 KiB of text; requires get-output"`
	Stderr  bool   `query:"stderr" doc:"With logs, include standard error instead"`
	Outputs bool   `query:"outputs" doc:"Include the archives of declared outputs; requires list-outputs, and is a file operation"`
	Ticket  string `query:"ticket" doc:"With outputs: from the previous page, or from the upload of one of the job's inputs"`
	ID      string `path:"id" example:"j12" maxLength:"24"`
	Cursor  string `query:"cursor" pattern:"^[0-9]{1,9}$" doc:"Cursor from the previous page"`
}

func (s *server) listJobTasks(ctx context.Context, c *call, in *jobTasksInput) (*reply[client.JobTaskList], error) {
	j, fresh, err := s.findJob(ctx, c, in.ID, in.ReadParams)
	if err != nil {
		return nil, err
	}
	seesOutput := s.pipe.Check(c.Caller, "get-task", pipeline.Resource{Kind: "task", Owner: j.Owner, Namespace: j.Plan.Namespace}) == nil
	out := &reply[client.JobTaskList]{fresh, client.JobTaskList{Tasks: []client.JobTask{}}}
	if in.Outputs {
		if out.Body.Ticket, err = s.jobTicket(ctx, c, &j, in.Ticket); err != nil {
			return nil, err
		}
	}
	from, _ := strconv.Atoi(in.Cursor) // a position counted over all steps
	withLogs := in.Logs && s.pipe.Check(c.Caller, "get-output", pipeline.Resource{Kind: "task", Owner: j.Owner, Namespace: j.Plan.Namespace}) == nil
	request := ctx
	ctx, cancel := context.WithTimeout(ctx, jobLogsPageTime)
	defer cancel()
	before, logBytes := 0, int64(0)
	for i, step := range j.Plan.Steps {
		if in.Step != "" && step.Name != in.Step {
			continue
		}
		for position, t := range fsm.JobTasks(s.host.State, fsm.StepRef{Job: j.ID, Step: i}, max(0, from-before)) {
			if len(out.Body.Tasks) == jobTasksPerPage || logBytes > jobLogsPageBytes || len(out.Body.Tasks) > 0 && ctx.Err() != nil {
				out.Body.Cursor = strconv.Itoa(before + position)
				return out, nil
			}
			task := client.JobTask{ID: t.ID.String(), Step: step.Name, State: cmp.Or(t.End, fsm.Running).String()}
			if len(step.Array) > 0 {
				task.Index = new(step.Index(position))
			}
			if seesOutput && step.Lines != "" {
				task.Line = jobs.Line(request, s.host, j.Plan.Namespace, &step, position)
				logBytes += int64(len(task.Line))
			}
			v, err := s.taskIn(request, j.Plan.Namespace, t.ID)
			if err != nil && in.Logs {
				return nil, err
			}
			if v != nil {
				if task.State = v.State.String(); seesOutput {
					task.Stdout, task.Truncated = wholeStdout(v), v.Result != nil && v.Result.Truncated
					showAttempt(&task, v, s.host.Now())
					if r := resultOf(v); r != nil {
						task.Reason, task.Message = r.Reason, r.Message
						if r.ExitCode != nil {
							task.ExitCode = *r.ExitCode
						}
					}
				}
				switch r := v.Result; {
				case !withLogs || !v.State.Terminal() || r == nil:
				case in.Stderr && r.StderrBytes <= maxInlineLog:
					task.Stderr = s.storedLog(ctx, t.ID, true)
					logBytes += r.StderrBytes
				case !in.Stderr && task.Stdout == nil && r.StdoutBytes <= maxInlineLog:
					task.Stdout = s.storedLog(ctx, t.ID, false)
					logBytes += r.StdoutBytes
				}
			}
			if in.Outputs {
				if task.Outputs, err = s.storedOutputs(request, c, j.Plan.Namespace, t.ID); err != nil {
					return nil, err
				}
			}
			out.Body.Tasks = append(out.Body.Tasks, task)
		}
		before += step.Size()
	}
	return out, nil
}

// storedLog returns a stream of a finished task if it is short text.
// Otherwise the client asks get-output, which also explains any failure.
func (s *server) storedLog(ctx context.Context, id fsm.TaskID, stderr bool) *string {
	r, _, err := s.cfg.Backend.Output(ctx, OutputRequest{Task: id, Stderr: stderr})
	if err != nil {
		return nil
	}
	defer r.Close()
	b, err := io.ReadAll(io.LimitReader(r, maxInlineLog+1))
	if err != nil || len(b) > maxInlineLog || !utf8.Valid(b) {
		return nil
	}
	return new(string(b))
}

// wholeStdout returns a finished task's standard output if the state has all of it.
func wholeStdout(v *fsm.TaskView) *string {
	switch r := v.Result; {
	case r == nil || r.Reason != v.EndReason:
	case r.StdoutBytes == 0:
		return new("")
	case r.LogsInTail() && utf8.Valid(r.Tail):
		return new(string(r.Tail))
	}
	return nil
}

func jobStateName(state fsm.TaskState) string {
	if state == fsm.Queued {
		return "waiting"
	}
	return state.String()
}

func (s *server) unmetNeeds(j *fsm.Job, step int) (list []client.UnmetNeed) {
	for _, unmet := range s.host.State.UnmetNeeds(j, step) {
		var need client.UnmetNeed
		need.Kind, need.Name = j.Plan.NeedName(unmet.Need)
		if unmet.State != 0 {
			need.State = unmet.State.String()
		}
		list = append(list, need)
	}
	return list
}

func (s *server) jobView(j fsm.Job, running map[fsm.StepRef]int) client.Job {
	out := client.Job{
		ID: j.ID.String(), Name: j.Plan.Name, Namespace: j.Plan.Namespace, Owner: j.Owner, State: jobStateName(j.State),
		Schedule: j.Schedule, ScheduledAt: optionalTime(j.ScheduledAt), SubmittedAt: timeOf(j.SubmittedAt), FinishedAt: optionalTime(j.FinishedAt),
	}
	names := func(needs []fsm.Need) (list []string) {
		for _, n := range needs {
			_, name := j.Plan.NeedName(n)
			list = append(list, name)
		}
		return list
	}
	for i, p := range j.Steps {
		plan, ref := &j.Plan.Steps[i], fsm.StepRef{Job: j.ID, Step: i}
		step := client.JobStep{Name: plan.Name, State: jobStateName(p.State), Reason: p.Reason, Needs: names(plan.Needs), Array: len(plan.Array) > 0}
		spec := plan.Template()
		step.HasOutputs = len(spec.Outputs) > 0
		step.UnmetNeeds = s.unmetNeeds(&j, i)
		step.Priority = int(spec.Shape.Priority)
		step.Timeout = client.Duration(spec.Shape.RunTimeout)
		step.MaxParallel = plan.MaxParallel
		switch {
		case p.State == fsm.Queued && len(p.Waits) > 0:
			step.Reason = "it needs " + strings.Join(names(p.Waits), ", ")
		case p.State == fsm.Queued && slices.ContainsFunc(plan.Needs, func(n fsm.Need) bool { return n.Each }):
			step.Reason = "each task needs the one of its index in " + strings.Join(step.Needs, ", ")
		case p.State == fsm.Queued:
			step.Reason = "it waits for space in the queue"
		case !step.Array && p.Next > 0:
			step.Task = fsm.FindJobTask(s.host.State, ref, 0).ID.String()
		}
		for _, n := range []*client.JobCounts{&step.Tasks, &out.Tasks} {
			n.Total += plan.Size()
			n.Running += min(running[ref], p.Active)
			n.Succeeded += p.Succeeded
			n.Failed += p.Failed
			n.Cancelled += p.Cancelled
			n.Pending = n.Total - n.Running - n.Finished()
		}
		out.Steps = append(out.Steps, step)
	}
	return out
}

// showJob adds to a task the job that created it, if any.
func showJob(spec *fsm.Spec, t *client.Task) {
	if e := spec.Element; e != nil {
		if t.Job = spec.Shape.Step.Job.String(); e.ArraySize > 0 {
			t.ArrayIndex = &e.Index
		}
	}
}
