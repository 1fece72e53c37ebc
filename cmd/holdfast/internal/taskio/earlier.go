package taskio

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/pflag"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

// Commands print a task's latest attempt, because most programs start over in each. One
// that resumes does not, so its earlier output is worth a warning.

// AddAllAttempts adds the flag that prints the earlier attempts too.
func AddAllAttempts(f *pflag.FlagSet, all *bool) {
	f.BoolVar(all, "all-attempts", false, "print the output of each task's earlier attempts before that of its latest, as a task with --resume needs")
}

// Stream is where one of a task's two streams goes.
type Stream struct {
	Name string // stdout or stderr
	To   io.Writer
}

// mayHaveWritten returns, in order, the earlier attempts that are not known to have left a stream empty.
func mayHaveWritten(e *client.EarlierAttempts, stream string) (list []client.EarlierAttempt) {
	if e == nil {
		return nil
	}
	for n := 1; n < e.UnlistedBefore; n++ {
		list = append(list, client.EarlierAttempt{Attempt: n, Unreported: true})
	}
	for _, attempt := range e.Attempts {
		size := attempt.StdoutBytes
		if stream == "stderr" {
			size = attempt.StderrBytes
		}
		if size > 0 || attempt.Unreported {
			list = append(list, attempt)
		}
	}
	return list
}

// LeavesOutEarlier reports whether the latest attempt of a resumed task may have only the end of a stream.
func LeavesOutEarlier(e *client.EarlierAttempts, stream string) bool {
	return e != nil && e.Resumed && len(mayHaveWritten(e, stream)) > 0
}

func warnLeftOut(a *cli.App, t *client.Task, streams ...string) {
	at := slices.IndexFunc(streams, func(stream string) bool { return LeavesOutEarlier(t.Earlier, stream) })
	if at < 0 {
		return
	}
	flags := "--all-attempts"
	if streams[at] == "stderr" {
		flags += " --stderr"
	}
	a.Warn("task %s resumed, and the output of its earlier attempts is left out\nTo print it too: holdfast logs %[1]s %s", t.ID, flags)
}

// CopyEarlier copies a stream of a task's earlier attempts. It goes on after one whose output is
// gone; missed names the first. If that attempt may have written nothing, it only warns.
func CopyEarlier(ctx context.Context, a *cli.App, cl *client.Client, id string, e *client.EarlierAttempts, s Stream) (missed, err error) {
	var unknown []int
	for _, attempt := range mayHaveWritten(e, s.Name) {
		err := StreamOutput(ctx, a, cl, id, s.To, client.OutputOptions{Stream: s.Name, Attempt: attempt.Attempt})
		gone := client.IsNotFound(err) || IsOutage(err) || client.HasCode(err, client.CodeWorkerSilent)
		switch {
		case gone && attempt.Unreported:
			unknown = append(unknown, attempt.Attempt)
		case gone:
			missed = cmp.Or(missed, fmt.Errorf("attempt %d: %w", attempt.Attempt, err))
		case err != nil:
			return missed, err
		case attempt.Truncated:
			a.Warn("the output of attempt %d of task %s is truncated", attempt.Attempt, id)
		}
	}
	if len(unknown) > 0 {
		a.Warn("no %s was found for %d earlier attempts of task %s, starting with attempt %d: they wrote none, or it is lost", s.Name, len(unknown), id, unknown[0])
	}
	return missed, nil
}

func incomplete(id string, missed error) error {
	return fmt.Errorf("the earlier output of task %s is incomplete: %w", id, missed)
}

// AllLogs is Logs after the output of the earlier attempts.
func AllLogs(ctx context.Context, a *cli.App, cl *client.Client, id string, o client.OutputOptions) error {
	t, err := cl.Get(ctx, id)
	if err != nil {
		return err
	}
	missed, err := CopyEarlier(ctx, a, cl, id, t.Earlier, Stream{o.Stream, a.Out})
	if err != nil {
		return err
	}
	o.Attempt = t.Attempt // a later one may have begun
	if err := Logs(ctx, a, cl, id, o); err != nil || missed == nil {
		return err
	}
	return incomplete(id, missed)
}

// Reattach is FollowToEnd for a task that may have had several attempts already.
func Reattach(ctx context.Context, a *cli.App, cl *client.Client, t *client.Task, allAttempts bool) error {
	var missed error
	if allAttempts {
		for _, s := range []Stream{{"stdout", a.Out}, {"stderr", a.Err}} {
			gone, err := CopyEarlier(ctx, a, cl, t.ID, t.Earlier, s)
			if err != nil {
				return cli.SelfFailed(ctx, err)
			}
			missed = cmp.Or(missed, gone)
		}
	} else if !a.JSON {
		warnLeftOut(a, t, "stdout", "stderr")
	}
	err := FollowToEnd(ctx, ctx, a, cl, t, *t.Spec, allAttempts)
	switch {
	case missed == nil:
		return err
	case err == nil:
		return cli.Exit(cli.ExitSelf, incomplete(t.ID, missed))
	}
	a.Warn("%v", incomplete(t.ID, missed))
	return err
}
