package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/jpillora/backoff"
	"github.com/spf13/cobra"

	"holdfast/client"
)

func (a *app) runCmd() *cobra.Command {
	var flags specFlags
	var step stepFlags
	var detach bool
	var key string
	c := &cobra.Command{
		Use:   "run [flags] -- COMMAND [ARGUMENT...]",
		Short: "Run a command as a task, follow its output and exit with its code",
		Long: `Run a command as a task, follow its output and exit with its code.

The command runs in a sandbox on one of the cluster's nodes, with read-only
system directories, a private /tmp and any --mount paths. It reaches only the
hosts of --allow-host, and runs without a shell; use sh -c '...' if you need one.

--image runs it on a container image instead of the node's system directories.
The command is then optional, and follows the image's entrypoint, as in Docker.

--input uploads local files into the working directory. If the task succeeds,
each --output is copied to the same path here, replacing files of the same name.

--array, --each-line, --each-row, --after and --input-from submit a job; see
'holdfast job'. --each-input gives each of its tasks the file that its line names.
An array prints its tasks' standard output in order at the end, copies outputs
to JOB/INDEX, and exits with 1 unless all of them succeed.

Ctrl-C cancels the task and waits for it to stop. A second Ctrl-C exits
immediately. Closing the output pipe also cancels the task, as in:

  holdfast run -- yes | head

With --json, the finished task is printed instead of its output.

` + taskExitHelp,
		Example: `  holdfast run -- echo hello
  holdfast run --image python:3.13 --input job.py --input data --output results -- python3 job.py
  holdfast run --mount /srv/data --timeout 10m -- wc -l /srv/data/log.txt
  holdfast run --array 1-100 --max-parallel 8 -- sh -c 'echo $HOLDFAST_ARRAY_INDEX'
  ls *.csv | holdfast run --each-line - --each-input '{}' -- sh -c 'wc -l "$HOLDFAST_ARRAY_LINE"'
  echo 2+2 | holdfast run --stdin -- bc
  id=$(holdfast run --detach --mount /srv/src:rw -- make -C /srv/src) && holdfast wait $id`,
		Args: commandOrImage,
		RunE: func(c *cobra.Command, args []string) error {
			again := keyOf(key)
			isJob, err := step.check(c.Flags())
			if err != nil {
				return err
			}
			spec, err := flags.spec(c.Flags(), args, a.in)
			if err != nil {
				return notTheCommands(err)
			}
			if !detach && !step.isArray() {
				if err := checkOutputPlaces(spec.Outputs); err != nil {
					return err
				}
			}
			a.warnAboutScript(client.StepSpec{TaskSpec: spec, InputsFrom: step.step.InputsFrom}, "")
			return notTheCommands(a.with(func(cl *client.Client) error {
				if isJob {
					return a.runJob(c.Context(), cl, &step, spec, flags.largeStdin, detach, again)
				}
				if err := a.uploadTask(c.Context(), cl, "", flags.largeStdin, &spec); err != nil {
					return uploadFailed(c.Context(), err)
				}
				return a.run(c.Context(), cl, spec, detach, again)
			}))
		},
	}
	// Flags after the command belong to the command.
	c.Flags().SetInterspersed(false)
	flags.add(c.Flags())
	step.addArray(c.Flags())
	step.addDependencies(c.Flags())
	completeSpecWords(c)
	c.Flags().BoolVarP(&detach, "detach", "d", false, "print the task's ID and leave it running")
	c.Flags().StringVar(&key, "idempotency-key", "", "submit at most once per key, even if this command is repeated")
	return c
}

// notTheCommands gives a failure of ours a code that is not taken for a command's; a
// wrong use keeps its own, and so does the end of a task, which has nothing to say.
func notTheCommands(err error) error {
	if e := new(exitError); err == nil || errors.Is(err, errInterrupted) || errors.As(err, &e) && (e.err == nil || e.code == exitUsage) {
		return err
	}
	if errors.Is(err, client.ErrConfig) {
		return &exitError{exitUsage, err}
	}
	return &exitError{exitSelf, err}
}

// idempotencyKey makes a submission one, however often it is sent.
type idempotencyKey string

// keyOf is the key that was given, or a new one: who is told to send the same again
// must be able to.
func keyOf(given string) idempotencyKey {
	return idempotencyKey(cmp.Or(given, rand.Text()))
}

// again says how to repeat a submission that may have had effect.
func (k idempotencyKey) again() string {
	return fmt.Sprintf("to retry without submitting twice, pass --idempotency-key %s", k)
}

// unsure adds to a submission's failure how to repeat it, if it may have had effect.
func (a *app) unsure(ctx context.Context, err error, key idempotencyKey) error {
	var call *client.CallError
	switch {
	case err == nil:
	case ctx.Err() != nil: // nothing is said of err itself
		a.warn("interrupted, but it may have been submitted: %s", key.again())
	case errors.As(err, &call) && call.Unsure:
		return fmt.Errorf("%w\nIt may have been submitted: %s", err, key.again())
	}
	return err
}

