package jobcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/clispec"
	"holdfast/cmd/holdfast/internal/taskio"
	"holdfast/internal/units"
)

func JobCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "job", Short: "Run and manage arrays and pipelines", Aliases: []string{"jobs"},
		Long: `A job is a set of steps, each a task or an array of tasks, that the cluster runs
in dependency order. Submit one from a file, or give 'holdfast run' one of
--array, --each-line, --after and --input-from.`,
		Args: cobra.ArbitraryArgs, RunE: cli.Group,
	}
	c.AddCommand(jobSubmitCmd(a), jobListCmd(a), jobWaitCmd(a), jobRetryCmd(a), jobUpdateCmd(a), jobHoldCmd(a), jobReleaseCmd(a), jobTasksCmd(a), jobLogsCmd(a), JobFilesCmd(a), &cobra.Command{
		Use: "get ID", Short: "Show a job's steps, their progress, and the time and memory that they use", Args: cli.ExactArgs(1), Example: "  holdfast job get j12",
		RunE: cli.CallAndPrint(a, getMeasuredJob, func(j measuredJob) { showMeasuredJob(a, j) }),
	}, &cobra.Command{
		Use: "cancel ID", Short: "Cancel a job and its tasks", Args: cli.ExactArgs(1), Example: "  holdfast job cancel j12",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Job, error) {
			return cl.CancelJob(ctx, args[0])
		}, func(j *client.Job) { sayJobState(a, j) }),
	}, &cobra.Command{
		Use: "delete ID", Short: "Delete a finished job with its logs and outputs", Args: cli.ExactArgs(1), Aliases: []string{"rm"},
		Example: "  holdfast job delete j12",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (map[string]string, error) {
			result := map[string]string{"deleted": args[0]}
			ctx = client.WithNotice(ctx, func(notice string) { result["notice"] = notice })
			return result, cl.DeleteJob(ctx, args[0])
		}, func(result map[string]string) {
			a.Say("job %s deleted", result["deleted"])
			if notice := result["notice"]; notice != "" {
				a.Note("%s", cli.Clean(notice))
			}
		}),
	})
	return c
}

func taskCounts(n client.JobCounts) string {
	text := fmt.Sprintf("%d/%d succeeded", n.Succeeded, n.Total)
	if n.SizeUnknown && n.Total == 0 {
		return "not known"
	} else if n.SizeUnknown {
		text = fmt.Sprintf("%d/%d+ succeeded", n.Succeeded, n.Total)
	}
	for i, count := range []int{n.Reused, n.Running, n.Failed, n.Cancelled} {
		if count > 0 {
			text += fmt.Sprintf(", %d %s", count, []string{"of them reused", "running", "failed", "cancelled"}[i])
		}
	}
	if n.Preemptions.Count > 0 {
		text += "; preempted " + Preempted(n.Preemptions)
	}
	return text
}

// Preempted says how often that has happened and what it has cost, or returns "".
func Preempted(p client.Preemptions) string {
	lost := cmp.Or(seconds(p.LostSeconds), "0s")
	switch p.Count {
	case 0:
		return ""
	case 1:
		return fmt.Sprintf("once, %s lost", lost)
	}
	return fmt.Sprintf("%d times, %s lost", p.Count, lost)
}

func sayJobState(a *cli.App, j *client.Job) { a.Say("job %s %s", j.ID, j.State) }

