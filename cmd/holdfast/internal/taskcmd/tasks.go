package taskcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/clispec"
	"holdfast/cmd/holdfast/internal/jobcmd"
	"holdfast/cmd/holdfast/internal/taskio"
	"holdfast/internal/units"
)

func GetCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "get TASK", Short: "Show a task or job", Args: cli.ExactArgs(1),
		Example:           "  holdfast get t1042\n  holdfast get t1042 --json | jq .result.exit_code",
		ValidArgsFunction: completeTasks(a),
		RunE: func(c *cobra.Command, args []string) error {
			return a.With(func(cl *client.Client) error {
				if cli.IsJobID(args[0]) {
					j, err := cl.Job(c.Context(), args[0])
					if err != nil {
						return cli.PointToWorkspace(c.Context(), cl, err, args[0], "get")
					}
					return a.Emit(j, func() { jobcmd.ShowJob(a, j) })
				}
				t, err := cl.Get(c.Context(), args[0])
				if err != nil {
					return cli.PointToWorkspace(c.Context(), cl, err, args[0], "get")
				}
				return a.Emit(t, func() { showTask(a, t) })
			})
		},
	}
}

func showTask(a *cli.App, t *client.Task) {
	pairs := []string{"ID", t.ID, "Name", t.Name, "State", stateOf(t), "Namespace", t.Namespace, "Owner", t.Owner, "Job", t.Job, "Index", jobcmd.ArrayIndex(t.ArrayIndex), "Key", t.ArrayKey, "Line", t.ArrayLine}
	if t.Workspace != "" {
		pairs = append(pairs, "Workspace", t.Workspace)
	} else if t.Spec != nil {
		pairs = append(pairs, "Command", cli.CommandLine(t.Spec.Command))
	}
	if t.Spec != nil {
		pairs = append(pairs, "Labels", cli.Labels(t.Spec.Labels), "Grants", clispec.GrantsOf(t.Spec), "Used by", t.UsedBy.String())
	}
	if t.Attempt > 0 {
		pairs = append(pairs, "Attempt", attempts(t), "Preempted", jobcmd.Preempted(t.Preemptions), "Node", t.Node, "Members", membersOf(a, t), "Devices", unitsOf(t))
	}
	pairs = append(pairs, "Submitted", cli.Stamp(&t.SubmittedAt), "Started", cli.Stamp(t.StartedAt), "Finished", cli.Stamp(t.FinishedAt), "Retry at", cli.Stamp(t.RetryAt), "Waiting", t.Waiting)
	pairs = append(pairs, liveFields(t)...)
	if r := t.Result; r != nil && (r.Reason != "postponed" || r.Message != t.Waiting) {
		pairs = append(pairs, "Ended", taskio.Ending(t),
			"Usage", fmt.Sprintf("%.2f s CPU, %.2f s wall, %s memory", r.Usage.CPUSeconds, r.Usage.WallSeconds, units.FormatSize(r.Usage.MemoryPeakBytes)),
			"File cache", fileCache(r.Usage),
			"Output", fmt.Sprintf("%s stdout, %s stderr", units.FormatSize(r.StdoutBytes), units.FormatSize(r.StderrBytes)),
			"Egress", taskio.DescribeEgress(r.Egress),
			"Ran without", strings.Join(r.Weaker, ", "), "Not enforced", strings.Join(r.NotEnforced, ", "), "Volumes", volumeUses(r), "Tail", r.Tail, "No tail", r.TailWithheld)
	}
	a.Fields(pairs...)
	if t.Live != nil {
		taskio.HintDenials(a, t, t.Live.Egress)
	}
	taskio.HintResult(a, t)
}

// liveFields shows what a running task has used, and what it has left.
func liveFields(t *client.Task) []string {
	live := t.Live
	if live == nil || t.Spec == nil {
		return nil
	}
	pairs := []string{"Usage", fmt.Sprintf("%.2f s CPU, %s of %s memory", live.CPUSeconds, units.FormatSize(live.MemoryBytes), units.FormatSize(t.Spec.Resources.MemoryBytes))}
	if live.MemoryKills > 0 {
		pairs = append(pairs, "Killed", fmt.Sprintf("%d of its processes, for lack of memory", live.MemoryKills))
	}
	return append(pairs, "Egress", taskio.DescribeEgress(live.Egress), "Deadline", cli.Stamp(live.Deadline))
}