func (a *app) run(ctx context.Context, cl *client.Client, spec client.TaskSpec, detach bool, key idempotencyKey) error {
	t, err := cl.Submit(ctx, spec, client.IdempotencyKey(string(key)))
	if err = byFlags(err); client.IsInvalid(err) {
		return &exitError{exitUsage, err}
	}
	if err != nil {
		return selfFailed(ctx, a.unsure(ctx, err, key))
	}
	if spec.Stdin == "" && len(spec.StdinBase64) == 0 && spec.StdinBlob == "" && !a.json {
		defer a.hintUnsentInput() // at the end, when a slow writer has had time
	}
	if detach {
		return a.emit(t, func() { fmt.Fprintln(a.out, t.ID) })
	}
	return a.attach(ctx, cl, &client.Task{ID: t.ID}, spec)
}

// attach follows a submitted task to its end, and returns its exit code.
func (a *app) attach(ctx context.Context, cl *client.Client, t *client.Task, spec client.TaskSpec) error {
	// From here on Ctrl-C is the task's: the invocation must live on to see
	// its end.
	interruptible := ctx
	ctx, leave := context.WithCancel(context.WithoutCancel(ctx))
	defer leave()
	stop := a.cancelOnInterrupt(ctx, cl, t.ID, leave)
	defer stop()
	return a.followToEnd(ctx, interruptible, cl, t, spec)
}

// followToEnd prints a task's output and copies its outputs here, which interruptible ends.
func (a *app) followToEnd(ctx, interruptible context.Context, cl *client.Client, t *client.Task, spec client.TaskSpec) (err error) {
	a.reached.Store(true)
	defer a.tellWhyItWaits(ctx, cl, t.ID)()
	id := t.ID
	var missed error
	if a.json {
		t, err = persist(ctx, a, id, func() (*client.Task, error) { return cl.Wait(ctx, id) })
	} else {
		// A write that nobody reads must be an error, not our end: the task
		// would live on.
		signal.Ignore(syscall.SIGPIPE)
		defer signal.Reset(syscall.SIGPIPE)
		t, missed, err = a.follow(ctx, cl, id, max(t.Attempt, 1))
	}
	if err != nil {
		return selfFailed(ctx, fmt.Errorf("%w\nTask %s was accepted and continues: holdfast wait %[2]s, or holdfast cancel %[2]s\nTo follow it and get its outputs: holdfast attach %[2]s", err, id))
	}
	unread := errors.Is(missed, errUnread)
	if unread && t.State == "cancelled" {
		return silently(exitSignal + int(syscall.SIGPIPE))
	}
	if a.json {
		if err := a.emit(t, nil); err != nil {
			return err
		}
	} else if r := t.Result; t.State != "succeeded" && (r == nil || r.Reason != "exit" || r.Message != "") {
		a.note("task %s: %s", t.ID, clean(ending(t)))
	} else if r != nil && r.Message != "" {
		a.warn("task %s: %s", t.ID, clean(r.Message))
	}
	a.hintResult(t)
	if spec.Scratch != nil && spec.Scratch.Keep && !a.json {
		a.note("to get the files of task %s: holdfast files %s --to DIR", t.ID, t.ID)
	}
	if t.Result != nil && len(t.Result.Weaker) > 0 && !a.json {
		a.note("task %s ran without these isolation features: %s", t.ID, strings.Join(t.Result.Weaker, ", "))
	}
	if err := a.copyBack(interruptible, cl, t, spec.Outputs); err != nil {
		return selfFailed(interruptible, err)
	}
	code := taskCode(t)
	if missed == nil || unread {
		return silently(code)
	}
	err = fmt.Errorf("the output of task %s is incomplete: %w\nTry: holdfast logs %s", id, missed, id)
	if code != exitOK {
		a.warn("%v", err)
		return silently(code)
	}
	return &exitError{exitSelf, err} // who reads the output must not take it for all
}

// selfFailed tells our failures from the command's.
func selfFailed(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return &exitError{code: exitInterrupted}
	}
	return &exitError{exitSelf, err}
}

// echo is how long after a signal another one is taken for the same: timeout and
// other wrappers send theirs to the process and to its group.
const echo = 300 * time.Millisecond

// cancelOnInterrupt cancels the task at the first signal. It calls leave at the second,
// or if the task cannot be cancelled. The returned function ends it.
func (a *app) cancelOnInterrupt(ctx context.Context, cl *client.Client, id string, leave func()) (stop func()) {
	signals := make(chan os.Signal, 2)
	signal.Notify(signals, os.Interrupt, syscall.SIGTERM)
	ctx, end := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		select {
		case <-ctx.Done():
			return
		case <-signals:
		}
		a.note("cancelling task %s; interrupt again to exit without waiting", id)
		wg.Go(func() {
			if _, err := cl.Cancel(ctx, id); err != nil && !client.IsConflict(err) && ctx.Err() == nil {
				a.warn("%v\nTask %s may still run: holdfast cancel %[2]s", err, id)
				leave()
			}
		})
		first := time.Now()
		for {
			select {
			case <-ctx.Done():
				return
			case <-signals:
			}
			if time.Since(first) > echo {
				a.note("stopped waiting for task %s; see: holdfast get %s", id, id)
				leave()
				return
			}
		}
	})
	return func() {
		signal.Stop(signals)
		end()
		wg.Wait()
	}
}

