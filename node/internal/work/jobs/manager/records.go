package manager

import (
	"cmp"
	"context"
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/lib/display"
	"holdfast/node/internal/work/jobs"
	"holdfast/node/internal/work/taskspec"
	"holdfast/node/internal/work/waiting"
)

const (
	// recordPageBytes ends a page of records. The estimates below count toward it.
	recordPageBytes = 4 << 20
	taskRecordBytes = 320
	indexBytes      = 16
	// relayedPageBytes is for a job's socket, whose responses must fit in one frame between nodes.
	relayedPageBytes = 512 << 10

	// formerRequeueCode is in the record of a Slurm job that can be requeued. Every
	// scontrol takes that from the retry exit codes, and requeues no job without one.
	formerRequeueCode = 213
)

// RecordQuery selects a page of records, as a client.JobRecordFilter does.
type RecordQuery struct {
	IDs        []fsm.JobID
	Label      string
	Mine       bool
	Since      time.Time
	Unfinished bool
	SrunSteps  bool
	Cursor     string // JOB.POSITION of the first element
}

// recordPage is a page of records while it is being filled.
type recordPage struct {
	*Manager
	caller   *pipeline.Caller
	query    RecordQuery
	running  map[fsm.StepRef]int
	stopping map[fsm.JobID]bool
	deadline time.Time // reading the archive can be slow
	bytes    int
}

// Records returns a page of the namespace's jobs of one step whose tasks a caller may see.
func (m *Manager) Records(ctx context.Context, c *pipeline.Caller, q RecordQuery) (client.JobRecordList, error) {
	list := client.JobRecordList{Records: []client.JobRecord{}}
	first, from, err := parseRecordCursor(q.Cursor)
	if err != nil {
		return list, problem.InvalidAt("query.cursor", "is not the cursor of a page of records: pass it unchanged, or leave it out for the first page")
	}
	page := &recordPage{Manager: m, caller: c, query: q, running: m.Host.State.RunningBySteps(), stopping: map[fsm.JobID]bool{}}
	for _, a := range m.Host.State.StoppingAttempts() {
		page.stopping[a.Job] = true
	}
	page.deadline = time.Now().Add(pageTime)
	for j := range page.candidates(first) {
		if !page.selects(&j) {
			continue
		}
		spec := j.Plan.Steps[0].Template()
		hasLabel := slices.ContainsFunc(spec.Shape.Labels, func(l fsm.Label) bool { return l.Key == q.Label })
		if q.Label != "" && !hasLabel {
			continue
		}
		if !jobs.SeesTasks(m.Host, c, &j) {
			if err := m.checkSeesOwnTasks(c); err != nil {
				return list, err
			}
			continue
		}
		if j.ID != first {
			from = 0
		}
		if page.full() {
			list.Cursor = fmt.Sprintf("%s.%d", j.ID, from)
			break
		}
		before := page.bytes
		page.bytes += ShownBytes(&j) + len(j.Plan.Steps[0].Spec)
		record := client.JobRecord{Job: m.Summary(j, page.running), Mine: j.Owner == c.Principal, Spec: *taskspec.ShowTo(c, j.Owner, spec)}
		if record.Steps[0].Tasks.Running < j.Steps[0].Active {
			record.QueuedFor = cmp.Or(waiting.ForQuota(m.Host.State, &spec.Shape), waiting.ForWindow(m.Host.State, &spec.Shape))
		}
		if spec.Slurm != nil && !spec.RunsOnce() {
			record.Spec.RetryExitCodes = []int{formerRequeueCode}
		}
		if spec.Shape.IsSlurm() && record.Steps[0].Array {
			if record.LastIndex, err = page.lastIndex(ctx, &j); err != nil {
				return list, err
			}
		}
		next, err := page.addElements(ctx, &j, from, &record)
		if err != nil {
			return list, err
		}
		if err := reserve(ctx, int64(ShownCopies*(page.bytes-before))); err != nil {
			return list, err
		}
		list.Records = append(list.Records, record)
		if next < j.Plan.Steps[0].Size() {
			list.Cursor = fmt.Sprintf("%s.%d", j.ID, next)
			break
		}
	}
	return list, nil
}

// checkSeesOwnTasks refuses a caller to whom every job is hidden, since they would take the empty list for jobs that have ended.
func (m *Manager) checkSeesOwnTasks(c *pipeline.Caller) error {
	err := m.Host.Pipeline.Check(c, "get-task", pipeline.Resource{Kind: "task", Owner: c.Principal, Namespace: c.Namespace})
	if err != nil {
		return pipeline.Errorf(client.CodeForbidden, "listing these jobs needs get-task, which the scope tasks:read includes: %v", err)
	}
	return nil
}

func parseRecordCursor(cursor string) (first fsm.JobID, from int, err error) {
	if cursor == "" {
		return 0, 0, nil
	}
	job, position, _ := strings.Cut(cursor, ".")
	first, err = fsm.ParseJobID(job)
	if err != nil {
		return 0, 0, err
	}
	n, err := strconv.ParseUint(position, 10, 30)
	return first, int(n), err
}

