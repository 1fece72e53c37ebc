package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/client"
)

func init() { registerCommand("work", (*app).jobCmd) }

func (a *app) jobCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "job", Short: "Run and manage arrays and pipelines", Aliases: []string{"jobs"},
		Long: `A job is a set of steps, each a task or an array of tasks, that the cluster runs
in dependency order. Submit one from a file, or give 'holdfast run' one of
--array, --each-line, --after and --input-from.`,
		Args: cobra.ArbitraryArgs, RunE: group,
	}
	c.AddCommand(a.jobSubmitCmd(), a.jobListCmd(), a.jobWaitCmd(), a.jobRetryCmd(), a.jobUpdateCmd(), a.jobTasksCmd(), a.jobLogsCmd(), a.jobFilesCmd(), &cobra.Command{
		Use: "get ID", Short: "Show a job's steps and progress", Args: exactArgs(1), Example: "  holdfast job get j12",
		RunE: callAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Job, error) {
			return cl.Job(ctx, args[0])
		}, a.showJob),
	}, &cobra.Command{
		Use: "cancel ID", Short: "Cancel a job and its tasks", Args: exactArgs(1), Example: "  holdfast job cancel j12",
		RunE: callAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Job, error) {
			return cl.CancelJob(ctx, args[0])
		}, a.sayJobState),
	}, &cobra.Command{
		Use: "delete ID", Short: "Delete a finished job with its logs and outputs", Args: exactArgs(1), Aliases: []string{"rm"},
		Example: "  holdfast job delete j12",
		RunE: callAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (map[string]string, error) {
			return map[string]string{"deleted": args[0]}, cl.DeleteJob(ctx, args[0])
		}, func(result map[string]string) { a.say("job %s deleted", result["deleted"]) }),
	})
	return c
}

func taskCounts(n client.JobCounts) string {
	text := fmt.Sprintf("%d/%d succeeded", n.Succeeded, n.Total)
	for i, count := range []int{n.Running, n.Failed, n.Cancelled} {
		if count > 0 {
			text += fmt.Sprintf(", %d %s", count, []string{"running", "failed", "cancelled"}[i])
		}
	}
	return text
}

func (a *app) sayJobState(j *client.Job) { a.say("job %s %s", j.ID, j.State) }

func (a *app) showJob(j *client.Job) {
	a.fields("ID", j.ID, "Name", j.Name, "State", j.State, "Namespace", j.Namespace, "Owner", j.Owner, "Schedule", j.Schedule,
		"Tick", stamp(j.ScheduledAt), "Submitted", stamp(&j.SubmittedAt), "Finished", stamp(j.FinishedAt), "Tasks", taskCounts(j.Tasks))
	fmt.Fprintln(a.out)
	t := a.table("STEP", "STATE", "TASKS", "NEEDS", "REASON")
	for _, s := range j.Steps {
		tasks := s.Task
		if s.Array {
			tasks = taskCounts(s.Tasks)
		}
		t.row(s.Name, s.State, tasks, strings.Join(s.Needs, ","), s.Reason)
	}
	t.print(a.out)
	a.warnAboutJob(j)
}

func (a *app) jobSubmitCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "submit FILE", Short: "Submit a job from a file", Args: exactArgs(1),
		Long: `Submit a job from a YAML or JSON file, or from standard input for "-", and print
its ID. A step is a task spec that may also have needs, inputs_from, after_any,
after_each, array, lines, each_line, max_parallel and max_failures. Local paths
are relative to the file:

  steps:
    - name: square
      array: 1-10
      command: [sh, -c, 'echo $((HOLDFAST_ARRAY_INDEX * HOLDFAST_ARRAY_INDEX)) >n']
      outputs: [n]
    - name: report
      inputs_from: [square]
      command: [sh, -c, 'sort -n square/*/n']`,
		Example: "  holdfast job submit pipeline.yaml --wait",
	}
	wait := c.Flags().Bool("wait", false, "wait for the job, and exit with 1 unless it succeeds")
	given := c.Flags().String("idempotency-key", "", "submit at most once per key, even if this command is repeated")
	c.RunE = func(c *cobra.Command, args []string) error {
		file, err := a.readJobFile(args[0])
		if err != nil {
			return err
		}
		for _, step := range file.spec.Steps {
			a.warnAboutScript(step, filepath.Dir(file.path))
		}
		return a.with(func(cl *client.Client) error {
			ctx, key := c.Context(), keyOf(*given)
			if err := a.uploadJob(ctx, cl, filepath.Dir(file.path), nil, &file.spec); err != nil {
				return err
			}
			j, err := cl.SubmitJob(ctx, file.spec, client.IdempotencyKey(string(key)))
			if err != nil {
				return a.unsure(ctx, file.locate(err), key)
			}
			return a.startedJob(ctx, cl, j, *wait)
		})
	}
	return c
}

