package translate

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/internal/slurm/stepd"
)

// The states that a job can have here.
const (
	Pending     = "PENDING"
	Running     = "RUNNING"
	Completing  = "COMPLETING"
	Completed   = "COMPLETED"
	Cancelled   = "CANCELLED"
	Failed      = "FAILED"
	Timeout     = "TIMEOUT"
	OutOfMemory = "OUT_OF_MEMORY"
	NodeFail    = "NODE_FAIL"
	Preempted   = "PREEMPTED"
)

// stateCodes also has the states that never occur, because clients filter by them.
var stateCodes = [][2]string{
	{Pending, "PD"}, {Running, "R"}, {Completing, "CG"}, {Completed, "CD"}, {Cancelled, "CA"}, {Failed, "F"}, {Timeout, "TO"},
	{OutOfMemory, "OOM"}, {NodeFail, "NF"}, {"SUSPENDED", "S"}, {Preempted, "PR"}, {"BOOT_FAIL", "BF"}, {"DEADLINE", "DL"},
	{"CONFIGURING", "CF"}, {"RESIZING", "RS"}, {"RESV_DEL_HOLD", "RD"}, {"REQUEUED", "RQ"}, {"REQUEUE_FED", "RF"}, {"REQUEUE_HOLD", "RH"},
	{"REVOKED", "RV"}, {"SIGNALING", "SI"}, {"SPECIAL_EXIT", "SE"}, {"STAGE_OUT", "SO"}, {"STOPPED", "ST"},
}

// ParseStates takes names, codes and "all", and returns names.
func ParseStates(list []string) (states []string, err error) {
	for _, text := range list {
		before := len(states)
		for _, state := range stateCodes {
			if upper := strings.ToUpper(text); upper == state[0] || upper == state[1] || upper == "ALL" {
				states = append(states, state[0])
			}
		}
		if len(states) == before {
			return nil, fmt.Errorf("invalid job state %.40q: want one such as PENDING, RUNNING, COMPLETED or FAILED", text)
		}
	}
	return states, nil
}

// Row is a job, an element of an array, or those elements that have never started.
type Row struct {
	Job     *client.JobRecord
	Indexes []int64
	Task    *client.TaskRecord // all zero if it has never started
	State   string

	folded    bool             // it stands for any number of elements
	isBatch   bool             // it is the step that sacct shows below a job
	step      *client.SrunStep // set if it is a step of srun
	onlySteps []string         // nil unless only some steps of the job are selected
	now       time.Time
}

// Rows returns the rows of some records, oldest job first. Unless expand is set, the
// elements that have never started share a row for each state.
func Rows(records []client.JobRecord, selection Selection, expand bool, now time.Time) (rows []Row, err error) {
	for len(records) > 0 {
		first := len(records) - 1
		for first > 0 && records[first-1].ID == records[first].ID {
			first--
		}
		if rows, err = appendJob(rows, records[first:], selection, expand, now); err != nil {
			return nil, err
		}
		records = records[:first]
	}
	return rows, nil
}

// appendJob takes all records of one job.
func appendJob(rows []Row, parts []client.JobRecord, selection Selection, expand bool, now time.Time) ([]Row, error) {
	job := &parts[len(parts)-1]
	id := Number(job.ID)
	unstarted := map[string][]int64{}
	for _, part := range parts {
		for i := range part.Started {
			if task := &part.Started[i]; selection.has(id, task.Index) {
				rows = append(rows, Row{Job: job, Indexes: []int64{task.Index}, Task: task, State: stateOf(task), now: now, onlySteps: selection.onlySteps(id, task.Index)})
			}
		}
		for state, text := range map[string]string{Pending: part.Pending, Cancelled: part.Cancelled} {
			indexes, err := ParseIndexes(text)
			if err != nil {
				return nil, fmt.Errorf("job %d: %w", id, err)
			}
			if selection != nil {
				indexes = slices.DeleteFunc(indexes, func(index int64) bool { return !selection.has(id, index) })
			}
			unstarted[state] = append(unstarted[state], indexes...)
		}
	}
	none := new(client.TaskRecord)
	for _, state := range []string{Cancelled, Pending} {
		indexes := unstarted[state]
		namedAlone := len(indexes) == 1 && !selection.has(id, -1)
		if !expand && !namedAlone && len(indexes) > 0 {
			rows = append(rows, Row{Job: job, Indexes: indexes, Task: none, State: state, folded: true, now: now})
			continue
		}
		rows = slices.Grow(rows, len(indexes))
		for i := range indexes {
			rows = append(rows, Row{Job: job, Indexes: indexes[i : i+1], Task: none, State: state, now: now})
		}
	}
	return rows, nil
}