// attempts tells why there was more than one.
func attempts(t *client.Task) string {
	var why []string
	if t.Failures > 0 {
		why = append(why, fmt.Sprintf("%d failed", t.Failures))
	}
	if t.Lost > 0 {
		why = append(why, fmt.Sprintf("%d lost", t.Lost))
	}
	if t.Attempt < 2 || why == nil {
		return fmt.Sprint(t.Attempt)
	}
	return fmt.Sprintf("%d (%s)", t.Attempt, strings.Join(why, ", "))
}

func ListCmd(a *cli.App) *cobra.Command {
	var f client.ListFilter
	var labelWords []string
	var limit int
	var stale, watch time.Duration
	c := &cobra.Command{
		Use: "list", Short: "List tasks, newest first", Args: cli.ExactArgs(0), Aliases: []string{"ls"},
		Long: `List tasks, newest first. --json prints one task per line and --quiet only the
IDs. Both list all matching tasks unless you pass --limit.`,
		Example: `  holdfast list --state running,queued
  holdfast list --search report
  holdfast list --label team=ml --limit 500 --json
  holdfast list -q --state queued | xargs holdfast cancel`,
		RunE: func(c *cobra.Command, _ []string) error {
			var err error
			if f.Labels, err = clispec.ParseLabels(labelWords); err != nil {
				return cli.Usagef("--label: %w", err)
			}
			var opts []client.CallOption
			if c.Flags().Changed("stale") {
				opts = append(opts, client.Stale(stale))
			}
			if limit < 1 || watch < 0 {
				return cli.Usagef("--limit must be positive, and --watch not negative")
			}
			if (a.JSON || a.Quiet) && !c.Flags().Changed("limit") {
				limit = math.MaxInt // "| xargs holdfast cancel" must not miss the 51st
			}
			return a.With(func(cl *client.Client) error {
				ctx := taskio.Watching(c.Context(), a, watch)
				return a.Repeat(ctx, watch, func() error { return list(ctx, a, cl, f, limit, opts) })
			})
		},
	}
	fl := c.Flags()
	fl.StringSliceVar(&f.States, "state", nil, "queued, running, succeeded, failed, cancelled, expired (repeatable)")
	fl.StringArrayVarP(&labelWords, "label", "l", nil, "key=value (repeatable)")
	fl.StringVar(&f.Owner, "owner", "", "filter by the submitting principal")
	fl.StringVar(&f.Name, "name", "", "their name")
	fl.StringVar(&f.Search, "search", "", "part of their name, key or line, in any case")
	fl.BoolVarP(&f.AllNamespaces, "all-namespaces", "A", false, "list the tasks of every namespace")
	oldest := fl.Bool("oldest", false, "oldest first")
	fl.IntVar(&limit, "limit", 50, "maximum number of tasks; --json and --quiet list all by default")
	fl.DurationVar(&stale, "stale", 0, "allow a stale read up to this age, without contacting the leader")
	fl.DurationVar(&watch, "watch", 0, "refresh at this interval")
	c.PreRun = func(*cobra.Command, []string) { f.Newest = !*oldest }
	_ = c.RegisterFlagCompletionFunc("state", cobra.FixedCompletions(
		[]string{"queued", "running", "succeeded", "failed", "cancelled", "expired"}, cobra.ShellCompDirectiveNoFileComp))
	return c
}