// patience is how long a person looks at nothing before he wonders.
const patience = time.Second

// tellWhyItWaits says why a task has not started, if it has not by then.
// The returned function ends it.
func (a *app) tellWhyItWaits(ctx context.Context, cl *client.Client, id string) (stop func()) {
	ctx, end := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		for said := ""; ; {
			select {
			case <-ctx.Done():
				return
			case <-time.After(patience):
			}
			t, err := cl.Get(ctx, id)
			if err != nil { // a failure is for whoever follows the task
				return
			}
			// The reason to be queued is said once, and an image's pull whenever it changes.
			if t.Waiting != "" && t.Waiting != said && (said == "" || t.State != "queued") {
				said = t.Waiting
				a.note("task %s waits: %s", id, clean(said))
			}
			if t.Spec == nil || t.Spec.Image == "" || t.State != "queued" && t.Waiting == "" {
				return
			}
		}
	})
	return func() {
		end()
		wg.Wait()
	}
}

// maxFollowed bounds how many attempts are followed: the API's retry limit.
const maxFollowed = 1001

// errUnread is why output is missed that nobody reads any more.
var errUnread = errors.New("nobody reads it")

// follow copies the output of every attempt until the task is terminal; missed is why
// that of the last one did not all arrive. Where nobody reads it any more, as behind
// "| head", the task is cancelled: the same command in a shell would end, too.
func (a *app) follow(ctx context.Context, cl *client.Client, id string, attempt int) (t *client.Task, missed, err error) {
	var closed atomic.Bool
	for ; attempt <= maxFollowed; attempt++ {
		var wg sync.WaitGroup
		errs := make([]error, 2)
		for i, s := range []struct {
			name string
			to   io.Writer
		}{{"stdout", a.out}, {"stderr", a.err}} {
			wg.Go(func() {
				to := &screen{to: s.to}
				errs[i] = a.streamOutput(ctx, cl, id, to, client.OutputOptions{Stream: s.name, Attempt: attempt, Follow: true})
				if to.closed {
					closed.Store(true)
					_, errs[i] = cl.Cancel(ctx, id)
					if client.IsConflict(errs[i]) { // it has ended
						errs[i] = nil
					}
				}
			})
		}
		wg.Wait()
		if ctx.Err() != nil {
			return nil, nil, ctx.Err()
		}
		err := errors.Join(errs...)
		t, werr := persist(ctx, a, id, func() (*client.Task, error) { return a.settled(ctx, cl, id, attempt) })
		if werr != nil {
			return nil, nil, werr
		}
		last := t.Terminal() && t.Attempt <= attempt
		// The output's node may be lost while the task itself goes on. Where there
		// is none, it ended without this attempt, or the note below says why.
		if client.IsNotFound(err) && (t.Attempt < attempt || !last) {
			err = nil
		}
		switch {
		case last && closed.Load():
			return t, errUnread, nil
		case last:
			return t, err, nil
		case err != nil:
			a.warn("output of attempt %d is incomplete: %v", attempt, err)
		}
		a.note("attempt %d %s; retrying the task, so its output starts over", attempt, endOfAttempt(t, attempt))
	}
	t, err = cl.Wait(ctx, id)
	return t, nil, err
}

// endOfAttempt says why another one follows.
func endOfAttempt(t *client.Task, attempt int) string {
	switch {
	case t.Attempt == attempt && t.Result != nil && t.Result.Reason != "lost":
		return "has ended: " + clean(ending(t))
	case t.Attempt > attempt && t.Failures > 0 && t.Spec != nil && t.Spec.Retry.Limit > 0:
		return "has ended" // or it was lost: its result is gone with the next one's start
	}
	return "was lost with its node"
}

// screen notes that who should read what is written has gone.
type screen struct {
	to     io.Writer
	closed bool
}

func (s *screen) Write(b []byte) (int, error) {
	n, err := s.to.Write(b)
	s.closed = s.closed || errors.Is(err, syscall.EPIPE)
	return n, err
}

// settled waits until the task is terminal or past the attempt.
func (a *app) settled(ctx context.Context, cl *client.Client, id string, attempt int) (*client.Task, error) {
	// The output ends a moment before the result is recorded.
	pause := backoff.Backoff{Min: 5 * time.Millisecond, Max: time.Second}
	for {
		t, err := cl.Get(ctx, id)
		if err != nil || t.Terminal() || t.Attempt > attempt || t.State == "queued" && t.Attempt == attempt {
			return t, err
		}
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(pause.Duration()):
		}
	}
}

func copyOutput(ctx context.Context, cl *client.Client, id string, to io.Writer, o client.OutputOptions) error {
	r, err := cl.Output(ctx, id, o)
	if err != nil {
		return err
	}
	defer r.Close()
	_, err = io.Copy(to, r)
	return err
}