func ShowJob(a *cli.App, j *client.Job) {
	a.Fields("ID", j.ID, "Name", j.Name, "State", stateWithHold(j.State, j.Held), "Namespace", j.Namespace, "Owner", j.Owner, "Schedule", j.Schedule,
		"Tick", cli.Stamp(j.ScheduledAt), "Submitted", cli.Stamp(&j.SubmittedAt), "Finished", cli.Stamp(j.FinishedAt), "Tasks", taskCounts(j.Tasks), "Reuses", strings.Join(append([]string{j.ReusedFrom}, j.AlsoSearched...), " "),
		"Locked", describeLocks(j))
	fmt.Fprintln(a.Out)
	t := a.Table("STEP", "STATE", "TASKS", "NEEDS", "REASON")
	for _, s := range j.Steps {
		tasks := s.Task
		if s.Array {
			tasks = taskCounts(s.Tasks)
		} else if s.Tasks.Reused > 0 {
			tasks += " (reused)"
		}
		t.Row(s.Name, s.State, tasks, strings.Join(slices.Concat(s.Needs, s.Uses), ","), s.Reason)
	}
	t.Print(a.Out)
	gap := "\n"
	for _, s := range j.Steps {
		if len(s.Columns) > 0 {
			fmt.Fprintf(a.Out, "%sColumns of %s: %s\n", gap, cli.Clean(s.Name), cli.Clean(strings.Join(s.Columns, ", ")))
			gap = ""
		}
	}
	warnAboutJob(a, j)
}

func jobSubmitCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "submit FILE", Short: "Submit a job from a file", Args: cli.ExactArgs(1),
		Long: `Submit a job from a YAML or JSON file, or from standard input for "-", and print
its ID. A step is a task spec that may also have needs, inputs_from, after_any,
after_each, array, lines, items, each_from, each_line, each_row, each_file,
separator, header_line, columns, odd_rows, each_input, each_object, key,
partners, batch, max_parallel, max_failures, temporary_outputs, reusable,
serves, ready and ready_timeout; see reference/job-files.md in the manual. An
env beside steps applies to them all. Volumes, mounts, inputs and use_secrets
may be written as in their flags. Local paths are relative to the file:

  steps:
    - name: square
      array: 1-10
      command: [sh, -c, 'echo $((HOLDFAST_ARRAY_INDEX * HOLDFAST_ARRAY_INDEX)) >n']
      outputs: [n]
    - name: report
      inputs_from: [square]
      command: [sh, -c, 'sort -n square/*/n']`,
		Example: "  holdfast job submit pipeline.yaml --wait\n  holdfast job submit pipeline.yaml --reuse j12 --dry-run\n  holdfast job submit pipeline.yaml --reuse all --env filter:MIN_QUALITY=30",
	}
	wait := c.Flags().Bool("wait", false, "wait for the job, and exit with 1 unless it succeeds")
	given := c.Flags().String("idempotency-key", "", "submit at most once per key, even if this command is repeated")
	env := c.Flags().StringArrayP("env", "e", nil, "set a variable in every step, over the file's own, as KEY=value, or in one as STEP:KEY=value; KEY alone copies your value (repeatable)")
	var reuse reuseFlags
	reuse.add(c.Flags())
	c.RunE = func(c *cobra.Command, args []string) error {
		if err := reuse.check(); err != nil {
			return err
		}
		file, err := readJobFile(a, args[0])
		if err != nil {
			return err
		}
		file.spec.Reuse = reuse.chosen()
		if err := overrideEnv(&file.spec, *env); err != nil {
			return err
		}
		for _, step := range file.spec.Steps {
			clispec.WarnAboutScript(a, step, filepath.Dir(file.path))
		}
		return a.With(func(cl *client.Client) error {
			ctx, key := c.Context(), taskio.KeyOf(*given)
			if err := clispec.UploadJob(ctx, a, cl, filepath.Dir(file.path), clispec.Stdin{}, &file.spec); err != nil {
				return err
			}
			if reuse.dryRun {
				return previewJob(ctx, a, cl, file.spec, file.locate)
			}
			j, err := cl.SubmitJob(ctx, file.spec, client.IdempotencyKey(string(key)))
			if err != nil {
				return taskio.Unsure(ctx, a, file.locate(err), key)
			}
			return startedJob(ctx, a, cl, j, *wait)
		})
	}
	return c
}

// startedJob prints a job's ID and optionally waits for it.
func startedJob(ctx context.Context, a *cli.App, cl *client.Client, j *client.Job, wait bool) error {
	clispec.RecordInputs(a, j)
	notePlan(a, j)
	warnAboutJob(a, j)
	if !a.JSON {
		fmt.Fprintln(a.Out, j.ID)
	}
	if !wait {
		return a.Emit(j, func() {})
	}
	return awaitJob(ctx, a, cl, j.ID, func(*client.Job) {})
}

