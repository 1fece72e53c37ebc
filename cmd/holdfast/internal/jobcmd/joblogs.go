package jobcmd

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/taskio"
)

type JobLogOptions struct {
	step                   string
	Stderr, Follow, prefix bool
	AllAttempts, failed    bool
	keys                   []string
}

func jobLogsCmd(a *cli.App) *cobra.Command {
	var o JobLogOptions
	c := &cobra.Command{
		Use: "logs ID", Short: "Print the output of a job's finished tasks in order", Args: cli.ExactArgs(1),
		Example: "  holdfast job logs j12 --step report\n  holdfast job logs j12 --key liver7\n  holdfast job logs j12 --stderr --prefix --follow",
	}
	c.Flags().BoolVar(&o.Stderr, "stderr", false, "print standard error instead of standard output")
	c.Flags().BoolVarP(&o.Follow, "follow", "f", false, "print each further task's output when it ends, until the job does")
	taskio.AddAllAttempts(c.Flags(), &o.AllAttempts)
	c.Flags().BoolVar(&o.failed, "failed", false, "only the tasks that failed")
	c.Flags().BoolVar(&o.prefix, "prefix", false, "start each line with its task's step, and its key or its index and item")
	c.Flags().StringArrayVar(&o.keys, "key", nil, "only the tasks with this `key`, or whose key starts with these values, as in liver7 or liver7,L1 (repeatable)")
	return onJobStep(a, c, func(ctx context.Context, cl *client.Client, j *client.Job, step string) error {
		if a.JSON {
			return cli.Usagef("job logs prints raw output: omit --json, or use 'holdfast job tasks --json'")
		}
		o.step = step
		if !j.Terminal() && !o.Follow {
			a.Note("job %s is still %s, so this may be incomplete", j.ID, j.State)
		}
		if len(o.keys) > 0 && !slices.ContainsFunc(j.Steps, func(s client.JobStep) bool { return len(s.Key) > 0 }) {
			return cli.Usagef("--key: no step of job %s has a key", j.ID)
		}
		return JobLogs(ctx, a, cl, j.ID, o)
	})
}

// taskLabel names a job's task as its user knows it.
func taskLabel(t client.JobTask) string {
	switch {
	case t.Key != "":
		return fmt.Sprintf("%s[%.200s]", t.Step, cli.Clean(t.Key))
	case t.Line != "":
		return fmt.Sprintf("%s[%d] %.200q", t.Step, *t.Index, t.Line)
	case t.Index != nil:
		return fmt.Sprintf("%s[%d]", t.Step, *t.Index)
	}
	return t.Step
}

// errStdoutCut is returned after all output has been printed.
var errStdoutCut = errors.New("stdout is truncated")

// jobLogPrinter prints each task of a job once, over any number of listings.
type jobLogPrinter struct {
	JobLogOptions
	printed           map[string]bool
	gone, cut, warned []client.JobTask
	resumed           []client.JobTask // whose earlier output was left out
	incomplete        []error          // of those whose earlier output could not be read
	cancelled         int              // of printed
	stopping          []string         // the IDs of those that may print more
	waited            time.Duration    // for them
	listed            bool             // any task, in any state
}

