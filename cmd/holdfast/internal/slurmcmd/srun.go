package slurmcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"path"
	"slices"
	"sync"
	"time"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/execcmd"
	"holdfast/cmd/holdfast/internal/taskio"
	"holdfast/internal/poll"
	"holdfast/internal/slurm/stepd"
	"holdfast/internal/slurm/translate"
)

// cleanupTimeout bounds what srun still asks of the cluster after its command.
const cleanupTimeout = 10 * time.Second

const adviceOnLoss = "use sbatch --wait for work that must outlast any outage"

// isCutOff reports whether a command's session has broken, rather than been refused.
func isCutOff(err error) bool {
	_, isNetwork := errors.AsType[*net.OpError](err)
	return isNetwork || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
}

var startPace = poll.Pace{Min: 5 * time.Millisecond, Max: 500 * time.Millisecond}

func srun() command {
	return command{
		use: "srun [OPTION...] COMMAND [ARGUMENT...]", short: "Run a command as a job, with your input and output",
		long: `It exits with the command's code. Ctrl-C ends the job, and a server's restart does not.
Inside a batch script, srun runs its command there as a step. In the shell of salloc,
and with --jobid, it runs a step in that job, which goes on if srun ends.

      --jobid ID            a running job of yours; add --overlap to start at once beside its steps
      --pty                 run it in a terminal
  -n, --ntasks N            start N copies; -l labels their lines, and -K stops all if one fails
` + resourceHelp,
		example: "  holdfast slurm srun -c 4 make test\n  holdfast slurm srun --gpus 1 --pty bash\n  holdfast slurm srun --jobid 12 --overlap --pty bash",
		options: translate.SrunOptions, attempts: writeAttempts, run: (*invocation).srun,
	}
}

func (in *invocation) srun(ctx context.Context) error {
	if in.given.Value("mpi") == "list" {
		_, err := fmt.Fprint(in.Out, "MPI plugin types are...\n\tnone\n")
		return err
	}
	if len(in.words) == 0 {
		return errors.New("no command was given")
	}
	id, task, err := in.jobToJoin()
	if err != nil {
		return err
	}
	if id != "" {
		return in.join(ctx, id, task)
	}
	s := &translate.Submission{Interactive: true, Arguments: in.words}
	defaults := translate.Options{{Name: "job-name", Value: path.Base(in.words[0])}}
	s.Options = slices.Concat(defaults, translate.SrunVariables(in.Env), in.given)
	spec, warnings, err := in.plan(ctx, s)
	if err != nil {
		return err
	}
	job, err := in.api.SubmitJob(ctx, *spec)
	if err != nil {
		return err
	}
	s.Cautions = append(s.Cautions, job.Warnings...)
	in.warnAll(s, append(warnings, serverWarnings(job)...))
	result, err := in.runStep(ctx, job.ID)
	if err != nil {
		in.abandon(ctx, job.ID)
		return err
	}
	cleanup, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	// The job's own end says whether a limit or a cancellation stopped the command.
	if ended, err := in.api.WaitJob(cleanup, job.ID, nil); err == nil && (ended.State != "succeeded" || len(ended.Warnings) > 0) {
		rows, _ := in.rowsOf(cleanup, translate.Ref{Job: translate.Number(job.ID)})
		if len(rows) > 0 && rows[0].Task.LimitReached {
			result.Message = cmp.Or(result.Message, slurmAdvice.Replace(rows[0].Task.Message))
		}
		if len(rows) > 0 && rows[0].State != translate.Completed && rows[0].State != translate.Failed {
			fmt.Fprintf(in.Err, "srun: error: job %s has ended as %s\n", rows[0].ID(), rows[0].State)
			return cli.Silently(max(result.ExitCode, 1))
		}
	}
	if result.Message != "" {
		in.warn("%s", result.Message)
	}
	return cli.Silently(result.ExitCode)
}