func list(ctx context.Context, a *cli.App, cl *client.Client, f client.ListFilter, limit int, opts []client.CallOption) error {
	f.Limit = min(limit, 1000)
	head := []string{"ID", "STATE", "NAME", "OWNER", "ATTEMPT", "NODE", "SUBMITTED", "ENDED"}
	if f.AllNamespaces {
		head = append(head, "NAMESPACE")
	}
	tb := a.Table(head...)
	n, more := 0, false
	for t, err := range cl.List(ctx, f, opts...) {
		if err != nil {
			return err
		}
		if n == limit {
			more = true
			break
		}
		n++
		switch {
		case a.JSON:
			if err := a.EmitLine(t); err != nil {
				return err
			}
		case a.Quiet:
			fmt.Fprintln(a.Out, t.ID)
		default:
			end := ""
			if t.Result != nil {
				end = taskio.Ending(t)
			}
			attempt := ""
			if t.Attempt > 0 {
				attempt = fmt.Sprint(t.Attempt)
			}
			cells := []string{t.ID, stateOf(t), listedName(t), t.Owner, attempt, nodeWithUnits(t), cli.Stamp(&t.SubmittedAt), end, t.Namespace}
			tb.Row(cells[:len(head)]...)
		}
	}
	if !a.JSON && !a.Quiet {
		tb.Print(a.Out)
		if more {
			a.Note("there are more than these %d: give --limit", n)
		}
	}
	return nil
}

// listedName tells the tasks of an array apart.
func listedName(t *client.Task) string {
	if element := cmp.Or(t.ArrayKey, jobcmd.ArrayIndex(t.ArrayIndex)); element != "" {
		return t.Name + "[" + element + "]"
	}
	return t.Name
}

func WaitCmd(a *cli.App) *cobra.Command {
	var timeout time.Duration
	c := &cobra.Command{
		Use: "wait TASK...", Short: "Wait for tasks to finish", Args: cli.SomeIDs,
		Long: `Wait for all the tasks to finish. The exit code is that of the first listed task
that did not succeed, or 0 if all did. --json prints one finished task per line,
in argument order.

` + taskio.TaskExitHelp,
		Example:           "  holdfast wait t1 t2 t3 && echo all succeeded",
		ValidArgsFunction: completeTasks(a),
		RunE: func(c *cobra.Command, args []string) error {
			return cli.NotTheCommands(a.With(func(cl *client.Client) error { return wait(c.Context(), a, cl, args, timeout) }))
		},
	}
	c.Flags().DurationVar(&timeout, "wait-timeout", 0, "give up after this long (exit code 125)")
	return c
}

// maxWaits bounds the requests that wait at the same time.
const maxWaits = 32

func wait(ctx context.Context, a *cli.App, cl *client.Client, ids []string, timeout time.Duration) error {
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, timeout, fmt.Errorf("not all tasks have ended after %v", timeout))
		defer cancel()
	}
	type end struct {
		t   *client.Task
		job *client.Job
		err error
	}
	ends := make([]end, len(ids))
	var wg sync.WaitGroup
	room := make(chan struct{}, maxWaits)
	finished := make([]*client.Task, len(ids))
	if len(ids) > 1 && !slices.ContainsFunc(ids, cli.IsJobID) {
		// Single waits take over what this leaves, and give the errors.
		var err error
		finished, err = cl.WaitAll(ctx, ids)
		taskio.NoteReached(a, err)
	}
	for i, id := range ids {
		if ends[i].t = finished[i]; ends[i].t != nil {
			continue
		}
		wg.Go(func() {
			room <- struct{}{}
			defer func() { <-room }()
			if cli.IsJobID(id) {
				ends[i].job, ends[i].err = taskio.Persist(ctx, a, id, func() (*client.Job, error) { return cl.WaitJob(ctx, id, nil) })
				return
			}
			ends[i].t, ends[i].err = taskio.Persist(ctx, a, id, func() (*client.Task, error) { return cl.Wait(ctx, id) })
		})
	}
	wg.Wait()
	code := cli.ExitOK
	for i, e := range ends {
		if e.err != nil {
			if errors.Is(context.Cause(ctx), context.Canceled) {
				return &cli.ExitError{Code: cli.ExitInterrupted}
			}
			return cli.Exit(cli.ExitSelf, e.err)
		}
		if e.job != nil {
			if err := emitJobLine(a, e.job); err != nil {
				return err
			}
			if jobcmd.JobOutcome(ctx, a, cl, e.job) != nil && code == cli.ExitOK {
				code = cli.ExitFailure
			}
			continue
		}
		if a.JSON {
			if err := a.EmitLine(e.t); err != nil {
				return err
			}
		} else {
			a.Say("%s  %s  %s", ids[i], a.Paint(a.OutTTY, cli.StateColour[e.t.State], e.t.State), cli.Clean(taskio.Ending(e.t)))
			taskio.HintResult(a, e.t)
		}
		if code == cli.ExitOK {
			code = taskio.TaskCode(e.t)
		}
	}
	return cli.Silently(code)
}