// JobLogs prints the output of a job's finished tasks, or one step's, in order.
func JobLogs(ctx context.Context, a *cli.App, cl *client.Client, id string, o JobLogOptions) error {
	p := jobLogPrinter{JobLogOptions: o, printed: map[string]bool{}}
	cancelledBefore := 0 // at the last listing; it includes elements that never had a task
	for more := true; more; {
		_, err := taskio.Persist(ctx, a, id, func() (j *client.Job, err error) {
			if more = false; o.Follow {
				if j, err = cl.WaitJob(ctx, id, func(*client.Job) bool { return false }); err != nil {
					return nil, err
				}
				if more = !j.Terminal(); more && o.step == "" && j.Tasks.Succeeded+j.Tasks.Failed == len(p.printed)-p.cancelled && j.Tasks.Cancelled <= cancelledBefore {
					return j, nil
				}
				cancelledBefore = j.Tasks.Cancelled
			}
			return j, p.print(ctx, a, cl, id)
		})
		if err != nil {
			return err
		}
		if more && len(p.printed) > 10_000 { // a listing takes a request for every 2,000
			select {
			case <-ctx.Done():
			case <-time.After(time.Duration(len(p.printed)) * time.Millisecond / 4):
			}
		}
	}
	if len(p.keys) > 0 && !p.listed {
		return fmt.Errorf("job %s has created no task with the key %.200q: see holdfast job tasks %[1]s", id, p.keys[0])
	}
	cutStdout := slices.DeleteFunc(slices.Clone(p.cut), func(t client.JobTask) bool { return !t.StdoutIncomplete })
	failsForCut := len(cutStdout) > 0 && !o.Stderr && taskio.KeepsStdout(a)
	if len(p.cut) > 0 && !failsForCut {
		advice := "raise --output-limit"
		if p.cut[0].TruncatedByNode {
			advice = cli.Clean(p.cut[0].Message)
		}
		a.Warn("the output of %d of the tasks is truncated, starting with %s: %s", len(p.cut), taskLabel(p.cut[0]), advice)
	}
	warnOfResults(a, p.warned)
	if len(p.resumed) > 0 {
		a.Warn("%d of the tasks resumed, starting with %s, and the output of their earlier attempts is left out\nTo print it too: holdfast job logs %s",
			len(p.resumed), taskLabel(p.resumed[0]), p.withAllAttempts(id))
	}
	if len(p.gone) > 0 {
		return fmt.Errorf("the logs of %d tasks of job %s are no longer retained", len(p.gone), id)
	}
	if len(p.stopping) > 0 {
		return fmt.Errorf("%d cancelled task(s) of job %s have not stopped yet, and may print more: see holdfast get %s", len(p.stopping), id, p.stopping[0])
	}
	if len(p.incomplete) > 0 {
		return fmt.Errorf("the earlier output of %d tasks of job %s is incomplete, starting with %w", len(p.incomplete), id, p.incomplete[0])
	}
	if failsForCut {
		first := cutStdout[0]
		return cli.Exit(cli.ExitSelf, fmt.Errorf("%w in %d of the tasks, starting with %s: %s",
			errStdoutCut, len(cutStdout), taskLabel(first), taskio.CutAdvice(first.TruncatedByNode, first.Message)))
	}
	return nil
}

// withAllAttempts returns the arguments of job logs that print the same stream of every attempt.
func (o JobLogOptions) withAllAttempts(id string) string {
	if o.Stderr {
		return id + " --stderr --all-attempts"
	}
	return id + " --all-attempts"
}

// printEarlier prints what a task's earlier attempts wrote, or notes that it is left out.
func (p *jobLogPrinter) printEarlier(ctx context.Context, a *cli.App, cl *client.Client, t client.JobTask, stream string, out io.Writer) error {
	if !p.AllAttempts {
		if taskio.LeavesOutEarlier(t.Earlier, stream) {
			p.resumed = append(p.resumed, client.JobTask{Step: t.Step, Index: t.Index, Key: t.Key, Line: t.Line})
		}
		return nil
	}
	missed, err := taskio.CopyEarlier(ctx, a, cl, t.ID, t.Earlier, taskio.Stream{Name: stream, To: out})
	if missed != nil {
		p.incomplete = append(p.incomplete, fmt.Errorf("%s: %w", taskLabel(t), missed))
	}
	return err
}

// warnOfResults points out the tasks that succeeded with a warning.
func warnOfResults(a *cli.App, tasks []client.JobTask) {
	warned := slices.DeleteFunc(slices.Clone(tasks), func(t client.JobTask) bool { return t.State != "succeeded" || t.Message == "" })
	if len(warned) > 0 {
		a.Warn("%d of the tasks succeeded with a warning, starting with %s: %s", len(warned), taskLabel(warned[0]), cli.Clean(warned[0].Message))
	}
}

