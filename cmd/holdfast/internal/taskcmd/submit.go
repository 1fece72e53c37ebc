package taskcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"sync"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/clispec"
	"holdfast/cmd/holdfast/internal/taskio"
)

func SubmitCmd(a *cli.App) *cobra.Command {
	var key, runtime string
	c := &cobra.Command{
		Use: "submit FILE", Short: "Submit tasks from a file", Args: cli.ExactArgs(1),
		Long: `Submit tasks from a file, or from standard input for "-", and print their IDs in
input order. The file holds JSON (one spec, an array or NDJSON) or YAML (one or
more documents, each a spec or a list).

Multiple specs are streamed. Each is durable when its ID is printed, and none is
submitted twice after a broken connection or a failover. The first is sent once
the second, or the end of the file, has been read. --json prints the task for a
single spec, and otherwise one response per line. A rejected spec does not stop
the others, but the exit code is 1.`,
		Example: `  holdfast submit task.yaml
  holdfast submit untrusted.yaml --runtime gvisor
  generate-specs | holdfast submit - --json
  holdfast submit nightly.ndjson --idempotency-key nightly-2026-01-02`,
		RunE: func(c *cobra.Command, args []string) error {
			if runtime != "" && runtime != client.RuntimeNative && runtime != client.RuntimeGVisor {
				return cli.Usagef("--runtime: is %q, want native or gvisor", runtime)
			}
			next, f, err := clispec.OpenSpecs(args[0], a.In)
			if err != nil {
				return err
			}
			defer f.Close()
			next = withRuntime(next, runtime)
			next = clispec.WarningAboutFirstScript(a, next, filepath.Dir(args[0]))
			return a.With(func(cl *client.Client) error {
				return submit(c.Context(), a, cl, clispec.Uploading(c.Context(), a, cl, args[0], next), taskio.KeyOf(key))
			})
		},
	}
	c.Flags().StringVar(&key, "idempotency-key", "", "submit at most once per key, even if this command is repeated")
	c.Flags().StringVar(&runtime, "runtime", "", "native or gvisor for every task; a spec that names the other is refused")
	return c
}

// withRuntime gives every spec a runtime, unless that is "".
func withRuntime(next clispec.Reader, runtime string) clispec.Reader {
	return func() (clispec.Entry, error) {
		entry, err := next()
		if runtime == "" || err != nil || entry.Invalid != nil {
			return entry, err
		}
		if own := entry.Spec.Runtime; own != "" && own != runtime {
			conflict := fmt.Errorf("line %d: runtime: is %q, but --runtime is %s: remove one of them", entry.Line, own, runtime)
			return clispec.Entry{Line: entry.Line, Invalid: conflict}, nil
		}
		entry.Spec.Runtime = runtime
		return entry, nil
	}
}

func submit(ctx context.Context, a *cli.App, cl *client.Client, next clispec.Reader, key taskio.IdempotencyKey) error {
	first, err := next()
	if err != nil {
		return err
	}
	second, err := next()
	if errors.Is(err, io.EOF) {
		if first.Invalid != nil {
			return first.Invalid
		}
		t, err := cl.Submit(ctx, first.Spec, client.IdempotencyKey(string(key)))
		if err != nil {
			return taskio.Unsure(ctx, a, err, key)
		}
		return a.Emit(t, func() { fmt.Fprintln(a.Out, t.ID) })
	}
	if err != nil {
		return errors.Join(first.Invalid, fmt.Errorf("%w\nNo task was submitted", err))
	}
	return submitStream(ctx, a, cl, []clispec.Entry{first, second}, next, key)
}

// submitStream streams head and what next yields. A goroutine reads ahead; it
// ends with the input or with ctx, which this function cancels.
func submitStream(ctx context.Context, a *cli.App, cl *client.Client, head []clispec.Entry, next clispec.Reader, key taskio.IdempotencyKey) error {
	caller := ctx
	ctx, cancel := context.WithCancel(caller)
	specs := make(chan client.TaskSpec)
	var unanswered sync.Map // position in the stream to Entry
	var readErr error
	var wg sync.WaitGroup
	wg.Go(func() {
		defer close(specs)
		for n := 1; ; n++ {
			var entry clispec.Entry
			if len(head) > 0 {
				entry, head = head[0], head[1:]
			} else if entry, readErr = next(); readErr != nil {
				return
			}
			// An invalid entry is sent as an empty spec, which every node refuses.
			// That keeps the positions, and so the request IDs, of later specs the
			// same when the corrected file is submitted with the same key.
			unanswered.Store(n, entry)
			select {
			case specs <- entry.Spec:
			case <-ctx.Done():
				return
			}
		}
	})
	out := &inOrder{print: func(s *client.StreamAnswer) error {
		v, _ := unanswered.LoadAndDelete(s.Line)
		entry, _ := v.(clispec.Entry)
		return printAnswer(a, s, entry)
	}}
	p := a.Progress("submitted")
	var failed error
	for answer, err := range cl.SubmitStream(ctx, specs, client.IdempotencyKey(string(key))) {
		if err == nil {
			p.Clear()
			err = out.add(answer)
			p.Bar(out.done, out.refused, 0)
		}
		if err != nil {
			failed = err
			break
		}
	}
	p.Clear()
	cancel()
	// After a failure the reader may sit in a read of a terminal that never ends; what
	// it holds is of no use any more.
	if failed == nil {
		if wg.Wait(); !errors.Is(readErr, io.EOF) {
			failed = readErr
		}
	}
	made := out.done - out.refused
	switch {
	case failed != nil && (made == 0 || caller.Err() != nil):
		return taskio.Unsure(caller, a, failed, key)
	case failed != nil:
		return fmt.Errorf("%w\n%d tasks were submitted before that: %s", failed, made, key.Again())
	case out.refused > 0:
		return cli.Exit(cli.ExitFailure, fmt.Errorf("%d of %d specs were refused\nCorrect them in place: %s", out.refused, out.done, key.Again()))
	}
	return nil
}

func printAnswer(a *cli.App, s *client.StreamAnswer, entry clispec.Entry) error {
	if entry.Invalid != nil {
		s = &client.StreamAnswer{Line: s.Line, Problem: &client.Problem{
			Type: client.ProblemPrefix + client.CodeInvalid, Title: "Invalid request",
			Status: http.StatusUnprocessableEntity, Detail: entry.Invalid.Error(),
		}}
	}
	switch {
	case a.JSON:
		return a.EmitLine(s)
	case entry.Invalid != nil:
		fmt.Fprintf(a.Err, "spec %d: %s\n", s.Line, cli.Clean(s.Problem.Detail))
		return nil
	case s.Problem != nil:
		fmt.Fprintf(a.Err, "spec %d: line %d: %s\n", s.Line, entry.Line, cli.Clean(s.Problem.Error()))
		return nil
	}
	_, err := fmt.Fprintln(a.Out, s.ID)
	return err
}

// inOrder prints answers in the order of their lines. What waits is bounded by
// the SDK's window of unanswered lines.
type inOrder struct {
	print         func(*client.StreamAnswer) error
	waiting       map[int]*client.StreamAnswer
	done, refused int
	printed       int
}

func (o *inOrder) add(s *client.StreamAnswer) error {
	o.done++
	if s.Problem != nil {
		o.refused++
	}
	if o.waiting == nil {
		o.waiting = map[int]*client.StreamAnswer{}
	}
	o.waiting[s.Line] = s
	for {
		s, ok := o.waiting[o.printed+1]
		if !ok {
			return nil
		}
		delete(o.waiting, o.printed+1)
		o.printed++
		if err := o.print(s); err != nil {
			return err
		}
	}
}