func awaitJob(ctx context.Context, a *cli.App, cl *client.Client, id string, human func(*client.Job)) error {
	j, err := WatchJob(ctx, a, cl, id, nil)
	if err == nil {
		err = a.Emit(j, func() { human(j) })
	}
	if err != nil {
		return err
	}
	return JobOutcome(ctx, a, cl, j)
}

func jobWaitCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "wait ID", Short: "Wait for a job to finish", Args: cli.ExactArgs(1),
		Long: `Wait for a job to finish. The exit code is 0 if it succeeded, 1 if it did not,
and 124 after --timeout. Interrupting the wait leaves the job running.`,
		Example: "  holdfast job wait j12 --timeout 1h",
	}
	timeout := c.Flags().Duration("timeout", 0, "stop waiting after this long (default no limit)")
	c.RunE = func(c *cobra.Command, args []string) error {
		ctx := c.Context()
		if *timeout < 0 {
			return cli.Usagef("--timeout must not be negative")
		} else if *timeout > 0 {
			var cancel func()
			ctx, cancel = context.WithTimeout(ctx, *timeout)
			defer cancel()
		}
		err := a.With(func(cl *client.Client) error {
			return awaitJob(ctx, a, cl, args[0], func(j *client.Job) { sayJobState(a, j) })
		})
		if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return cli.Exit(cli.ExitTimeout, fmt.Errorf("job %s has not finished after %s", args[0], *timeout))
		}
		return err
	}
	return c
}

func jobListCmd(a *cli.App) *cobra.Command {
	var f client.JobFilter
	c := &cobra.Command{
		Use: "list", Short: "List jobs, newest first", Args: cli.ExactArgs(0), Aliases: []string{"ls"},
		Example: "  holdfast job list --state failed\n  holdfast job list --schedule nightly",
	}
	c.Flags().StringVar(&f.State, "state", "", "only this state: waiting, running, succeeded, failed or cancelled")
	c.Flags().StringVar(&f.Schedule, "schedule", "", "only the jobs of this schedule")
	c.Flags().IntVar(&f.Limit, "limit", 50, "most jobs to list, up to 1000")
	c.Flags().StringVar(&f.Cursor, "cursor", "", "continue an earlier list")
	c.RunE = cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, _ []string) (*client.JobList, error) {
		return cl.Jobs(ctx, f)
	}, func(l *client.JobList) {
		columns := []string{"ID", "NAME", "STATE", "TASKS", "SUBMITTED"}
		someWait := slices.ContainsFunc(l.Jobs, func(j client.Job) bool { return j.WaitingFor != nil })
		if someWait && a.OutTTY { // a reason names other jobs and states, which a script's grep would match
			columns = append(columns, "WAITS")
		}
		t := a.Table(columns...)
		for _, j := range l.Jobs {
			row := []string{j.ID, j.Name, stateWithHold(j.State, j.Held), taskCounts(j.Tasks), cli.Stamp(&j.SubmittedAt), ""}
			if why := j.WaitingFor; why != nil {
				row[len(row)-1] = why.Code + ": " + why.Text
			}
			t.Row(row[:len(columns)]...)
		}
		t.PrintThings(a.Out)
		if l.Cursor != "" {
			a.Warn("there are more jobs: raise --limit, or add --cursor %s", l.Cursor)
		}
	})
	return c
}

func jobTasksCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{Use: "tasks ID", Short: "List a job's tasks", Args: cli.ExactArgs(1), Example: "  holdfast job tasks j12 --failed\n  holdfast job tasks j12 --failed --lines >again.txt\n  holdfast job tasks j12 --step align --sort time"}
	var filter client.JobTaskFilter
	c.Flags().StringVar(&filter.Step, "step", "", "only this step")
	c.Flags().StringSliceVar(&filter.States, "state", nil, "queued, running, succeeded, failed, cancelled, expired (repeatable)")
	c.Flags().StringVar(&filter.Search, "search", "", "part of their key or line, in any case")
	c.Flags().StringVar(&filter.Sort, "sort", "", "time or memory: list the 2,000 tasks that took most, in descending order")
	failed := c.Flags().Bool("failed", false, "only the tasks that failed or expired")
	lines := c.Flags().Bool("lines", false, "print only their lines, as --each-line reads them")
	null := c.Flags().BoolP("null", "0", false, "like --lines, but end each in NUL")
	c.RunE = cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (client.JobTaskList, error) {
		list := client.JobTaskList{Tasks: []client.JobTask{}}
		if *failed && filter.Sort != "" && filter.States == nil { // --failed alone must work with servers that cannot filter
			filter.States = []string{"failed", "expired"}
		}
		for t, err := range cl.FindJobTasks(ctx, args[0], filter) {
			if err != nil {
				return list, err
			}
			if !*failed || t.State == "failed" || t.State == "expired" {
				list.Tasks = append(list.Tasks, t)
				if *lines && !*null && (strings.ContainsAny(t.Line, "\r\n") || t.Line != "" && strings.TrimSpace(t.Line) == "") {
					return list, cli.Usagef("the item of task %s is not one line of text: use --null", t.ID)
				}
			}
		}
		if *failed {
			if j, err := cl.Job(ctx, args[0]); err == nil && j.Tasks.Cancelled > 0 {
				a.Warn("this leaves out %d cancelled task(s), which holdfast job retry %s also runs", j.Tasks.Cancelled, j.ID)
			}
		}
		return list, nil
	}, func(l client.JobTaskList) {
		table := a.Table("ID", "STEP", elementHeading(l.Tasks), "STATE", "ENDED", "NODE", "TIME", "PEAK MEMORY", "LINE")
		for _, t := range l.Tasks {
			switch {
			case !*lines && !*null:
				table.Row(t.ID, t.Step, cmp.Or(t.Key, ArrayIndex(t.Index)), stateOfTask(t), howItEnded(t), t.Node, runTime(t), peakMemory(t), t.Line)
			case t.Line == "":
				a.Warn("task %s has no line, or it has expired", t.ID)
			case *null:
				fmt.Fprint(a.Out, t.Line, "\x00")
			case a.OutTTY:
				fmt.Fprintln(a.Out, cli.Clean(t.Line))
			default:
				fmt.Fprintln(a.Out, t.Line)
			}
		}
		if !*lines && !*null {
			table.PrintThings(a.Out)
			warnOfResults(a, l.Tasks)
		}
	})
	return c
}

func elementHeading(tasks []client.JobTask) string {
	if slices.ContainsFunc(tasks, func(t client.JobTask) bool { return t.Key != "" }) {
		return "KEY"
	}
	return "INDEX"
}

func ArrayIndex(index *int64) string {
	if index == nil {
		return ""
	}
	return strconv.FormatInt(*index, 10)
}

// onJobStep adds --step to a command, and runs f with the job once it has that step.
func onJobStep(a *cli.App, c *cobra.Command, f func(ctx context.Context, cl *client.Client, j *client.Job, step string) error) *cobra.Command {
	step := c.Flags().String("step", "", "only this step")
	c.RunE = func(c *cobra.Command, args []string) error {
		return a.With(func(cl *client.Client) error {
			j, err := cl.Job(c.Context(), args[0])
			switch {
			case err != nil:
				return err
			case *step != "" && !slices.ContainsFunc(j.Steps, func(s client.JobStep) bool { return s.Name == *step }):
				return cli.Usagef("job %s has no step %q: see holdfast job get %[1]s", j.ID, *step)
			}
			return f(c.Context(), cl, j, *step)
		})
	}
	return c
}

func runTime(t client.JobTask) string {
	d := time.Duration(t.WallSeconds * float64(time.Second))
	switch {
	case d == 0:
		return ""
	case d < 10*time.Second:
		return d.Round(time.Millisecond).String()
	}
	return d.Round(time.Second).String()
}

func peakMemory(t client.JobTask) string {
	if t.MemoryPeakBytes == 0 {
		return ""
	}
	return units.FormatSize(t.MemoryPeakBytes)
}
