package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"holdfast/client"
)

func (a *app) getCmd() *cobra.Command {
	return &cobra.Command{
		Use: "get TASK", Short: "Show a task or job", Args: exactArgs(1),
		Example:           "  holdfast get t1042\n  holdfast get t1042 --json | jq .result.exit_code",
		ValidArgsFunction: a.completeTasks,
		RunE: func(c *cobra.Command, args []string) error {
			return a.with(func(cl *client.Client) error {
				if isJobID(args[0]) {
					j, err := cl.Job(c.Context(), args[0])
					if err != nil {
						return pointToWorkspace(c.Context(), cl, err, args[0], "get")
					}
					return a.emit(j, func() { a.showJob(j) })
				}
				t, err := cl.Get(c.Context(), args[0])
				if err != nil {
					return pointToWorkspace(c.Context(), cl, err, args[0], "get")
				}
				return a.emit(t, func() { a.showTask(t) })
			})
		},
	}
}

func (a *app) showTask(t *client.Task) {
	pairs := []string{"ID", t.ID, "Name", t.Name, "State", t.State, "Namespace", t.Namespace, "Owner", t.Owner, "Job", t.Job, "Index", arrayIndex(t.ArrayIndex), "Line", t.ArrayLine}
	if t.Workspace != "" {
		pairs = append(pairs, "Workspace", t.Workspace)
	} else if t.Spec != nil {
		pairs = append(pairs, "Command", commandLine(t.Spec.Command))
	}
	if t.Spec != nil {
		pairs = append(pairs, "Labels", labels(t.Spec.Labels), "Grants", grantsOf(t.Spec))
	}
	if t.Attempt > 0 {
		pairs = append(pairs, "Attempt", attempts(t), "Node", t.Node)
	}
	pairs = append(pairs, "Submitted", stamp(&t.SubmittedAt), "Started", stamp(t.StartedAt), "Finished", stamp(t.FinishedAt), "Retry at", stamp(t.RetryAt), "Waiting", t.Waiting)
	if r := t.Result; r != nil {
		pairs = append(pairs, "Ended", ending(t),
			"Usage", fmt.Sprintf("%.2f s CPU, %.2f s wall, %s memory", r.Usage.CPUSeconds, r.Usage.WallSeconds, size(r.Usage.MemoryPeakBytes)),
			"Output", fmt.Sprintf("%s stdout, %s stderr", size(r.StdoutBytes), size(r.StderrBytes)),
			"Egress", describeEgress(r.Egress),
			"Ran without", strings.Join(r.Weaker, ", "), "Not enforced", strings.Join(r.NotEnforced, ", "), "Tail", r.Tail)
	}
	a.fields(pairs...)
	a.hintResult(t)
}

// attempts tells why there was more than one.
func attempts(t *client.Task) string {
	var why []string
	if t.Failures > 0 {
		why = append(why, fmt.Sprintf("%d failed", t.Failures))
	}
	if t.Lost > 0 {
		why = append(why, fmt.Sprintf("%d lost with their node", t.Lost))
	}
	if t.Attempt < 2 || why == nil {
		return fmt.Sprint(t.Attempt)
	}
	return fmt.Sprintf("%d (%s)", t.Attempt, strings.Join(why, ", "))
}

// commandLine prints arguments so that a shell would read them back.
func commandLine(args []string) string {
	var out []string
	for _, s := range args {
		if s == "" || strings.ContainsAny(s, " \t\n'\"\\$&|;<>()*?[]#~`!{}") {
			s = "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
		}
		out = append(out, s)
	}
	return strings.Join(out, " ")
}

