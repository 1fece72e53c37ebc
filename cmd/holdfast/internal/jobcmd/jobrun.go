package jobcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/clispec"
	"holdfast/cmd/holdfast/internal/taskio"
	"holdfast/internal/download"
)

var stepFieldFlags = map[string]string{
	"array": "--array", "lines": "--each-line", "items": "--each-row", "max_parallel": "--max-parallel", "max_failures": "--max-failures",
	"needs": "--after", "inputs_from": "--input-from", "after_any": "--after-any", "after_each": "--after-each", "batch": "--batch",
	"key": "--key", "each_from": "--each-from", "each_input": "--each-input", "each_file": "--each-file", "each_line": "--each-line", "each_row": "--each-row",
	"columns": "--columns",
}

// StepFlags turn a command into a job of one step.
type StepFlags struct {
	Step        client.StepSpec
	eachFrom    string
	eachFile    string
	eachLine    string
	eachRow     string
	separator   string
	headerLine  int
	columns     []string
	oddRows     string
	eachInput   []string
	followLinks bool
	null        bool
	reuse       reuseFlags
	reusable    bool
	AllAttempts bool // as in JobLogOptions
}

func (s *StepFlags) AddArray(f *pflag.FlagSet) {
	f.StringVar(&s.Step.Array, "array", "", "run one task per index, as in 1-1000, 0-90:10,95 or 1-100%10 (10 at a time); see $HOLDFAST_ARRAY_INDEX")
	f.StringVar(&s.eachLine, "each-line", "", "run one task per line of this `file` (- is stdin); see $HOLDFAST_ARRAY_LINE")
	f.StringVar(&s.eachRow, "each-row", "", "run one task per row of this CSV or TSV `file`, or per item of a JSON array or JSON Lines; see $HOLDFAST_ROW_COLUMN")
	f.StringVar(&s.eachFrom, "each-from", "", "once the task or job with this `ID` has succeeded, find --each-line, --each-row or --each-file among its outputs; --each-input then takes ID:PATH for one of those")
	f.StringVar(&s.eachFile, "each-file", "", "with --each-from: run one task per output that this `PATTERN[:NAME]` matches, with that file as an input; a pattern that ends with / matches directories")
	f.StringVar(&s.separator, "separator", "", "what separates the values of --each-row: tab, space, or one of , ; | : (default what the file shows)")
	f.IntVar(&s.headerLine, "header-line", 0, "the line of --each-row that names the columns, from 1 (default what the file shows)")
	f.StringSliceVar(&s.columns, "columns", nil, "the `names` of the columns of an --each-row that has no header, as in chrom,start,end")
	f.StringVar(&s.oddRows, "odd-rows", "", "keep or skip the rows of --each-row that look like comments, units, totals or a count of rows (default refuse the file)")
	f.StringArrayVar(&s.eachInput, "each-input", nil, "like --input for each task alone; in `PATH[:NAME]`, {} is its line and {COLUMN} a value of its row; a pattern such as s3://BUCKET/DIR/* runs one task per object (repeatable)")
	f.StringSliceVar((*[]string)(&s.Step.Key), "key", nil, "identify the tasks by these `columns` of their rows instead of by index, as in sample,lane; for lines and objects, give any one name; with only --after-each, run one task per distinct key of that job")
	f.BoolVarP(&s.null, "null", "0", false, "the items of --each-line end in NUL, as from find -print0")
	f.IntVar(&s.Step.Batch, "batch", 0, "run up to `N` short tasks of an array one after another in one sandbox; they share /tmp, but each has its own result and /work (1: always a new sandbox)")
	f.IntVar(&s.Step.MaxParallel, "max-parallel", 0, "most tasks of an array at once (default no limit)")
	f.IntVar(&s.Step.MaxFailures, "max-failures", 0, "cancel the rest of an array once this many tasks have failed (default never)")
}