// startedJob prints a job's ID and optionally waits for it.
func (a *app) startedJob(ctx context.Context, cl *client.Client, j *client.Job, wait bool) error {
	a.recordInputs(j)
	a.warnAboutJob(j)
	if !a.json {
		fmt.Fprintln(a.out, j.ID)
	}
	if !wait {
		return a.emit(j, func() {})
	}
	return a.awaitJob(ctx, cl, j.ID, func(*client.Job) {})
}

func (a *app) awaitJob(ctx context.Context, cl *client.Client, id string, human func(*client.Job)) error {
	j, err := a.watchJob(ctx, cl, id, nil)
	if err == nil {
		err = a.emit(j, func() { human(j) })
	}
	if err != nil {
		return err
	}
	return a.jobOutcome(ctx, cl, j)
}

func (a *app) jobWaitCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "wait ID", Short: "Wait for a job to finish", Args: exactArgs(1),
		Long: `Wait for a job to finish. The exit code is 0 if it succeeded, 1 if it did not,
and 124 after --timeout. Interrupting the wait leaves the job running.`,
		Example: "  holdfast job wait j12 --timeout 1h",
	}
	timeout := c.Flags().Duration("timeout", 0, "stop waiting after this long (default no limit)")
	c.RunE = func(c *cobra.Command, args []string) error {
		ctx := c.Context()
		if *timeout < 0 {
			return usagef("--timeout must not be negative")
		} else if *timeout > 0 {
			var cancel func()
			ctx, cancel = context.WithTimeout(ctx, *timeout)
			defer cancel()
		}
		err := a.with(func(cl *client.Client) error { return a.awaitJob(ctx, cl, args[0], a.sayJobState) })
		if err != nil && errors.Is(ctx.Err(), context.DeadlineExceeded) {
			return &exitError{exitTimeout, fmt.Errorf("job %s has not finished after %s", args[0], *timeout)}
		}
		return err
	}
	return c
}

func (a *app) jobListCmd() *cobra.Command {
	var f client.JobFilter
	c := &cobra.Command{
		Use: "list", Short: "List jobs, newest first", Args: exactArgs(0), Aliases: []string{"ls"},
		Example: "  holdfast job list --state failed\n  holdfast job list --schedule nightly",
	}
	c.Flags().StringVar(&f.State, "state", "", "only this state: waiting, running, succeeded, failed or cancelled")
	c.Flags().StringVar(&f.Schedule, "schedule", "", "only the jobs of this schedule")
	c.Flags().IntVar(&f.Limit, "limit", 50, "most jobs to list, up to 1000")
	c.Flags().StringVar(&f.Cursor, "cursor", "", "continue an earlier list")
	c.RunE = callAndPrint(a, func(ctx context.Context, cl *client.Client, _ []string) (*client.JobList, error) {
		return cl.Jobs(ctx, f)
	}, func(l *client.JobList) {
		t := a.table("ID", "NAME", "STATE", "TASKS", "SUBMITTED")
		for _, j := range l.Jobs {
			t.row(j.ID, j.Name, j.State, taskCounts(j.Tasks), stamp(&j.SubmittedAt))
		}
		t.printThings(a.out)
		if l.Cursor != "" {
			a.warn("there are more jobs: raise --limit, or add --cursor %s", l.Cursor)
		}
	})
	return c
}