func (p *jobLogPrinter) print(ctx context.Context, a *cli.App, cl *client.Client, id string) error {
	stream := "stdout"
	if p.Stderr {
		stream = "stderr"
	}
	for t, err := range cl.FindJobTasks(ctx, id, client.JobTaskFilter{Step: p.step, Keys: p.keys, Stream: stream}) {
		if err != nil {
			return err
		}
		p.listed = true
		wasStopped := (t.State == "cancelled" || t.State == "expired") && t.Attempt > 0
		if t.State != "succeeded" && t.State != "failed" && !wasStopped || p.printed[t.ID] {
			continue
		}
		if t.State == "cancelled" {
			p.cancelled++
		}
		if p.printed[t.ID] = true; p.failed && t.State != "failed" {
			continue
		}
		if wasStopped && t.Stdout == nil && t.Stderr == nil {
			if err := p.awaitStop(ctx, a, cl, &t); err != nil {
				return err
			}
		}
		out := &prefixWriter{to: a.Out}
		if p.prefix {
			out.prefix = taskLabel(t) + ": "
		}
		if err := p.printEarlier(ctx, a, cl, t, stream, out); err != nil {
			return err
		}
		if p.Stderr {
			t.Stdout = nil
		}
		if text := cmp.Or(t.Stdout, t.Stderr); text != nil {
			_, err = io.WriteString(out, *text)
		} else if err = taskio.StreamOutput(ctx, a, cl, t.ID, out, client.OutputOptions{Stream: stream}); client.IsNotFound(err) || taskio.IsOutage(err) {
			p.gone, err = append(p.gone, t), nil
		}
		if err != nil {
			return err
		}
		if out.midLine {
			fmt.Fprintln(a.Out)
		}
		if t.Stdout, t.Stderr = nil, nil; t.Truncated {
			p.cut = append(p.cut, t)
		}
		if t.State == "succeeded" && t.Message != "" {
			p.warned = append(p.warned, t)
		}
	}
	return nil
}

// stopTimeout is how long the printing waits for cancelled tasks in all, since their node may be lost.
const stopTimeout = time.Minute

// awaitStop waits for a cancelled task that is still within its grace, and sets its output if that is empty.
func (p *jobLogPrinter) awaitStop(ctx context.Context, a *cli.App, cl *client.Client, listed *client.JobTask) error {
	t, err := cl.Get(ctx, listed.ID)
	if err == nil && t.Stopping {
		began := time.Now()
		limited, cancel := context.WithTimeout(ctx, stopTimeout-p.waited)
		_ = taskio.AwaitStop(limited, a, cl, t) // the next request shows the outcome
		cancel()
		p.waited += time.Since(began)
		t, err = cl.Get(ctx, listed.ID)
	}
	switch {
	case client.IsNotFound(err): // so is its output, which the caller reports
	case err != nil:
		return err
	case t.Stopping:
		p.stopping = append(p.stopping, t.ID)
	case t.Result != nil && t.Result.StdoutBytes+t.Result.StderrBytes == 0: // it may never have started
		listed.Stdout, listed.Stderr = new(""), new("")
	}
	return nil
}

// prefixWriter starts every line with a prefix, if it has one.
type prefixWriter struct {
	to      io.Writer
	prefix  string
	midLine bool
}

func (w *prefixWriter) Write(p []byte) (int, error) {
	if w.prefix == "" {
		return w.to.Write(p)
	}
	var out []byte
	for line := range bytes.Lines(p) {
		if !w.midLine {
			out = append(out, w.prefix...)
		}
		out, w.midLine = append(out, line...), line[len(line)-1] != '\n'
	}
	if _, err := w.to.Write(out); err != nil {
		return 0, err
	}
	return len(p), nil
}