func (s *StepFlags) AddDependencies(f *pflag.FlagSet) {
	f.StringArrayVar(&s.Step.Needs, "after", nil, "start once the task or job with this `ID` has succeeded (repeatable)")
	f.StringArrayVar(&s.Step.InputsFrom, "input-from", nil, "like --after, and the outputs of `ID` become inputs; ID:DIR puts them in DIR (repeatable)")
	f.StringArrayVar(&s.Step.AfterAny, "after-any", nil, "start once the task or job with this `ID` has finished, whatever the outcome (repeatable)")
	f.StringArrayVar(&s.Step.AfterEach, "after-each", nil, "start each task once those of its key, or its index, have succeeded in the array with this `ID` (repeatable)")
}

// AddReuse adds the flags that keep an earlier job's results.
func (s *StepFlags) AddReuse(f *pflag.FlagSet) {
	s.reuse.add(f)
	f.BoolVar(&s.reusable, "reusable", false, "let --reuse keep results although the command has hosts, services, mounts, secrets or writable volumes, or the nodes' programs or the array's size have changed")
}

// Check reports whether any of the flags was given. An empty value is refused,
// because it is probably an unset shell variable.
func (s *StepFlags) Check(f *pflag.FlagSet) (given bool, err error) {
	for _, name := range stepFieldFlags {
		if flag := f.Lookup(name[2:]); flag != nil && flag.Changed {
			if given = true; strings.Trim(flag.Value.String(), "[]") == "" {
				return true, cli.Usagef("%s is empty", name)
			}
		}
	}
	if s.null && s.eachLine == "" {
		return true, cli.Usagef("--null needs --each-line")
	}
	if s.eachFrom != "" && (s.null || s.eachLine == "-" || s.eachRow == "-") {
		return true, cli.Usagef("--each-from reads an output with an item in each line, so it takes neither --null nor standard input")
	}
	if s.eachRow == "" && s.fileStep(s.Step).HasTableOptions() {
		return true, cli.Usagef("--separator, --header-line, --columns and --odd-rows need --each-row")
	}
	if s.eachLine == "-" && f.Changed("stdin") {
		return true, cli.Usagef("--each-line - and --stdin cannot both read standard input")
	}
	if s.eachRow == "-" && f.Changed("stdin") {
		return true, cli.Usagef("--each-row - and --stdin cannot both read standard input")
	}
	if s.Step.Array != "" && (s.eachRow != "" || len(s.eachInput) > 0) || s.eachRow != "" && s.eachLine != "" {
		return true, cli.Usagef("give only one of --array, --each-line and --each-row; --each-input needs lines or rows")
	}
	if err := s.reuse.check(); err != nil {
		return true, err
	}
	if f.Changed("reusable") {
		if len(s.reuse.jobs) == 0 {
			return true, cli.Usagef("--reusable needs --reuse")
		}
		s.Step.Reusable = &s.reusable
	}
	s.followLinks, _ = f.GetBool("follow-links") // false for a command without that flag
	return given || len(s.eachInput) > 0 || len(s.reuse.jobs) > 0 || s.reuse.dryRun, nil
}

func (s *StepFlags) IsArray() bool {
	return s.Step.Array != "" || s.eachFrom != "" || s.eachLine != "" || s.eachRow != "" || len(s.eachInput) > 0 || len(s.Step.Key) > 0
}

func (s *StepFlags) job(a *cli.App, spec client.TaskSpec) (_ client.JobSpec, err error) {
	step := s.Step
	step.TaskSpec, step.Needs, step.InputsFrom = spec, splitIDs(step.Needs), splitIDs(step.InputsFrom)
	step.AfterAny, step.AfterEach = splitIDs(step.AfterAny), splitIDs(step.AfterEach)
	if s.eachFrom != "" || s.eachFile != "" {
		err = s.useFound(&step)
		return client.JobSpec{Name: spec.Name, Steps: []client.StepSpec{step}, Reuse: s.reuse.chosen()}, err
	}
	if s.null {
		step.Lines, err = readNullSeparated(a, s.eachLine)
	} else if s.eachLine != "" {
		step.Lines, err = readArrayLines(a, s.eachLine)
	}
	if hint := unusedItemHint(step); err == nil && hint != "" {
		a.Warn("%s", hint)
	}
	if err == nil {
		err = s.addItems(a, &step)
	}
	if hint := cmp.Or(columnHint(step), outputHint(step)); err == nil && hint != "" {
		a.Warn("%s", hint)
	}
	return client.JobSpec{Name: spec.Name, Steps: []client.StepSpec{step}, Reuse: s.reuse.chosen()}, err
}

