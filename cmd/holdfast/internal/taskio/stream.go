package taskio

import (
	"context"
	"io"
	"time"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

// outputCopy copies one stream of a task's output, and knows how far it has come.
type outputCopy struct {
	cl       *client.Client
	id       string
	to       io.Writer
	next     client.OutputOptions
	cutShort bool
}

// StreamOutput copies an output through outages of the cluster and, while it follows a running
// attempt, of its worker. A failure that affects only the output is an error.
func StreamOutput(ctx context.Context, a *cli.App, cl *client.Client, id string, to io.Writer, o client.OutputOptions) error {
	c := outputCopy{cl: cl, id: id, to: to, next: o}
	return c.throughOutages(ctx, a)
}

func (c *outputCopy) once(ctx context.Context) error {
	r, err := c.cl.Output(ctx, c.id, c.next)
	if err != nil {
		return err
	}
	defer r.Close()
	n, err := io.Copy(c.to, r)
	status := r.(client.OutputStatus)
	c.next.Offset += n
	c.next.Attempt = status.Attempt() // the offset counts only in that one
	c.cutShort = status.CutShort()
	return err
}

func (c *outputCopy) throughOutages(ctx context.Context, a *cli.App) error {
	for inVain := 0; ; {
		offset := c.next.Offset
		err := c.once(ctx)
		NoteReached(a, err)
		workerAway := c.next.Follow && client.HasCode(err, client.CodeWorkerSilent)
		if limit, _ := a.Attempts(); limit > 0 || !a.Reached.Load() || !IsOutage(err) && !workerAway {
			return err
		}
		calls := 0
		t, getErr := Persist(ctx, a, c.id, func() (*client.Task, error) {
			calls++
			return c.cl.Get(ctx, c.id)
		})
		if getErr != nil {
			return getErr
		}
		stillRuns := t.State == "running" && (c.next.Attempt == 0 || c.next.Attempt == t.Attempt)
		switch {
		case workerAway && stillRuns:
			if !a.ToldWorkerAway.Swap(true) {
				a.Warn("the node of task %s does not respond; waiting for it", c.id)
			}
			select {
			case <-ctx.Done():
				return err
			case <-time.After(time.Second):
			}
		case workerAway && (t.State == "queued" || t.Attempt > c.next.Attempt): // the attempt was lost
			return err
		case calls > 1 || c.next.Offset > offset:
			inVain = 0
		default:
			inVain++
			if inVain == 2 {
				return err
			}
		}
	}
}