func (a *app) jobTasksCmd() *cobra.Command {
	c := &cobra.Command{Use: "tasks ID", Short: "List a job's tasks", Args: exactArgs(1), Example: "  holdfast job tasks j12 --failed\n  holdfast job tasks j12 --failed --lines >again.txt"}
	failed := c.Flags().Bool("failed", false, "only the tasks that failed or expired")
	lines := c.Flags().Bool("lines", false, "print only their lines, as --each-line reads them")
	null := c.Flags().BoolP("null", "0", false, "like --lines, but end each in NUL")
	c.RunE = callAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (client.JobTaskList, error) {
		list := client.JobTaskList{Tasks: []client.JobTask{}}
		for t, err := range cl.JobTasks(ctx, args[0]) {
			if err != nil {
				return list, err
			}
			if !*failed || t.State == "failed" || t.State == "expired" {
				list.Tasks = append(list.Tasks, t)
				if *lines && !*null && (strings.ContainsAny(t.Line, "\r\n") || t.Line != "" && strings.TrimSpace(t.Line) == "") {
					return list, usagef("the item of task %s is not one line of text: use --null", t.ID)
				}
			}
		}
		if *failed {
			if j, err := cl.Job(ctx, args[0]); err == nil && j.Tasks.Cancelled > 0 {
				a.warn("this leaves out %d cancelled task(s), which holdfast job retry %s also runs", j.Tasks.Cancelled, j.ID)
			}
		}
		return list, nil
	}, func(l client.JobTaskList) {
		table := a.table("ID", "STEP", "INDEX", "STATE", "ENDED", "NODE", "TIME", "PEAK MEMORY", "LINE")
		for _, t := range l.Tasks {
			switch {
			case !*lines && !*null:
				table.row(t.ID, t.Step, arrayIndex(t.Index), t.State, howItEnded(t), t.Node, runTime(t), peakMemory(t), t.Line)
			case t.Line == "":
				a.warn("task %s has no line, or it has expired", t.ID)
			case *null:
				fmt.Fprint(a.out, t.Line, "\x00")
			case a.outTTY:
				fmt.Fprintln(a.out, clean(t.Line))
			default:
				fmt.Fprintln(a.out, t.Line)
			}
		}
		if !*lines && !*null {
			table.printThings(a.out)
		}
	})
	return c
}

func arrayIndex(index *int64) string {
	if index == nil {
		return ""
	}
	return strconv.FormatInt(*index, 10)
}

// onJobStep adds --step to a command, and runs f with the job once it has that step.
func (a *app) onJobStep(c *cobra.Command, f func(ctx context.Context, cl *client.Client, j *client.Job, step string) error) *cobra.Command {
	step := c.Flags().String("step", "", "only this step")
	c.RunE = func(c *cobra.Command, args []string) error {
		return a.with(func(cl *client.Client) error {
			j, err := cl.Job(c.Context(), args[0])
			switch {
			case err != nil:
				return err
			case *step != "" && !slices.ContainsFunc(j.Steps, func(s client.JobStep) bool { return s.Name == *step }):
				return usagef("job %s has no step %q: see holdfast job get %[1]s", j.ID, *step)
			case !j.Terminal() && (c.Flag("follow") == nil || !c.Flag("follow").Changed):
				a.note("job %s is still %s, so this may be incomplete", j.ID, j.State)
			}
			return f(c.Context(), cl, j, *step)
		})
	}
	return c
}

func (a *app) jobFilesCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "files ID", Short: "Download a job's outputs", Args: exactArgs(1),
		Long: `Download the outputs of a job's succeeded tasks into DIR/STEP, or DIR/STEP/INDEX
for an array. STEP is left out if there is only one, or with --step.`,
		Example: "  holdfast job files j12 --to results",
	}
	to := c.Flags().String("to", "", "`directory` to download into (default the job's ID)")
	return a.onJobStep(c, func(ctx context.Context, cl *client.Client, j *client.Job, step string) error {
		if *to == "" {
			*to = j.ID
		}
		files, err := a.jobFiles(ctx, cl, j, step, *to)
		if err != nil {
			return err
		}
		return a.emit(map[string]any{"folder": *to, "files": files}, func() { a.say("%s: %d files", *to, files) })
	})
}