// splitIDs splits at commas and white space. It keeps an empty value, for the
// server to refuse.
func splitIDs(values []string) (ids []string) {
	for _, v := range values {
		words := strings.Fields(strings.ReplaceAll(v, ",", " "))
		if len(words) == 0 {
			words = []string{v}
		}
		ids = append(ids, words...)
	}
	return ids
}

// RunJob is the run command for an array or a task with dependencies.
func RunJob(ctx context.Context, a *cli.App, cl *client.Client, flags *StepFlags, task client.TaskSpec, stdin clispec.Stdin, detach bool, key taskio.IdempotencyKey) error {
	spec, err := flags.job(a, task)
	if err != nil {
		return err
	}
	if err := clispec.UploadJob(ctx, a, cl, "", stdin, &spec); err != nil {
		return clispec.UploadFailed(ctx, err)
	}
	if flags.reuse.dryRun {
		err := previewJob(ctx, a, cl, spec, locateInFlags)
		if client.IsInvalid(err) {
			return cli.Exit(cli.ExitUsage, err)
		}
		return err
	}
	j, err := cl.SubmitJob(ctx, spec, client.IdempotencyKey(string(key)))
	if err = locateInFlags(err); client.IsInvalid(err) {
		return cli.Exit(cli.ExitUsage, err)
	}
	if err != nil {
		return cli.SelfFailed(ctx, taskio.Unsure(ctx, a, err, key))
	}
	clispec.RecordInputs(a, j)
	notePlan(a, j)
	warnAboutJob(a, j)
	if detach {
		return a.Emit(j, func() { fmt.Fprintln(a.Out, j.ID) })
	}
	id := j.ID
	a.Reached.Store(true)
	if j.Steps[0].Task == "" {
		j, err = WatchJob(ctx, a, cl, id, func(j *client.Job) bool { return j.Steps[0].Task != "" })
	}
	switch {
	case ctx.Err() != nil:
		cancelInterruptedJob(ctx, a, cl, id)
		return cli.Silently(cli.ExitInterrupted)
	case err != nil:
		return fmt.Errorf("%w\nJob %s was accepted and continues: holdfast attach %[2]s", err, id)
	case j.Steps[0].Task != "":
		return taskio.Attach(ctx, a, cl, &client.Task{ID: j.Steps[0].Task}, task, flags.AllAttempts)
	case !j.Steps[0].Array:
		return fmt.Errorf("job %s did not start: %s\n%s", id, cli.Clean(j.Steps[0].Reason), nextCommands(ctx, cl, j, surveyFailures(ctx, cl, j)))
	}
	return JobResults(ctx, a, cl, j, flags.AllAttempts)
}

// JobResults prints a finished job's output, copies its outputs here and sets the exit code.
func JobResults(ctx context.Context, a *cli.App, cl *client.Client, j *client.Job, allAttempts bool) (err error) {
	if a.JSON {
		err = a.Emit(j, nil)
	} else {
		err = JobLogs(ctx, a, cl, j.ID, JobLogOptions{AllAttempts: allAttempts})
	}
	var cut error // it is reported after the files have been copied
	if errors.Is(err, errStdoutCut) {
		cut, err = err, nil
	}
	noteBuckets(a, j)
	o := download.Options{Dir: j.ID, SkipBuckets: true}
	if err == nil && slices.ContainsFunc(o.Steps(j), func(s client.JobStep) bool { return s.Tasks.Succeeded > 0 }) {
		if _, err = taskio.Persist(ctx, a, j.ID, func() (int64, error) { return jobFiles(ctx, a, cl, j, o) }); err != nil {
			err = fmt.Errorf("%w\nTry: holdfast job files %s --to DIR", err, j.ID)
		} else if len(j.Steps) == 1 && len(j.Steps[0].Key) > 0 {
			a.Note("the outputs are in %s", filepath.Join(j.ID, "KEY"))
		} else if len(j.Steps) == 1 {
			a.Note("the outputs are in %s", filepath.Join(j.ID, "INDEX"))
		} else {
			a.Note("the outputs are in %s", filepath.Join(j.ID, "STEP"))
		}
	}
	if err != nil {
		return cli.SelfFailed(ctx, err)
	}
	if j.Tasks.Failed > 0 && !a.JSON {
		showFirstFailure(ctx, a, cl, j.ID)
	}
	outcome := JobOutcome(ctx, a, cl, j)
	if outcome != nil && cut != nil {
		a.Warn("%v", cut)
	}
	return cmp.Or(outcome, cut)
}