// candidates yields jobs, newest first. It starts at first, unless that is 0.
func (p *recordPage) candidates(first fsm.JobID) iter.Seq[fsm.Job] {
	if len(p.query.IDs) == 0 {
		after := ""
		if first != 0 {
			after = (first + 1).Key()
		}
		return fsm.Jobs.Scan(p.Host.State, "", after)
	}
	ids := slices.Compact(slices.Sorted(slices.Values(p.query.IDs)))
	return func(yield func(fsm.Job) bool) {
		for _, id := range slices.Backward(ids) {
			j, found := fsm.Jobs.Get(p.Host.State, id.Key())
			if found && (first == 0 || id <= first) && !yield(j) {
				return
			}
		}
	}
}

func (p *recordPage) selects(j *fsm.Job) bool {
	switch {
	case j.Plan.Namespace != p.caller.Namespace || len(j.Steps) != 1:
		return false
	case p.query.Mine && j.Owner != p.caller.Principal:
		return false
	case !j.State.Terminal() || p.stopping[j.ID]:
		return true
	}
	return !p.query.Unfinished && !display.Time(j.FinishedAt).Before(p.query.Since)
}

// full is false for an empty page, so that every request makes progress.
func (p *recordPage) full() bool {
	limit := recordPageBytes
	if p.caller.Task != nil {
		limit = relayedPageBytes
	}
	return p.bytes > limit || p.bytes > 0 && time.Now().After(p.deadline)
}

// addElements adds a job's elements from a position on, and returns the first that did not fit.
func (p *recordPage) addElements(ctx context.Context, j *fsm.Job, from int, record *client.JobRecord) (int, error) {
	plan, progress := &j.Plan.Steps[0], &j.Steps[0]
	var pending, cancelled indexRuns
	position := from
	for ; position < plan.Size(); position++ {
		if position > from && p.full() {
			break
		}
		p.bytes += indexBytes
		t, index := fsm.FindJobTask(p.Host.State, fsm.StepRef{Job: j.ID}, position), plan.Index(position)
		ended := t.End != 0 || t.ID == 0 && (position < progress.Next || progress.State.Terminal())
		stopping := p.stopping[j.ID] && t.End == fsm.Cancelled && p.Host.State.Stopping(t.ID)
		if p.query.Unfinished && ended && !stopping {
			continue
		}
		task, started, err := p.taskRecord(ctx, j, t)
		switch {
		case err != nil:
			return 0, err
		case started:
			task.Index, task.Stopping = index, stopping
			task.Sruns = p.srunRecord(j, position, t, &task)
			record.Started = append(record.Started, task)
			p.bytes += taskRecordBytes + len(task.Message)
		case ended:
			cancelled.add(index)
		default:
			pending.add(index)
		}
	}
	record.Pending, record.Cancelled = pending.String(), cancelled.String()
	return position, nil
}

func (p *recordPage) taskRecord(ctx context.Context, j *fsm.Job, t fsm.JobTask) (task client.TaskRecord, started bool, err error) {
	if t.ID == 0 {
		return task, false, nil
	}
	v, err := p.FindTask(ctx, j.Plan.Namespace, t.ID)
	if err != nil {
		return task, false, err
	}
	task.ID, task.Restarts = t.ID.String(), t.Restarts
	if v == nil || v.Owner != j.Owner { // the latter is reused, and may not be the caller's to read
		task.State = t.End.String()
		return task, t.End != 0, nil
	}
	if v.Attempt == 0 && (v.State == fsm.Queued || v.State == fsm.Cancelled) {
		return task, false, nil
	}
	task.State, task.Attempt = v.State.String(), int(v.Attempt)
	task.StartedAt, task.FinishedAt = display.OptionalTime(v.StartedAt), display.OptionalTime(v.FinishedAt)
	if v.Node != "" {
		task.NodeName = display.NodeName(p.Host.State, v.Node)
	}
	for _, member := range v.Members {
		name := display.NodeName(p.Host.State, member.Node)
		task.NodeNames = append(task.NodeNames, name)
		p.bytes += len(name) + len(`"",`)
	}
	if r := taskspec.ResultOf(v); r != nil {
		task.Reason, task.Signal, task.Usage = r.Reason, r.Signal, r.Usage
		task.Message, task.LimitReached = r.Message, v.Result != nil && v.Result.Reached&^fsm.ReachedOnlyStderr != 0
		if r.ExitCode != nil {
			task.ExitCode = *r.ExitCode
		}
	}
	return task, true, nil
}

// indexRuns holds ascending indexes as the first and last of each run.
type indexRuns [][2]int64

func (r *indexRuns) add(index int64) {
	if n := len(*r); n > 0 && (*r)[n-1][1] == index-1 {
		(*r)[n-1][1] = index
		return
	}
	*r = append(*r, [2]int64{index, index})
}

func (r indexRuns) String() string {
	parts := make([]string, len(r))
	for i, run := range r {
		parts[i] = strconv.FormatInt(run[0], 10)
		if run[1] > run[0] {
			parts[i] += "-" + strconv.FormatInt(run[1], 10)
		}
	}
	return strings.Join(parts, ",")
}