func (a *app) listCmd() *cobra.Command {
	var f client.ListFilter
	var labelWords []string
	var limit int
	var stale, watch time.Duration
	c := &cobra.Command{
		Use: "list", Short: "List tasks, newest first", Args: exactArgs(0), Aliases: []string{"ls"},
		Long: `List tasks, newest first. --json prints one task per line and --quiet only the
IDs. Both list all matching tasks unless you pass --limit.`,
		Example: `  holdfast list --state running,queued
  holdfast list --search report
  holdfast list --label team=ml --limit 500 --json
  holdfast list -q --state queued | xargs holdfast cancel`,
		RunE: func(c *cobra.Command, _ []string) error {
			var err error
			if f.Labels, err = parseLabels(labelWords); err != nil {
				return usagef("--label: %w", err)
			}
			var opts []client.CallOption
			if c.Flags().Changed("stale") {
				opts = append(opts, client.Stale(stale))
			}
			if limit < 1 || watch < 0 {
				return usagef("--limit must be positive, and --watch not negative")
			}
			if (a.json || a.quiet) && !c.Flags().Changed("limit") {
				limit = math.MaxInt // "| xargs holdfast cancel" must not miss the 51st
			}
			return a.with(func(cl *client.Client) error {
				return a.repeat(c.Context(), watch, func() error { return a.list(c.Context(), cl, f, limit, opts) })
			})
		},
	}
	fl := c.Flags()
	fl.StringSliceVar(&f.States, "state", nil, "queued, running, succeeded, failed, cancelled, expired (repeatable)")
	fl.StringArrayVarP(&labelWords, "label", "l", nil, "key=value (repeatable)")
	fl.StringVar(&f.Owner, "owner", "", "filter by the submitting principal")
	fl.StringVar(&f.Name, "name", "", "their name")
	fl.StringVar(&f.Search, "search", "", "part of their name, in any case")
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

// repeat runs f once, or every interval until ctx ends.
func (a *app) repeat(ctx context.Context, every time.Duration, f func() error) error {
	if every == 0 {
		return f()
	}
	tick := time.NewTicker(max(every, 100*time.Millisecond))
	defer tick.Stop()
	for {
		if a.outTTY && !a.json {
			fmt.Fprint(a.out, "\x1b[H\x1b[2J") // home and clear
		}
		if err := f(); err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
		}
	}
}

func (a *app) list(ctx context.Context, cl *client.Client, f client.ListFilter, limit int, opts []client.CallOption) error {
	f.Limit = min(limit, 1000)
	head := []string{"ID", "STATE", "NAME", "OWNER", "ATTEMPT", "NODE", "SUBMITTED", "ENDED"}
	if f.AllNamespaces {
		head = append(head, "NAMESPACE")
	}
	tb := a.table(head...)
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
		case a.json:
			if err := a.emitLine(t); err != nil {
				return err
			}
		case a.quiet:
			fmt.Fprintln(a.out, t.ID)
		default:
			end := ""
			if t.Result != nil {
				end = ending(t)
			}
			attempt := ""
			if t.Attempt > 0 {
				attempt = fmt.Sprint(t.Attempt)
			}
			cells := []string{t.ID, t.State, t.Name, t.Owner, attempt, t.Node, stamp(&t.SubmittedAt), end, t.Namespace}
			tb.row(cells[:len(head)]...)
		}
	}
	if !a.json && !a.quiet {
		tb.print(a.out)
		if more {
			a.note("there are more than these %d: give --limit", n)
		}
	}
	return nil
}

func (a *app) waitCmd() *cobra.Command {
	var timeout time.Duration
	c := &cobra.Command{
		Use: "wait TASK...", Short: "Wait for tasks to finish", Args: someIDs,
		Long: `Wait for all the tasks to finish. The exit code is that of the first listed task
that did not succeed, or 0 if all did. --json prints one finished task per line,
in argument order.

` + taskExitHelp,
		Example:           "  holdfast wait t1 t2 t3 && echo all succeeded",
		ValidArgsFunction: a.completeTasks,
		RunE: func(c *cobra.Command, args []string) error {
			return notTheCommands(a.with(func(cl *client.Client) error { return a.wait(c.Context(), cl, args, timeout) }))
		},
	}
	c.Flags().DurationVar(&timeout, "wait-timeout", 0, "give up after this long (exit code 125)")
	return c
}

// maxWaits bounds the requests that wait at the same time.
const maxWaits = 32

func (a *app) wait(ctx context.Context, cl *client.Client, ids []string, timeout time.Duration) error {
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
	if len(ids) > 1 && !slices.ContainsFunc(ids, isJobID) {
		// Single waits take over what this leaves, as on an older node, and give the errors.
		finished, _ = cl.WaitAll(ctx, ids)
	}
	for i, id := range ids {
		if ends[i].t = finished[i]; ends[i].t != nil {
			continue
		}
		wg.Go(func() {
			room <- struct{}{}
			defer func() { <-room }()
			if isJobID(id) {
				ends[i].job, ends[i].err = persist(ctx, a, id, func() (*client.Job, error) { return cl.WaitJob(ctx, id, nil) })
				return
			}
			ends[i].t, ends[i].err = persist(ctx, a, id, func() (*client.Task, error) { return cl.Wait(ctx, id) })
		})
	}
	wg.Wait()
	code := exitOK
	for i, e := range ends {
		if e.err != nil {
			if errors.Is(context.Cause(ctx), context.Canceled) {
				return &exitError{code: exitInterrupted}
			}
			return &exitError{exitSelf, e.err}
		}
		if e.job != nil {
			if err := a.emitJobLine(e.job); err != nil {
				return err
			}
			if a.jobOutcome(ctx, cl, e.job) != nil && code == exitOK {
				code = exitFailure
			}
			continue
		}
		if a.json {
			if err := a.emitLine(e.t); err != nil {
				return err
			}
		} else {
			a.say("%s  %s  %s", ids[i], a.paint(a.outTTY, stateColour[e.t.State], e.t.State), clean(ending(e.t)))
			a.hintResult(e.t)
		}
		if code == exitOK {
			code = taskCode(e.t)
		}
	}
	return silently(code)
}

