package slurmcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/internal/slurm/translate"
)

const (
	// indexesPerRequest stays within the API's 1,000 ranges, even if no two are adjacent.
	indexesPerRequest = 1000
	controlTimeout    = client.Duration(30 * time.Second)
)

func scancel() command {
	return command{
		use: "scancel [OPTION...] [ID...]", short: "Cancel batch jobs, or send them a signal",
		long: `An ID is a job's, or names elements of an array as in 12_3 or 12_[3-5]. A job that has
ended, or is unknown, is passed over. Variables such as SCANCEL_STATE give the default filters.
12.0 kills or signals only that step.

  -u, --user NAME       or --me; also -n, -p, -t, -A, -q and -w. Without IDs and -u, only your jobs
  -s, --signal SIGNAL   send it to the steps of running jobs instead
  -b, --batch           with -s, to the script alone
  -f, --full            with -s, to the script and its steps
  -i, --interactive     ask about each job`,
		example: "  holdfast slurm scancel 12 13_4\n  holdfast slurm scancel --me --state PENDING",
		options: "user|u= me name|jobname|n= partition|p= state|t= account|A= qos!|q= wckey= nodelist|w= signal|s= batch|b full|f interactive|i hurry!|H quiet|Q verbose|v ctld clusters|cluster|M= version|V",
		mixed:   true, attempts: writeAttempts, run: (*invocation).scancel,
	}
}

func (in *invocation) scancel(ctx context.Context) error {
	refs, err := in.refs(in.words)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(in.words, func(word string) bool { return strings.Contains(word+",", ".,") || strings.Contains(word, ". ") }) {
		return errors.New("invalid job id: a dot needs the number of a step")
	}
	in.followCancelVariables()
	filter, err := in.filter("state", "account")
	if err != nil {
		return err
	}
	filter.WCKeys = in.given.List("wckey")
	selects := slices.Concat(filter.Users, filter.Names, filter.Partitions, filter.States, filter.Accounts, filter.Nodes, filter.QOS, filter.WCKeys)
	if len(refs) == 0 && len(selects) == 0 && !in.given.Has("me") {
		return errNoJob
	}
	signal, err := translate.SignalName(cmp.Or(in.given.Value("signal"), "KILL"))
	if err != nil {
		return err
	}
	if err := in.connect(); err != nil {
		return err
	}
	if slices.ContainsFunc(refs, namesStep) {
		steps := slices.DeleteFunc(slices.Clone(refs), func(r translate.Ref) bool { return !namesStep(r) })
		refs = slices.DeleteFunc(refs, namesStep)
		if err := in.signalSteps(ctx, steps, filter, signal); err != nil || len(refs) == 0 {
			return err
		}
	}
	mine := in.given.Has("me") || len(refs) == 0 && len(filter.Users) == 0
	rows, err := in.rows(ctx, refs, client.JobRecordFilter{Unfinished: true, Mine: mine}, false)
	if err != nil {
		return err
	}
	rows = filter.Apply(rows)
	selected := len(rows)
	if rows, err = in.confirmRows(rows); err != nil {
		return err
	}
	if signal != "KILL" {
		return in.signal(ctx, rows, signal)
	}
	partial := len(filter.States)+len(filter.Nodes) > 0 || len(rows) < selected
	isWhole := func(job int64) bool {
		named := slices.ContainsFunc(refs, func(r translate.Ref) bool { return r.Job == job && r.IsWholeJob() })
		return !partial && (named || len(refs) == 0)
	}
	var failures []error
	// The newest go first, so that the end of a job does not start one that waits for it.
	for _, group := range slices.Backward(byJob(rows)) {
		failures = append(failures, in.cancel(ctx, group, isWhole(group[0].Number())))
	}
	return errors.Join(failures...)
}

// byJob splits rows that are in the order of their jobs.
func byJob(rows []translate.Row) (groups [][]translate.Row) {
	for i, row := range rows {
		if i == 0 || row.Job.ID != rows[i-1].Job.ID {
			groups = append(groups, nil)
		}
		groups[len(groups)-1] = append(groups[len(groups)-1], row)
	}
	return groups
}

// indexLists returns the indexes of some rows, in parts that each fit in a request.
func indexLists(rows []translate.Row) (lists []string) {
	var indexes []int64
	for _, row := range rows {
		indexes = append(indexes, row.Indexes...)
	}
	slices.Sort(indexes)
	for part := range slices.Chunk(indexes, indexesPerRequest) {
		lists = append(lists, translate.FormatIndexes(part))
	}
	return lists
}

// cancel takes rows of one job. With --signal KILL, they get no grace period.
func (in *invocation) cancel(ctx context.Context, rows []translate.Row, whole bool) error {
	id := rows[0].Job.ID
	if whole || !rows[0].IsArray() {
		if _, err := in.api.CancelJob(ctx, id); err != nil && !client.IsConflict(err) {
			return err
		}
	} else {
		for _, list := range slices.Backward(indexLists(rows)) {
			if _, err := in.api.CancelJobTasks(ctx, id, client.JobSelection{Indexes: list}); err != nil {
				return err
			}
		}
	}
	if !in.given.Has("signal") {
		return nil
	}
	_, err := in.api.Kill(ctx, []string{id})
	return err
}