func stateOf(t *client.TaskRecord) string {
	switch {
	case t.Stopping:
		return Completing
	case t.State == "queued":
		return Pending
	case t.State == "running":
		return Running
	case t.State == "succeeded":
		return Completed
	case t.State == "cancelled":
		return Cancelled
	case t.Reason == "preempted":
		return Preempted
	case t.Reason == "timeout":
		return Timeout
	case t.Reason == "out_of_memory":
		return OutOfMemory
	case t.Reason == "lost" || t.Reason == "shutdown":
		return NodeFail
	}
	return Failed
}

// Number is the ID of the job, or of the whole array.
func (r *Row) Number() int64 { return Number(r.Job.ID) }

// IsArray reports whether the row is part of an array.
func (r *Row) IsArray() bool { return r.Job.Steps[0].Array }

// ID is the form that commands show and take, such as 12, 12_3 or 12_[4-9%2].
func (r *Row) ID() string {
	switch {
	case !r.IsArray():
		return r.Job.ID[1:]
	case r.folded:
		return r.Job.ID[1:] + "_[" + r.indexText() + "]"
	}
	return r.Job.ID[1:] + "_" + r.indexText()
}

func (r *Row) indexText() string {
	switch limit := r.Job.Steps[0].MaxParallel; {
	case !r.IsArray():
		return "N/A"
	case !r.folded:
		return itoa(r.Indexes[0])
	case limit > 0:
		return FormatIndexes(r.Indexes) + "%" + itoa(limit)
	}
	return FormatIndexes(r.Indexes)
}

// rawID is the row's SLURM_JOB_ID.
func (r *Row) rawID() string {
	if r.IsArray() && r.Task.ID != "" {
		return itoa(stepd.ElementBase + Number(r.Task.ID))
	}
	return r.Job.ID[1:]
}

// variable returns one of the job's SLURM_ variables, or fallback.
func (r *Row) variable(name, fallback string) string {
	return cmp.Or(r.Job.Spec.Env["SLURM_"+name], fallback)
}

// User is the name of the job's host account.
func (r *Row) User() string { return r.variable("JOB_USER", r.Job.Owner) }

// Name is the job's.
func (r *Row) Name() string { return r.variable("JOB_NAME", r.Job.Name) }

// CanRequeue is false with --no-requeue, and for an interactive job.
func (r *Row) CanRequeue() bool { return len(r.Job.Spec.RetryExitCodes) > 0 }

func (r *Row) restarts() int64 { return r.Task.Restarts + int64(max(0, r.Task.Attempt-1)) }

func (r *Row) partition() string { return r.Job.Spec.Labels[Label] }

func (r *Row) code() string {
	return stateCodes[slices.IndexFunc(stateCodes, func(s [2]string) bool { return s[0] == r.State })][1]
}

// nodes returns the names of the row's nodes, by rank.
func (r *Row) nodes() []string {
	switch {
	case r.State == Pending || r.Task.NodeName == "":
		return nil
	case r.isBatch || len(r.Task.NodeNames) == 0:
		return []string{r.Task.NodeName}
	}
	return r.Task.NodeNames
}

func (r *Row) nodeList() string { return Hostlist(r.nodes()) }

// batchHost is the node that runs the script.
func (r *Row) batchHost() string {
	if r.State == Pending {
		return ""
	}
	return r.Task.NodeName
}

