package client

import (
	"context"
	"iter"
	"maps"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// JobSpec describes a job: named steps, each a task or an array of tasks.
type JobSpec struct {
	Name  string     `json:"name,omitempty" maxLength:"128" doc:"For display; need not be unique"`
	Steps []StepSpec `json:"steps" minItems:"1" maxItems:"100"`
	Reuse string     `json:"reuse,omitempty" maxLength:"1024" example:"j12" doc:"Earlier jobs, separated by commas, whose successful tasks are kept where they did the same work. The jobs that those reused are searched too. all stands for the submitter's jobs of the same name"`

	Env map[string]string `json:"env,omitempty" doc:"Variables of every step; a step's own env takes precedence"`

	Held bool `json:"held,omitempty" doc:"Start no task until the job is released"`
}

// StepSpec is a task spec with dependencies and, optionally, an array. Its Name
// identifies the step, and is required unless the job has only one.
type StepSpec struct {
	TaskSpec
	Needs       []string `json:"needs,omitempty" maxItems:"100" doc:"Step names, task IDs or job IDs that must succeed first"`
	InputsFrom  []string `json:"inputs_from,omitempty" maxItems:"100" doc:"Like needs, and their outputs become inputs; NAME:DIR puts them in DIR"`
	AfterAny    []string `json:"after_any,omitempty" maxItems:"100" doc:"Like needs, but they only have to finish"`
	AfterEach   []string `json:"after_each,omitempty" maxItems:"100" doc:"Arrays of which each task needs only those tasks that agree with it on the key columns that both have or, without keys, the one of its index"`
	Array       string   `json:"array,omitempty" example:"1-1000" doc:"One task per index: ranges such as 1-10,15,20-100:5; %10 at the end sets max_parallel"`
	Lines       []string `json:"lines,omitzero" maxItems:"1000000" doc:"One task per line, given in HOLDFAST_ARRAY_LINE"`
	Items       []Item   `json:"items,omitzero" maxItems:"1000000" doc:"Instead of lines: one task per item, with its own values and inputs"`
	MaxParallel int      `json:"max_parallel,omitempty" minimum:"0" doc:"Most tasks queued or running at once; default no limit"`
	MaxFailures int      `json:"max_failures,omitempty" minimum:"0" doc:"Cancel the step's other tasks once this many have failed; default never"`

	ItemsBlob string `json:"items_blob,omitempty" doc:"For more items than fit in a request: the digest of an uploaded blob with one on each line, in JSON. It needs an array with as many indexes. With a key, they must be sorted by the bytes of its values"`

	EachObject string `json:"each_object,omitempty" example:"s3://lab/reads/*.fq" doc:"Instead of lines: one task per object that this PATTERN[:NAME] matches, with the object as an input and its URL as the line. A pattern that ends with / matches directories"`

	Found *FoundItems `json:"found,omitempty" doc:"Instead of lines: items that an earlier step finds. A job file has each_from for this"`

	Key Key `json:"key,omitempty" maxItems:"8" doc:"The columns that identify the items, instead of their indexes; for lines and objects, any one name. A step without items gets the distinct keys of a step in after_each"`

	Partners map[string]Partner `json:"partners,omitempty" doc:"By role: the tasks of an earlier step that each task's row names. It needs them, and gets their outputs in a directory named after the role"`

	Batch int `json:"batch,omitempty" minimum:"0" maximum:"1000" doc:"Run up to this many of the array's tasks one after another in one sandbox; max_parallel then counts batches"`

	TemporaryOutputs bool  `json:"temporary_outputs,omitempty" doc:"Delete each task's outputs once the tasks of this job that read them have succeeded"`
	Reusable         *bool `json:"reusable,omitempty" doc:"Whether reuse may keep its tasks; default true unless it has hosts, services, mounts, secrets or writable volumes. If set, also when the nodes' programs or the size of its array have changed"`

	Serves       []int    `json:"serves,omitempty" maxItems:"16" doc:"TCP ports that other steps name in services. The step then starts when one of those can, and stops after the last"`
	Ready        []string `json:"ready,omitempty" doc:"With serves: a command that is repeated in its sandbox, once the ports accept connections, until it succeeds"`
	ReadyTimeout Duration `json:"ready_timeout,omitempty" doc:"With serves: how long its command may run without being ready; default 30m"`
	Stateless    bool     `json:"stateless,omitempty" doc:"With serves: a repeated request does no harm, as with a model server, so a lost task that uses it runs again"`

	Start *StartRules `json:"start,omitempty" doc:"Further conditions for its start"`
}

// TaskSpecs returns the steps' task specs, for UploadInputs.
func (s *JobSpec) TaskSpecs() []*TaskSpec {
	specs := make([]*TaskSpec, len(s.Steps))
	for i := range s.Steps {
		specs[i] = &s.Steps[i].TaskSpec
	}
	return specs
}

func (s JobSpec) whole() JobSpec {
	s.Steps = append([]StepSpec{}, s.Steps...)
	for _, spec := range s.TaskSpecs() {
		*spec = spec.whole()
	}
	return s
}

// Job is a submitted job and its progress.
type Job struct {
	ID          string     `json:"id" example:"j12"`
	Name        string     `json:"name,omitempty"`
	Namespace   string     `json:"namespace"`
	Owner       string     `json:"owner"`
	State       string     `json:"state" enum:"waiting,running,succeeded,failed,cancelled"`
	Tasks       JobCounts  `json:"tasks"`
	Steps       []JobStep  `json:"steps"`
	Schedule    string     `json:"schedule,omitempty" doc:"The schedule that submitted it"`
	ScheduledAt *time.Time `json:"scheduled_at,omitempty" doc:"The time of that schedule's tick"`
	SubmittedAt time.Time  `json:"submitted_at"`
	FinishedAt  *time.Time `json:"finished_at,omitempty"`
	Held        bool       `json:"held,omitempty" doc:"An unfinished step starts no tasks until the job is released"`
	ReusedFrom  string     `json:"reused_from,omitempty" doc:"The first job that it was submitted to reuse"`

	AlsoSearched []string `json:"also_searched,omitempty" doc:"The further jobs whose results it may reuse; omitted from lists"`

	Locks []JobLock `json:"locks,omitempty" doc:"What only an operator can change"`

	WaitingFor *WaitReason `json:"waiting_for,omitempty" doc:"Why an unfinished job has no running task"`
	SlurmFiles *SlurmFiles `json:"slurm_files,omitempty" doc:"Of a Slurm job's first failed task, for a caller who may see it; omitted from lists"`

	Warnings []string `json:"warnings,omitempty" doc:"What may keep a step from starting, what a retry does to other results, the warnings of tasks that succeeded, nodes on which failures gather, and stale steps; omitted from lists"`

	Joins []JobJoin `json:"joins,omitempty" doc:"Only in the response to a submission: how its steps are joined by key"`
}

// SlurmFiles says where a task of a Slurm job has written on its node.
type SlurmFiles struct {
	Task      string `json:"task"`
	Directory string `json:"directory" doc:"Its working directory"`
	Stdout    string `json:"stdout,omitempty" doc:"Its log file"`
	Stderr    string `json:"stderr,omitempty" doc:"The file for its errors, if they have their own"`
}

// Terminal reports whether the job has finished. Only a retry changes it then.
func (j *Job) Terminal() bool { return j.FinishedAt != nil }

// JobStep is the progress of one step.
type JobStep struct {
	Name   string    `json:"name"`
	State  string    `json:"state" enum:"waiting,running,succeeded,failed,cancelled"`
	Reason string    `json:"reason,omitempty" doc:"Why it waits, failed or was cancelled"`
	Needs  []string  `json:"needs,omitempty"`
	Array  bool      `json:"array,omitempty"`
	Task   string    `json:"task,omitempty" doc:"The task of a step that is not an array, once it is queued"`
	Tasks  JobCounts `json:"tasks"`

	Key []string `json:"key,omitempty" doc:"The columns that identify its tasks"`

	Columns []string `json:"columns,omitempty" doc:"The columns of its items, sorted, for a caller who may see its tasks; omitted from lists, and while the items cannot be read"`

	FindsItems bool `json:"finds_items,omitempty" doc:"Its items come from an earlier step, so a retry can change them"`

	Serves []int    `json:"serves,omitempty" doc:"The ports of a service"`
	Uses   []string `json:"uses,omitempty" doc:"The steps that serve it"`

	HasOutputs       bool `json:"has_outputs,omitempty" doc:"Its tasks declare outputs"`
	TemporaryOutputs bool `json:"temporary_outputs,omitempty" doc:"Its outputs are deleted once they have been read"`

	OutputTo string `json:"output_to,omitempty" doc:"The bucket and prefix to which its outputs go"`

	Priority    int      `json:"priority"`
	Timeout     Duration `json:"timeout,omitempty" doc:"Longest run of one attempt"`
	MaxParallel int      `json:"max_parallel,omitempty"`

	UnmetNeeds []UnmetNeed `json:"unmet_needs,omitempty" doc:"For a finished step, the needs that would cancel its tasks again in a retry"`

	WaitingFor *WaitReason `json:"waiting_for,omitempty" doc:"Why it waits, with a code and subject; lists give only needs and queue"`
}

// UnmetNeed is something that a step needs, and that has ended without success.
type UnmetNeed struct {
	Kind  string `json:"kind" enum:"step,job,task"`
	Name  string `json:"name" doc:"The name of a step, or an ID"`
	State string `json:"state,omitempty" doc:"Omitted if it is no longer retained"`
}

// JobCounts counts the tasks of a job or step. Those from Pending to Cancelled add up to Total.
type JobCounts struct {
	Total     int `json:"total"`
	Pending   int `json:"pending" doc:"Queued, or not yet created"`
	Running   int `json:"running"`
	Succeeded int `json:"succeeded"`
	Failed    int `json:"failed" doc:"Including expired tasks"`
	Cancelled int `json:"cancelled" doc:"Including tasks that were never created"`

	SizeUnknown bool `json:"size_unknown,omitempty" doc:"Total leaves out the items that an earlier step has yet to find"`

	Reused int `json:"reused,omitempty" doc:"Those of the succeeded tasks that an earlier job ran"`

	Preemptions Preemptions `json:"preemptions,omitzero"`
}

// Finished returns how many tasks have ended.
func (c JobCounts) Finished() int { return c.Succeeded + c.Failed + c.Cancelled }

// JobList is one page of jobs, newest first.
type JobList struct {
	Jobs   []Job  `json:"jobs"`
	Cursor string `json:"cursor,omitempty" doc:"Pass it as cursor for the next page; empty on the last"`
}

// JobTask is the latest task that a job created for one element of a step.
type JobTask struct {
	ID    string `json:"id"`
	Step  string `json:"step"`
	Index *int64 `json:"index,omitempty" doc:"HOLDFAST_ARRAY_INDEX, in an array; with a key, only its place in the order of the keys"`
	State string `json:"state" enum:"queued,running,succeeded,failed,cancelled,expired"`
	// Stdout saves a request per task for short results.
	Stdout  *string `json:"stdout,omitempty" doc:"A finished task's standard output, if it is empty, or at most 4 KiB of text with nothing on stderr; more with logs=true"`
	Outputs *Blob   `json:"outputs,omitempty" doc:"With outputs=true, the tar of its declared outputs, if they are stored"`

	Truncated bool    `json:"truncated,omitempty" doc:"It wrote more output than its limit kept"`
	Line      string  `json:"line,omitempty" doc:"HOLDFAST_ARRAY_LINE"`
	Reason    string  `json:"reason,omitempty" doc:"How it ended, as in a task's result"`
	Message   string  `json:"message,omitempty" doc:"Its result's message; after a success, a warning"`
	Stderr    *string `json:"stderr,omitempty" doc:"With logs=true and stderr=true, its standard error, if that is short text"`

	ExitCode int `json:"exit_code,omitempty" doc:"With the reason exit, the command's exit code"`

	Key string `json:"key,omitempty" example:"liver7,L1" doc:"The values of its key, separated by commas"`
	Dir string `json:"dir,omitempty" example:"liver7_L1" doc:"With a key, the name of the directory for its outputs"`

	Reused bool `json:"reused,omitempty" doc:"An earlier job ran it"`

	Members []GangMember `json:"members,omitempty" doc:"Of a gang's latest attempt, by rank"`

	Node            string  `json:"node,omitempty" doc:"Node of the latest attempt"`
	WallSeconds     float64 `json:"wall_seconds,omitempty" doc:"Run time of the latest attempt, so far if it still runs"`
	MemoryPeakBytes int64   `json:"memory_peak_bytes,omitempty" doc:"Of the latest attempt, once it has ended"`

	TruncatedByNode  bool `json:"truncated_by_node,omitempty" doc:"Its node could not keep all output within the limit; the message says why"`
	StdoutIncomplete bool `json:"stdout_incomplete,omitempty" doc:"Standard output was cut, and the spec does not accept that with on_output_limit"`
	OutOfSpace       bool `json:"out_of_space,omitempty" doc:"Its working directory or /tmp was too small"`

	Attempt int              `json:"attempt,omitempty" doc:"Number of the latest attempt"`
	Earlier *EarlierAttempts `json:"earlier,omitempty" doc:"With logs=true, as in a task"`
}

// JobTaskList is one page of a job's tasks, by step and then by index.
type JobTaskList struct {
	Tasks  []JobTask `json:"tasks"`
	Ticket string    `json:"ticket,omitempty" doc:"With outputs=true, pass it as ticket so that the next page is not another file operation"`
	Cursor string    `json:"cursor,omitempty" doc:"Pass it as cursor for the next page; empty on the last"`
}

// JobFilter selects jobs. Zero fields select all.
type JobFilter struct {
	State, Schedule string
	Cursor          string
	Limit           int // default 50, at most 1000
}

func jobPath(id string) string { return "/v1/jobs/" + url.PathEscape(id) }

// SubmitJob submits a job in one request. It is durable once acknowledged.
func (c *Client) SubmitJob(ctx context.Context, spec JobSpec, opts ...CallOption) (*Job, error) {
	if spec.hasItemsBlob() || spec.Reuse != "" {
		return postLongJob[Job](ctx, c, "submit the job", "/v1/jobs", spec, opts)
	}
	return mutateAs[Job](ctx, c, "submit the job", http.MethodPost, "/v1/jobs", spec.whole(), opts)
}

// Job returns a job.
func (c *Client) Job(ctx context.Context, id string, opts ...CallOption) (*Job, error) {
	return getAs[Job](ctx, c, "get job "+id, jobPath(id), c.readQuery(opts))
}

// Jobs returns a page of the namespace's jobs.
func (c *Client) Jobs(ctx context.Context, f JobFilter, opts ...CallOption) (*JobList, error) {
	q := c.readQuery(opts)
	for key, value := range map[string]string{"state": f.State, "schedule": f.Schedule, "cursor": f.Cursor} {
		if value != "" {
			q.Set(key, value)
		}
	}
	if f.Limit != 0 {
		q.Set("limit", strconv.Itoa(f.Limit))
	}
	return getAs[JobList](ctx, c, "list jobs", "/v1/jobs", q)
}

// JobTasks yields the tasks that a job has created, by step and then by index.
func (c *Client) JobTasks(ctx context.Context, id string, opts ...CallOption) iter.Seq2[JobTask, error] {
	return c.jobTasks(ctx, id, "", nil, opts)
}

// JobLogs is JobTasks for one step, or all if step is empty, with Stdout set for up
// to 256 KiB of text. Where it is nil, call Output.
func (c *Client) JobLogs(ctx context.Context, id, step string, opts ...CallOption) iter.Seq2[JobTask, error] {
	return c.FindJobTasks(ctx, id, JobTaskFilter{Step: step, Stream: "stdout"}, opts...)
}

// JobErrors is JobLogs for standard error, with Stderr set.
func (c *Client) JobErrors(ctx context.Context, id, step string, opts ...CallOption) iter.Seq2[JobTask, error] {
	return c.FindJobTasks(ctx, id, JobTaskFilter{Step: step, Stream: "stderr"}, opts...)
}

// JobTaskFilter selects some of a job's tasks, and their logs. Zero fields select all tasks and no logs.
type JobTaskFilter struct {
	Step   string
	Keys   []string // as in JobRerun
	Stream string   // "stdout" as for JobLogs, or "stderr" as for JobErrors

	States []string // any of them
	Search string   // part of the key or line, in any case
	Sort   string   // "time" or "memory" yields the 2,000 tasks that took most, in descending order
}

// FindJobTasks is JobTasks with a filter.
func (c *Client) FindJobTasks(ctx context.Context, id string, f JobTaskFilter, opts ...CallOption) iter.Seq2[JobTask, error] {
	q := url.Values{"key": f.Keys, "state": f.States}
	if f.Search != "" {
		q.Set("search", f.Search)
	}
	if f.Sort != "" {
		q.Set("sort", f.Sort)
	}
	if f.Stream != "" {
		q.Set("logs", "true")
	}
	if f.Stream == "stderr" {
		q.Set("stderr", "true")
	}
	return c.jobTasks(ctx, id, f.Step, q, opts)
}

// JobOutputs is JobTasks for one step, or all if step is empty, with Outputs set.
// Together with their downloads it counts as one file operation, or as none if this
// client's latest upload was of the job's inputs.
func (c *Client) JobOutputs(ctx context.Context, id, step string, opts ...CallOption) iter.Seq2[JobTask, error] {
	ticket, _ := c.uploadTicket.Load().(string)
	return c.jobTasks(ctx, id, step, url.Values{"outputs": {"true"}, "ticket": {ticket}}, opts)
}

func (c *Client) jobTasks(ctx context.Context, id, step string, extra url.Values, opts []CallOption) iter.Seq2[JobTask, error] {
	return func(yield func(JobTask, error) bool) {
		q := c.readQuery(opts)
		maps.Copy(q, extra)
		if step != "" {
			q.Set("step", step)
		}
		for {
			page, err := getAs[JobTaskList](ctx, c, "list the tasks of job "+id, jobPath(id)+"/tasks", q)
			if err != nil {
				yield(JobTask{}, err)
				return
			}
			for _, t := range page.Tasks {
				if !yield(t, nil) {
					return
				}
			}
			if page.Cursor == "" {
				return
			}
			if q.Set("cursor", page.Cursor); page.Ticket != "" {
				q.Set("ticket", page.Ticket)
			}
		}
	}
}

// jobProgressInterval keeps a progress bar well within a user's rate limit.
const jobProgressInterval = 1500 * time.Millisecond

// WaitJob returns a job once it has finished. If progress is not nil, it gets the
// unfinished job every second or two, and can return false to stop waiting.
func (c *Client) WaitJob(ctx context.Context, id string, progress func(*Job) bool, opts ...CallOption) (*Job, error) {
	timeout := waitAllSlice
	if progress != nil {
		timeout = jobProgressInterval
	}
	r := request{method: http.MethodGet, path: jobPath(id) + "/wait", query: c.readQuery(opts)}
	r.query.Set("timeout", timeout.String())
	for {
		job := new(Job)
		if err := c.unary(ctx, "wait for job "+id, r, nil, job, timeout+c.cfg.Timeout); err != nil {
			return nil, err
		}
		if job.Terminal() || progress != nil && !progress(job) {
			return job, nil
		}
	}
}

// CancelJob cancels a job's unfinished steps and their tasks.
func (c *Client) CancelJob(ctx context.Context, id string, opts ...CallOption) (*Job, error) {
	return mutateAs[Job](ctx, c, "cancel job "+id, http.MethodPost, jobPath(id)+"/cancel", nil, opts)
}

// RetryLimits replace those of the steps that run again. Zero fields keep them.
type RetryLimits struct {
	MemoryBytes, DiskBytes int64
	Timeout                time.Duration
	Step                   string // if set, the only step that gets them
}

// RetryJob runs again whatever did not succeed in a finished job, and whatever was computed from that.
func (c *Client) RetryJob(ctx context.Context, id string, limits RetryLimits, opts ...CallOption) (*Job, error) {
	if limits == (RetryLimits{}) {
		return mutateAs[Job](ctx, c, "retry job "+id, http.MethodPost, jobPath(id)+"/retry", nil, opts)
	}
	header, err := writeHeader(opts)
	if err != nil {
		return nil, err
	}
	job, r := new(Job), request{method: http.MethodPost, path: jobPath(id) + "/retry", header: header, query: url.Values{
		"memory_bytes": {strconv.FormatInt(limits.MemoryBytes, 10)}, "disk_bytes": {strconv.FormatInt(limits.DiskBytes, 10)}, "timeout": {limits.Timeout.String()},
		"step": {limits.Step},
	}}
	if err := c.unary(ctx, "retry job "+id, r, nil, job, c.cfg.Timeout); err != nil {
		return nil, err
	}
	return job, nil
}

// DeleteJob deletes a finished job with its logs and outputs.
func (c *Client) DeleteJob(ctx context.Context, id string, opts ...CallOption) error {
	return c.mutate(ctx, "delete job "+id, http.MethodDelete, jobPath(id), nil, nil, opts)
}