func (in *invocation) signal(ctx context.Context, rows []translate.Row, signal string) error {
	target := "steps"
	switch {
	case in.given.Has("full"):
		target = "all"
	case in.given.Has("batch"):
		target = "batch"
	}
	var failures []error
	for _, row := range rows {
		if row.State != translate.Running {
			in.warn("job %s does not run, and gets no signal", row.ID())
			continue
		}
		result, err := in.api.Exec(ctx, row.Task.ID, client.ExecRequest{Command: translate.SignalCommand(signal, target), Timeout: controlTimeout}, nil)
		switch {
		case err != nil:
			failures = append(failures, fmt.Errorf("job %s: %w", row.ID(), err))
		case result.ExitCode == 1 && target == "steps":
			in.warn("job %s has no step from srun to signal: use --batch or --full", row.ID())
		case result.Reason == "timeout":
			failures = append(failures, fmt.Errorf("job %s has not taken the signal", row.ID()))
		}
	}
	return errors.Join(failures...)
}

func scontrol() command {
	return command{
		use: "scontrol [OPTION...] COMMAND", short: "Show, change, hold, release or requeue batch jobs",
		long: `  show job [ID]          SystemComment says what it waits for; -o prints one line for each
  show step [ID[.STEP]]  the steps that run
  show node [NAME]       also show partition [NAME], show config and ping
  show hostnames [LIST]  expand a list such as gpu[01-04], or the job's nodes
  show hostlist NAMES    the inverse, also of a file's absolute path; hostlistsorted sorts them first
  hold ID...             start no more of a job or a whole array
  uhold ID...            likewise, but its owner may release somebody else's hold
  release ID...
  requeue ID...          run it again from the start
  update JobId=ID TimeLimit=TIME   also +TIME, -TIME or UNLIMITED, and Nice=N

Only an operator can raise a running job's time limit.
To change other limits, use 'holdfast job update'.`,
		example: "  holdfast slurm scontrol show job 12\n  holdfast slurm scontrol update JobId=12 TimeLimit=+30",
		options: "oneliner|o details|d all|a quiet|Q verbose|v clusters|cluster|M= local federation sibling future|F hide! version|V",
		mixed:   true, attempts: writeAttempts, run: (*invocation).scontrol,
	}
}

func (in *invocation) scontrol(ctx context.Context) error {
	words := strings.Fields(strings.ReplaceAll(strings.Join(in.words, " "), "=", " "))
	words = append(words, "", "")
	verb, topic := strings.ToLower(words[0]), strings.ToLower(words[1])
	ids := words[1:]
	if strings.HasPrefix(topic, "job") || verb == "show" {
		ids = words[2:]
	}
	ids = slices.DeleteFunc(slices.Clone(ids), func(word string) bool { return word == "" })
	var act func(context.Context, translate.Ref, []translate.Row) error
	switch {
	case verb == "show" && strings.HasPrefix(topic, "hostname"):
		return in.showHostnames(strings.Join(ids, ","))
	case verb == "show" && strings.HasPrefix(topic, "hostlist"):
		return in.showHostlist(strings.Join(ids, ","), topic == "hostlistsorted")
	case verb == "update":
		return in.update(ctx)
	case verb == "show" && strings.HasPrefix(topic, "step"):
		return in.showSteps(ctx, ids)
	case verb == "ping":
		return in.showCluster(ctx, verb, nil)
	case verb == "show" && slices.Contains([]string{"conf", "node", "part"}, topic[:min(4, len(topic))]):
		return in.showCluster(ctx, topic[:4], ids)
	case verb == "show" && strings.HasPrefix(topic, "job"):
		act = in.showJob
	case verb == "hold" || verb == "uhold" || verb == "release":
		act = func(ctx context.Context, ref translate.Ref, rows []translate.Row) error {
			return in.hold(ctx, ref, rows, verb)
		}
	case verb == "requeue":
		act = in.requeue
	default:
		return errVerb
	}
	refs, err := in.refs(ids)
	if err != nil {
		return err
	}
	if len(refs) == 0 && verb != "show" {
		return fmt.Errorf("%s needs the ID of a job", verb)
	}
	if err := in.connect(); err != nil {
		return err
	}
	if len(refs) == 0 {
		rows, err := in.rows(ctx, nil, client.JobRecordFilter{Since: time.Now().Add(-recent)}, false)
		in.describe(rows, "")
		return err
	}
	var failures []error
	for _, ref := range refs {
		if verb == "show" {
			if shown := in.showSelf(ref); shown {
				continue
			}
		}
		rows, err := in.rowsOf(ctx, ref)
		if err == nil {
			err = refuseStep(ref)
		}
		if err == nil {
			err = act(ctx, ref, rows)
		}
		failures = append(failures, err)
	}
	return errors.Join(failures...)
}

func (in *invocation) showJob(ctx context.Context, _ translate.Ref, rows []translate.Row) error {
	job, err := in.api.Job(ctx, rows[0].Job.ID)
	if err == nil {
		in.describe(rows, job.Steps[0].Reason)
	}
	return err
}