// size is the number of nodes, also while the row waits.
func (r *Row) size() int {
	switch {
	case r.isBatch:
		return 1
	case r.step != nil:
		return max(1, len(r.step.Nodes))
	}
	return max(1, r.Job.Spec.Gang)
}

func (r *Row) nodeCount() string { return itoa(r.size()) }

// tasks is the job's number, which is one for each node unless it names another.
func (r *Row) tasks() string { return r.variable("NTASKS", r.nodeCount()) }

func (r *Row) start() time.Time {
	if r.State == Pending || r.Task.StartedAt == nil {
		return time.Time{}
	}
	return *r.Task.StartedAt
}

// end is zero while the row is unfinished.
func (r *Row) end() time.Time {
	switch {
	case r.Task.FinishedAt != nil:
		return *r.Task.FinishedAt
	case r.Job.FinishedAt != nil:
		return *r.Job.FinishedAt
	}
	return time.Time{}
}

// expectedEnd is the time limit's for a row that runs.
func (r *Row) expectedEnd() time.Time {
	if r.State == Running && r.limit() > 0 {
		return r.start().Add(r.limit())
	}
	return r.end()
}

func (r *Row) elapsed() time.Duration {
	if r.start().IsZero() {
		return 0
	}
	return max(0, cmp.Or(r.end(), r.now).Sub(r.start()))
}

// limit is 0 for none. An update to UNLIMITED stores the longest timeout.
func (r *Row) limit() time.Duration {
	if limit := time.Duration(r.Job.Spec.Timeouts.Run); limit < maxTime {
		return limit
	}
	return 0
}

func (r *Row) cpus() int {
	if r.step != nil {
		return r.step.CPUs
	}
	return r.cpusOnNode() * r.size()
}

func (r *Row) cpusOnNode() int { return (r.Job.Spec.Resources.CPUMillis + 999) / 1000 }

func (r *Row) memoryOnNode() string { return sizeText(r.Job.Spec.Resources.MemoryBytes / mebibyte) }

func (r *Row) memoryBytes() int64 {
	if r.step != nil {
		return r.step.MemoryBytes
	}
	return r.Job.Spec.Resources.MemoryBytes * int64(r.size())
}

func (r *Row) memory() string { return sizeText(r.memoryBytes() / mebibyte) }

func (r *Row) tres() string {
	billing, gpus := "billing="+itoa(r.cpus())+",", r.Job.Spec.Devices["gpu"]*int64(r.size())
	if r.isStep() {
		billing = ""
	}
	if r.step != nil {
		gpus = int64(r.step.GPUs)
	}
	gres := ""
	if gpus > 0 {
		gres = "gres/gpu=" + itoa(gpus) + ","
	}
	return fmt.Sprintf("%scpu=%d,%smem=%s,node=%d", billing, r.cpus(), gres, r.memory(), r.size())
}

// ExitCode returns the script's exit code, and the signal that ended it.
func (r *Row) ExitCode() (code, signal int) {
	if r.step != nil && r.State != OutOfMemory {
		return r.step.Exit.Code, r.step.Exit.Signal
	}
	switch r.State {
	case OutOfMemory:
		return 0, 125 // Slurm's mark for it
	case Failed, NodeFail:
		signal = slices.Index(signalNames, strings.TrimPrefix(r.Task.Signal, "SIG")) + 1
		if signal == 0 {
			return max(r.Task.ExitCode, 1), 0
		}
	}
	return 0, signal
}

func (r *Row) exitText() string {
	code, signal := r.ExitCode()
	return itoa(code) + ":" + itoa(signal)
}

// FailedToStart reports whether the node could not start the script, which then has no log file.
func (r *Row) FailedToStart() bool { return r.State == Failed && r.Task.Reason == "start_failed" }