func (a *app) emitJobLine(j *client.Job) error {
	if a.json {
		return a.emitLine(j)
	}
	a.say("%s  %s", j.ID, j.State)
	return nil
}

func (a *app) logsCmd() *cobra.Command {
	var o client.OutputOptions
	var stderr bool
	c := &cobra.Command{
		Use: "logs TASK", Short: "Print a task's output", Args: exactArgs(1), Aliases: []string{"output"},
		Example:           "  holdfast logs t1042\n  holdfast logs -f --stderr t1042",
		ValidArgsFunction: a.completeTasks,
		RunE: func(c *cobra.Command, args []string) error {
			if a.json {
				return usagef("logs prints raw output: omit --json, or use result.tail from 'holdfast get --json'")
			}
			o.Stream = "stdout"
			if stderr {
				o.Stream = "stderr"
			}
			if o.Offset < 0 || o.Attempt < 0 {
				return usagef("--offset and --attempt must not be negative")
			}
			if isJobID(args[0]) {
				if o.Offset != 0 || o.Attempt != 0 {
					return usagef("--offset and --attempt need a task: see holdfast job tasks %s", clean(args[0]))
				}
				return a.with(func(cl *client.Client) error {
					return a.jobLogs(c.Context(), cl, args[0], jobLogOptions{stderr: stderr, follow: o.Follow})
				})
			}
			return a.with(func(cl *client.Client) error { return a.logs(c.Context(), cl, args[0], o) })
		},
	}
	f := c.Flags()
	f.BoolVarP(&o.Follow, "follow", "f", false, "stream output until the attempt ends")
	f.BoolVar(&stderr, "stderr", false, "print standard error instead of standard output")
	f.Int64Var(&o.Offset, "offset", 0, "bytes to skip")
	f.IntVar(&o.Attempt, "attempt", 0, "number of the attempt (default the latest)")
	return c
}

func (a *app) cancelCmd() *cobra.Command {
	return &cobra.Command{
		Use: "cancel TASK...", Short: "Cancel tasks", Args: someIDs,
		Long: `Cancel tasks. A running task gets SIGTERM, then SIGKILL after its grace period.
Use 'holdfast wait' to wait for it to stop.`,
		Example:           "  holdfast cancel t1042 t1043",
		ValidArgsFunction: a.completeTasks,
		RunE: func(c *cobra.Command, args []string) error {
			return a.with(func(cl *client.Client) error {
				outcome := a.cancelAll(c.Context(), cl, slices.DeleteFunc(slices.Clone(args), isJobID))
				return a.each(args, func(id string) error {
					if isJobID(id) {
						j, err := cl.CancelJob(c.Context(), id)
						if err != nil {
							return err
						}
						return a.emitJobLine(j)
					}
					t, err := outcome(id)
					if err != nil {
						return err
					}
					if a.json {
						return a.emitLine(t)
					}
					a.say("%s  %s", t.ID, t.State)
					return nil
				})
			})
		},
	}
}

// each runs f for every argument, prints the failures of all but the first
// and returns that one.
func (a *app) each(args []string, f func(string) error) error {
	var first error
	for _, arg := range args {
		err := f(arg)
		if err != nil && first != nil {
			a.warn("%s", clean(err.Error()))
		} else if err != nil {
			first = err
		}
	}
	return first
}

// completeTasks offers the newest tasks.
func (a *app) completeTasks(c *cobra.Command, given []string, _ string) ([]string, cobra.ShellCompDirective) {
	return a.complete(c, given, func(ctx context.Context, cl *client.Client) (map[string]string, error) {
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

// completionTime bounds the wait of someone who pressed Tab.
const completionTime = 2 * time.Second

func (a *app) complete(c *cobra.Command, given []string, find func(context.Context, *client.Client) (map[string]string, error)) ([]string, cobra.ShellCompDirective) {
	const none = cobra.ShellCompDirectiveNoFileComp
	cl, err := a.connect()
	if err != nil {
		return nil, none
	}
	defer cl.Close()
	parent := c.Context()
	if parent == nil {
		parent = context.Background()
	}
	ctx, cancel := context.WithTimeout(parent, completionTime)
	defer cancel()
	found, err := find(ctx, cl)
	if err != nil {
		return nil, none
	}
	var out []string
	for _, id := range slices.Sorted(maps.Keys(found)) {
		if !slices.Contains(given, id) {
			out = append(out, id+"\t"+clean(found[id]))
		}
	}
	return out, none
}