// describe takes the job's reason, for the rows that have none of their own.
func (in *invocation) describe(rows []translate.Row, ofJob string) {
	for _, row := range rows {
		why := ofJob
		switch {
		case row.State == translate.Pending && why == "" && row.Job.QueuedFor != nil:
			why = row.Job.QueuedFor.Text
		case row.State == translate.Pending:
			why = cmp.Or(why, row.Job.Steps[0].Reason, row.WhyElementWaits())
		case why == "" || row.IsArray() && row.Task.ID != "":
			why = row.Task.Message
		}
		in.printEntry(row.Describe(slurmAdvice.Replace(why)))
	}
}

// slurmAdvice names sbatch's options in a task's message.
var slurmAdvice = strings.NewReplacer("--memory (resources.memory_bytes)", "--mem", "--disk (disk_bytes)", "--tmp", "--timeout (timeouts.run)", "--time", "--pids (resources.pids)", "--cpus-per-task")

func (in *invocation) hold(ctx context.Context, ref translate.Ref, rows []translate.Row, verb string) error {
	job := rows[0].Job
	if !ref.IsWholeJob() {
		return fmt.Errorf("an array is held and released as a whole: name job %d", rows[0].Number())
	}
	if job.Terminal() {
		return fmt.Errorf("job %d has already finished", ref.Job)
	}
	update := client.JobUpdate{Held: new(verb != "release"), Lock: verb == "hold" && !job.Mine}
	_, err := in.api.UpdateJob(ctx, job.ID, update)
	if !update.Lock || !client.IsForbidden(err) {
		return err
	}
	// A custom role or a token's scopes may allow update-job without override-job.
	update.Lock = false
	if _, err := in.api.UpdateJob(ctx, job.ID, update); err != nil {
		return err
	}
	in.warn("job %d is held, but its owner can release it: %v", ref.Job, err)
	return nil
}

// requeue looks at the job again if one of its tasks ends meanwhile.
func (in *invocation) requeue(ctx context.Context, ref translate.Ref, rows []translate.Row) error {
	const tries = 5
	if !rows[0].CanRequeue() {
		return fmt.Errorf("job %d has --no-requeue, or is interactive", rows[0].Number())
	}
	for try := 1; ; try++ {
		var running, ended []translate.Row
		for _, row := range rows {
			switch row.State {
			case translate.Pending:
			case translate.Completing:
				return fmt.Errorf("job %s is still stopping: try again when squeue no longer lists it", row.ID())
			case translate.Running:
				running = append(running, row)
			default:
				ended = append(ended, row)
			}
		}
		if len(running)+len(ended) == 0 {
			return fmt.Errorf("job %s is pending execution", rows[0].ID())
		}
		err := in.requeueRunning(ctx, running)
		if err == nil {
			return in.requeueEnded(ctx, ref, ended)
		}
		if !client.IsConflict(err) || try == tries || rows[0].HasOwnSupervisor() {
			return err
		}
		if rows, err = in.rowsOf(ctx, ref); err != nil {
			return err
		}
	}
}

func (in *invocation) requeueRunning(ctx context.Context, rows []translate.Row) error {
	if len(rows) == 0 {
		return nil
	}
	job := rows[0].Job
	if !rows[0].HasOwnSupervisor() || !job.Mine {
		var which client.JobRequeue
		for _, row := range rows {
			which.Tasks = append(which.Tasks, row.Task.ID)
		}
		_, err := in.api.RequeueJobTasks(ctx, job.ID, which)
		if !job.Mine || !client.HasCode(err, client.CodeForbidden) {
			return err
		}
	}
	// This serves jobs that 0.11.0 submitted, and custom roles or scopes that lack the action above.
	for _, row := range rows {
		result, err := in.api.Exec(ctx, row.Task.ID, client.ExecRequest{Command: translate.RequeueCommand, Timeout: controlTimeout}, nil)
		if err != nil {
			return fmt.Errorf("job %s: %w", row.ID(), err)
		}
		if result.Reason == "timeout" || result.Stderr != "" {
			return fmt.Errorf("job %s was not requeued: %s", row.ID(), cmp.Or(result.Stderr, result.Reason))
		}
	}
	return nil
}

func (in *invocation) requeueEnded(ctx context.Context, ref translate.Ref, ended []translate.Row) error {
	if len(ended) == 0 {
		return nil
	}
	job := ended[0].Job
	if !ended[0].IsArray() || ref.IsWholeJob() && job.Terminal() {
		return in.rerun(ctx, job.ID, client.JobRerun{All: true})
	}
	for _, list := range indexLists(ended) {
		if err := in.rerun(ctx, job.ID, client.JobRerun{Indexes: list}); err != nil {
			return err
		}
	}
	return nil
}

func (in *invocation) rerun(ctx context.Context, id string, which client.JobRerun) error {
	job, err := in.api.RerunJob(ctx, id, which)
	if err != nil {
		return err
	}
	for _, warning := range job.Warnings {
		in.warn("%s", warning)
	}
	return nil
}