func emitJobLine(a *cli.App, j *client.Job) error {
	if a.JSON {
		return a.EmitLine(j)
	}
	a.Say("%s  %s", j.ID, j.State)
	return nil
}

func LogsCmd(a *cli.App) *cobra.Command {
	var o client.OutputOptions
	var stderr, allAttempts bool
	c := &cobra.Command{
		Use: "logs TASK", Short: "Print a task's output", Args: cli.ExactArgs(1), Aliases: []string{"output"},
		Example:           "  holdfast logs t1042\n  holdfast logs -f --stderr t1042",
		ValidArgsFunction: completeTasks(a),
		RunE: func(c *cobra.Command, args []string) error {
			if a.JSON {
				return cli.Usagef("logs prints raw output: omit --json, or use result.tail from 'holdfast get --json'")
			}
			o.Stream = "stdout"
			if stderr {
				o.Stream = "stderr"
			}
			if o.Offset < 0 || o.Attempt < 0 {
				return cli.Usagef("--offset and --attempt must not be negative")
			}
			if allAttempts && (o.Offset != 0 || o.Attempt != 0) {
				return cli.Usagef("--offset and --attempt are for one attempt: omit them or --all-attempts")
			}
			if cli.IsJobID(args[0]) {
				if o.Offset != 0 || o.Attempt != 0 {
					return cli.Usagef("--offset and --attempt need a task: see holdfast job tasks %s", cli.Clean(args[0]))
				}
				return a.With(func(cl *client.Client) error {
					return jobcmd.JobLogs(c.Context(), a, cl, args[0], jobcmd.JobLogOptions{Stderr: stderr, Follow: o.Follow, AllAttempts: allAttempts})
				})
			}
			if allAttempts {
				return a.With(func(cl *client.Client) error { return taskio.AllLogs(c.Context(), a, cl, args[0], o) })
			}
			return a.With(func(cl *client.Client) error { return taskio.Logs(c.Context(), a, cl, args[0], o) })
		},
	}
	f := c.Flags()
	f.BoolVarP(&o.Follow, "follow", "f", false, "stream output until the attempt ends")
	f.BoolVar(&stderr, "stderr", false, "print standard error instead of standard output")
	f.Int64Var(&o.Offset, "offset", 0, "bytes to skip")
	f.IntVar(&o.Attempt, "attempt", 0, "number of the attempt (default the latest)")
	taskio.AddAllAttempts(f, &allAttempts)
	return c
}

// completeTasks offers the newest tasks.
func completeTasks(a *cli.App) cobra.CompletionFunc {
	return func(c *cobra.Command, given []string, _ string) ([]string, cobra.ShellCompDirective) {
		return a.Complete(c, given, func(ctx context.Context, cl *client.Client) (map[string]string, error) {
			l, err := cl.ListPage(ctx, client.ListFilter{Newest: true, Limit: 50}, client.Stale(0))
			if err != nil {
				return nil, err
			}
			out := map[string]string{}
			for _, t := range l.Tasks {
				out[t.ID] = strings.TrimSpace(t.State + " " + t.Name)
			}
			return out, nil
		})
	}
}

func fileCache(u client.Usage) string {
	if u.MemoryCacheBytes == 0 {
		return ""
	}
	return units.FormatSize(u.MemoryCacheBytes) + " besides, which gives way at the memory limit"
}