// noteBuckets says where the outputs are that are not copied here.
func noteBuckets(a *cli.App, j *client.Job) {
	for _, s := range j.Steps {
		if s.OutputTo == "" || s.Tasks.Succeeded == 0 {
			continue
		}
		place := s.OutputTo
		if len(s.Key) > 0 {
			place += "KEY/"
		} else if s.Array {
			place += "INDEX/"
		}
		if len(j.Steps) == 1 {
			a.Note("the outputs are in %s", cli.Clean(place))
		} else {
			a.Note("the outputs of step %s are in %s", cli.Clean(s.Name), cli.Clean(place))
		}
	}
}

func cancelInterruptedJob(ctx context.Context, a *cli.App, cl *client.Client, id string) {
	a.Note("cancelling job %s; to continue it later: holdfast job retry %[1]s", id)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), 5*time.Second)
	defer cancel()
	if _, err := cl.CancelJob(ctx, id); err != nil && !client.IsConflict(err) {
		a.Warn("%v\nIt may still run: holdfast job cancel %s", err, id)
	}
}

// WatchJob shows one progress bar until a job finishes, or enough (if set) holds.
func WatchJob(ctx context.Context, a *cli.App, cl *client.Client, id string, enough func(*client.Job) bool) (*client.Job, error) {
	return taskio.Persist(ctx, a, id, func() (*client.Job, error) { return showJobProgress(ctx, a, cl, id, enough) })
}

func showJobProgress(ctx context.Context, a *cli.App, cl *client.Client, id string, enough func(*client.Job) bool) (*client.Job, error) {
	p, said := a.Progress("job "+id), ""
	defer p.Clear()
	j, err := cl.Job(ctx, id)
	if err != nil {
		return nil, err
	}
	a.Reached.Store(true)
	if j.Held {
		a.Warn("job %s is held, and will not finish before: holdfast job release %[1]s", id)
	}
	if !p.On && enough == nil {
		return cl.WaitJob(ctx, id, nil)
	}
	var saidAt time.Time
	return cl.WaitJob(ctx, id, func(j *client.Job) bool {
		a.Reached.Store(true)
		n := j.Tasks
		// The reason to be queued is said once, and an outage or a transfer's progress every few seconds.
		why := ""
		if i := slices.IndexFunc(j.Steps, hasNews); i >= 0 {
			why = j.Steps[i].Reason
		} else if said == "" && n.Running == 0 && (n.Pending == n.Total || j.Steps[0].State == "running") {
			why = j.Steps[0].Reason
		}
		if why != "" && why != said && time.Since(saidAt) > 5*time.Second {
			said = why
			saidAt = time.Now()
			p.Clear()
			a.Note("job %s is waiting: %s", id, cli.Clean(why))
		}
		if p.On {
			const cells = 30
			p.Show(fmt.Sprintf("%s [%-*s] %s", p.What, cells, strings.Repeat("=", cells*n.Finished()/max(n.Total, 1)), taskCounts(n)))
		}
		return enough == nil || !enough(j)
	})
}

// hasNews reports whether a step waits for something other than its turn.
func hasNews(s client.JobStep) bool {
	outage := s.WaitingFor.Is(client.WaitMount, client.WaitRegistry, client.WaitURL, client.WaitStorage, client.WaitDisk)
	return outage || s.Tasks.Running > 0 && s.Reason != ""
}