func (r *Row) reason() string {
	step := &r.Job.Steps[0]
	switch {
	case r.FailedToStart():
		return "JobLaunchFailure"
	case r.State == Failed:
		return "NonZeroExitCode"
	case r.State == Timeout:
		return "TimeLimit"
	case r.State == OutOfMemory:
		return "OutOfMemory"
	case r.State == Cancelled && len(step.UnmetNeeds) > 0:
		return "DependencyNeverSatisfied"
	case r.State != Pending:
		return "None"
	case step.WaitingFor.Is(client.WaitNever):
		return "DependencyNeverSatisfied"
	case r.Job.Held && slices.ContainsFunc(r.Job.Locks, func(l client.JobLock) bool { return l.Field == "held" }):
		return "JobHeldAdmin"
	case r.Job.Held:
		return "JobHeldUser"
	case step.WaitingFor.Is(client.WaitNeeds):
		return "Dependency"
	case step.WaitingFor.Is(client.WaitBegin):
		return "BeginTime"
	case step.MaxParallel > 0 && step.Tasks.Running >= step.MaxParallel:
		return "JobArrayTaskLimit"
	case r.Job.QueuedFor.Is(client.WaitQuota):
		return "AssociationResourceLimit"
	case r.Job.QueuedFor.Is(client.WaitWindow):
		return "ReqNodeNotAvail, Reserved for maintenance"
	}
	return "Resources"
}

// WhyElementWaits is for a pending element of an array that has no reason of its own, because others run.
func (r *Row) WhyElementWaits() string {
	switch r.reason() {
	case "JobHeldUser":
		return "its job is held: see scontrol release"
	case "JobHeldAdmin":
		return "its job is held, and only an operator can release it"
	case "JobArrayTaskLimit":
		return fmt.Sprintf("its array runs at most %d elements at once", r.Job.Steps[0].MaxParallel)
	}
	if strings.Contains(r.variable("JOB_DEPENDENCY", ""), "aftercorr") {
		return "it waits for the element of its index, or for capacity"
	}
	return "it waits for its turn, or for capacity: see holdfast queue"
}

// file returns the path of a log file, or of the input.
func (r *Row) file(variable string) string {
	pattern := r.variable(variable, "")
	if pattern == "" && variable == "JOB_STDERR" {
		pattern = r.variable("JOB_STDOUT", "")
	}
	index := "4294967294" // Slurm's "no value"
	if r.IsArray() && !r.folded {
		index = r.indexText()
	}
	return absolute(stepd.ExpandName(cmp.Or(pattern, "/dev/null"), map[byte]string{
		'A': r.Job.ID[1:], 'a': index, 'j': r.rawID(), 'J': r.rawID(), 'u': r.User(), 'x': r.Name(), 'n': "0", 't': "0", 's': "batch",
	}), r.Job.Spec.WorkDir)
}

// Filter selects rows. Empty lists select all.
type Filter struct {
	Users, Names, Partitions, Accounts, Nodes, States, QOS, WCKeys []string

	Self []string // names that also stand for the caller, whose account may have another
}

// Apply returns the rows that match.
func (f *Filter) Apply(rows []Row) []Row {
	in := func(list []string, value string) bool { return len(list) == 0 || slices.Contains(list, value) }
	namesSelf := slices.ContainsFunc(f.Users, func(user string) bool { return slices.Contains(f.Self, user) })
	var job *client.JobRecord // an array's rows are neighbours, so it is judged once
	matches := false
	return slices.DeleteFunc(rows, func(r Row) bool {
		if r.Job != job {
			ofUser := in(f.Users, r.User()) || in(f.Users, r.variable("JOB_UID", "")) || namesSelf && r.Job.Mine
			job, matches = r.Job, ofUser && in(f.Names, r.Name()) && in(f.Partitions, r.partition()) && in(f.Accounts, r.variable("JOB_ACCOUNT", ""))
			matches = matches && in(f.QOS, r.variable("JOB_QOS", "normal")) && in(f.WCKeys, r.variable("WCKEY", ""))
		}
		onNode := len(f.Nodes) == 0 || slices.ContainsFunc(r.nodes(), func(name string) bool { return slices.Contains(f.Nodes, name) })
		return !matches || !onNode || !in(f.States, r.State)
	})
}
