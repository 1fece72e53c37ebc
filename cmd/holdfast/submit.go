package main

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
)

func (a *app) submitCmd() *cobra.Command {
	var key, runtime string
	c := &cobra.Command{
		Use: "submit FILE", Short: "Submit tasks from a file", Args: exactArgs(1),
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
				return usagef("--runtime: is %q, want native or gvisor", runtime)
			}
			next, f, err := openSpecs(args[0], a.in)
			if err != nil {
				return err
			}
			defer f.Close()
			next = withRuntime(next, runtime)
			next = a.warningAboutFirstScript(next, filepath.Dir(args[0]))
			return a.with(func(cl *client.Client) error {
				return a.submit(c.Context(), cl, a.uploading(c.Context(), cl, args[0], next), keyOf(key))
			})
		},
	}
	c.Flags().StringVar(&key, "idempotency-key", "", "submit at most once per key, even if this command is repeated")
	c.Flags().StringVar(&runtime, "runtime", "", "native or gvisor for every task; a spec that names the other is refused")
	return c
}

// withRuntime gives every spec a runtime, unless that is "".
func withRuntime(next specReader, runtime string) specReader {
	return func() (specEntry, error) {
		entry, err := next()
		if runtime == "" || err != nil || entry.invalid != nil {
			return entry, err
		}
		if own := entry.spec.Runtime; own != "" && own != runtime {
			conflict := fmt.Errorf("line %d: runtime: is %q, but --runtime is %s: remove one of them", entry.line, own, runtime)
			return specEntry{line: entry.line, invalid: conflict}, nil
		}
		entry.spec.Runtime = runtime
		return entry, nil
	}
}

func (a *app) submit(ctx context.Context, cl *client.Client, next specReader, key idempotencyKey) error {
	first, err := next()
	if err != nil {
		return err
	}
	second, err := next()
	if errors.Is(err, io.EOF) {
		if first.invalid != nil {
			return first.invalid
		}
		t, err := cl.Submit(ctx, first.spec, client.IdempotencyKey(string(key)))
		if err != nil {
			return a.unsure(ctx, err, key)
		}
		return a.emit(t, func() { fmt.Fprintln(a.out, t.ID) })
	}
	if err != nil {
		return errors.Join(first.invalid, fmt.Errorf("%w\nNo task was submitted", err))
	}
	return a.submitStream(ctx, cl, []specEntry{first, second}, next, key)
}

// submitStream streams head and what next yields. A goroutine reads ahead; it
// ends with the input or with ctx, which this function cancels.
func (a *app) submitStream(ctx context.Context, cl *client.Client, head []specEntry, next specReader, key idempotencyKey) error {
	caller := ctx
	ctx, cancel := context.WithCancel(caller)
	specs := make(chan client.TaskSpec)
	var unanswered sync.Map // position in the stream to specEntry
	var readErr error
	var wg sync.WaitGroup
	wg.Go(func() {
		defer close(specs)
		for n := 1; ; n++ {
			var entry specEntry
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
			case specs <- entry.spec:
			case <-ctx.Done():
				return
			}
		}
	})
	out := &inOrder{print: func(s *client.StreamAnswer) error {
		v, _ := unanswered.LoadAndDelete(s.Line)
		entry, _ := v.(specEntry)
		return a.printAnswer(s, entry)
	}}
	p := a.progress("submitted")
	var failed error
	for answer, err := range cl.SubmitStream(ctx, specs, client.IdempotencyKey(string(key))) {
		if err == nil {
			p.clear()
			err = out.add(answer)
			p.bar(out.done, out.refused, 0)
		}
		if err != nil {
			failed = err
			break
		}
	}
	p.clear()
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
		return a.unsure(caller, failed, key)
	case failed != nil:
		return fmt.Errorf("%w\n%d tasks were submitted before that: %s", failed, made, key.again())
	case out.refused > 0:
		return &exitError{exitFailure, fmt.Errorf("%d of %d specs were refused\nCorrect them in place: %s", out.refused, out.done, key.again())}
	}
	return nil
}

func (a *app) printAnswer(s *client.StreamAnswer, entry specEntry) error {
	if entry.invalid != nil {
		s = &client.StreamAnswer{Line: s.Line, Problem: &client.Problem{
			Type: client.ProblemPrefix + client.CodeInvalid, Title: "Invalid request",
			Status: http.StatusUnprocessableEntity, Detail: entry.invalid.Error(),
		}}
	}
	switch {
	case a.json:
		return a.emitLine(s)
	case entry.invalid != nil:
		fmt.Fprintf(a.err, "spec %d: %s\n", s.Line, clean(s.Problem.Detail))
		return nil
	case s.Problem != nil:
		fmt.Fprintf(a.err, "spec %d: line %d: %s\n", s.Line, entry.line, clean(s.Problem.Error()))
		return nil
	}
	_, err := fmt.Fprintln(a.out, s.ID)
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