func (in *invocation) runStep(ctx context.Context, job string) (*client.ExecResult, error) {
	started := in.announceWait(ctx, job)
	defer started()
	// The request waits at the node while the sandbox starts, so the command starts together with the supervisor.
	task, err := in.awaitTask(ctx, job, isAssigned)
	if err != nil {
		return nil, err
	}
	step := client.ExecRequest{Command: stepd.StepCommand}
	result, err := in.execAttached(ctx, task, step, started)
	if errors.Is(err, client.ErrNotRunning) { // a server waits for only a minute
		if task, err = in.awaitTask(ctx, job, in.isLive); err != nil {
			return nil, err
		}
		result, err = in.execAttached(ctx, task, step, started)
	}
	if err == nil {
		// This ends the task, which may cut off the response. Without it, the job ends a minute later.
		_, _ = in.api.Exec(ctx, task, client.ExecRequest{Command: stepd.FinishCommand, Timeout: client.Duration(time.Second)}, nil)
	}
	return result, err
}

// execAttached runs a command with srun's streams. It calls started before the first output.
func (in *invocation) execAttached(ctx context.Context, task string, req client.ExecRequest, started func()) (*client.ExecResult, error) {
	terminal := in.given.Has("pty")
	if terminal {
		req.Terminal = new(execcmd.TerminalSize())
	}
	streams, restore := execcmd.Streams(ctx, in.App, true, terminal)
	if in.InTTY && !terminal {
		streams.Stdin = whileInForeground(streams.Stdin)
	}
	takeTerminal := streams.Started
	streams.Started = func(notice string) {
		started()
		takeTerminal(notice)
	}
	result, err := in.api.ExecResumable(ctx, task, req, streams, in.tellReconnect)
	restore()
	if isCutOff(err) && ctx.Err() == nil {
		return nil, fmt.Errorf("the connection to the server was lost (%w): %s", err, adviceOnLoss)
	}
	return result, err
}

// tellReconnect says why a command pauses. A terminal in raw mode needs the carriage return.
func (in *invocation) tellReconnect() {
	if in.given.Has("quiet") {
		return
	}
	in.notice("the connection to the server was lost; the job goes on while %s reconnects", in.name())
	if in.given.Has("pty") && in.InTTY {
		fmt.Fprint(in.Err, "\r")
	}
}

// abandon cancels an interactive job. If that fails too, the job ends for lack of its client.
func (in *invocation) abandon(ctx context.Context, job string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
	defer cancel()
	_, _ = in.api.CancelJob(ctx, job)
}

// announceWait says why a job waits, unless it starts within a second. Nothing is printed after started has returned.
func (in *invocation) announceWait(ctx context.Context, id string) (started func()) {
	if in.given.Has("quiet") {
		return func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	var announcer sync.WaitGroup
	announcer.Go(func() {
		select {
		case <-time.After(time.Second):
		case <-ctx.Done():
			return
		}
		job, err := in.api.Job(ctx, id) // the wait itself reports an error
		if err == nil && !job.Terminal() {
			in.notice("job %d queued and waiting for resources: %s", translate.Number(id), cmp.Or(job.Steps[0].Reason, "it is starting"))
		}
	})
	return func() {
		cancel()
		announcer.Wait()
	}
}

// readiness is a test for a task that has a node. An error ends the wait.
type readiness func(ctx context.Context, task string) (bool, error)

func isAssigned(context.Context, string) (bool, error) { return true, nil }

// isLive reports whether a task's command runs.
func (in *invocation) isLive(ctx context.Context, task string) (bool, error) {
	t, err := in.api.Get(ctx, task)
	if client.IsForbidden(err) {
		return false, err
	}
	return err == nil && t.Live != nil, nil
}

// awaitTask returns the job's task once it has a node, and is ready.
func (in *invocation) awaitTask(ctx context.Context, id string, isReady readiness) (string, error) {
	for began := time.Now(); ; {
		job, err := taskio.Persist(ctx, in.App, id, func() (*client.Job, error) { return in.api.Job(ctx, id) })
		if err != nil {
			return "", err
		}
		step := job.Steps[0]
		if job.Terminal() {
			return "", fmt.Errorf("job %d did not start: %s", translate.Number(id), step.Reason)
		}
		if step.Tasks.Running > 0 {
			ready, err := isReady(ctx, step.Task)
			if ready || err != nil {
				return step.Task, err
			}
		}
		if err := startPace.Sleep(ctx, time.Since(began)); err != nil {
			return "", err
		}
	}
}
