package slurmcmd

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/slurm/stepd"
	"holdfast/internal/slurm/translate"
)

// verdictTimeout bounds how long salloc and srun wait to learn how a job has ended.
const verdictTimeout = 2 * time.Second

func salloc() command {
	return command{
		use: "salloc [OPTION...] [COMMAND [ARGUMENT...]]", short: "Reserve resources, and start a shell whose srun uses them",
		long: `The shell, or COMMAND, runs on this machine with the job's SLURM_ variables. Each srun in it
starts a step of the job. The job ends with the shell, or if salloc is killed.
It takes these options of sbatch, and SALLOC_ variables in place of SBATCH_ ones:

  -p, --partition NAME      also -C for a node's label, -w and -x
  -t, --time TIME           MINUTES, HH:MM:SS or DAYS-HH:MM
  -n, --ntasks N            also -N, -c, --exclusive, --mem, --tmp, --gres and --gpus
  -J, --job-name NAME       also -d, -b, -D, --nice and --signal`,
		example: "  holdfast slurm salloc --time 1:00:00 --gpus 1\n  holdfast slurm salloc -n 4 srun hostname",
		options: translate.SallocOptions, attempts: writeAttempts, run: (*invocation).salloc,
	}
}

func (in *invocation) salloc(ctx context.Context) (err error) {
	if in.self != nil {
		return errors.New("salloc is not available inside a job: use srun or sbatch")
	}
	s := &translate.Submission{Interactive: true, Allocation: true}
	if s.Options, err = translate.AllocationOptions(in.given, in.Env); err != nil {
		return err
	}
	spec, warnings, err := in.plan(ctx, s)
	if err != nil {
		return err
	}
	shell, err := in.shell(spec.Steps[0].WorkDir)
	if err != nil {
		return err
	}
	waiting, stop := cli.UntilHangup(ctx)
	defer stop()
	job, err := in.api.SubmitJob(waiting, *spec)
	if err != nil {
		return err
	}
	s.Cautions = append(s.Cautions, job.Warnings...)
	in.warnAll(s, append(warnings, serverWarnings(job)...))
	held, err := in.holdJob(waiting, job.ID)
	if err != nil {
		in.abandon(ctx, job.ID)
		return err
	}
	in.tell("Granted job allocation %d", translate.Number(job.ID))
	shell.Env = slices.Concat(os.Environ(), in.connectionEnviron(), held.environ)
	code, err := in.runShell(context.WithoutCancel(ctx), shell, held)
	return cmp.Or(err, cli.Silently(code))
}

// tell prints the progress that Slurm's salloc prints.
func (in *invocation) tell(format string, args ...any) {
	if !in.given.Has("quiet") {
		fmt.Fprintf(in.Err, "salloc: "+format+"\n", args...)
	}
}

// shell fails before the wait in the queue if its program is missing.
func (in *invocation) shell(dir string) (*exec.Cmd, error) {
	words := in.words
	if len(words) == 0 {
		program, _ := in.Env("SHELL")
		words = []string{cmp.Or(program, "/bin/sh")}
	}
	program := words[0]
	if !in.given.Has("chdir") {
		dir = ""
	} else if strings.Contains(program, "/") && !filepath.IsAbs(program) {
		program = filepath.Join(dir, program)
	}
	program, err := exec.LookPath(program)
	if err != nil && !errors.Is(err, exec.ErrDot) {
		return nil, err
	}
	return &exec.Cmd{Path: program, Args: words, Dir: dir, Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr}, nil
}

// connectionEnviron passes salloc's connection flags on to the commands in its shell. An empty variable counts as none.
func (in *invocation) connectionEnviron() (environ []string) {
	file := func(path string) string {
		if absolute, err := filepath.Abs(path); path != "" && err == nil {
			return absolute
		}
		return path
	}
	c := in.Conn
	if c.Names() {
		environ = append(environ, "HOLDFAST_ADDR="+strings.Join(c.Addrs, ","), "HOLDFAST_SOCKET="+file(c.Socket))
	}
	if c.HasToken() {
		environ = append(environ, "HOLDFAST_TOKEN=", "HOLDFAST_TOKEN_FILE="+file(c.TokenFile))
	}
	if c.Trusts() {
		environ = append(environ, "HOLDFAST_CA_PIN="+c.CAPin, "HOLDFAST_CA_CERT="+file(c.CACert), "HOLDFAST_SYSTEM_ROOTS="+strconv.FormatBool(c.SystemRoots))
	}
	if c.Namespace != "" {
		environ = append(environ, "HOLDFAST_NAMESPACE="+c.Namespace)
	}
	if in.ProfileName != "" {
		environ = append(environ, "HOLDFAST_PROFILE="+in.ProfileName)
	}
	return environ
}

// allocation is a job that runs as long as its stepd.AllocationCommand does.
type allocation struct {
	job     string
	environ []string
	input   *io.PipeWriter // of that command
	ended   chan struct{}  // closed once it has ended

	// These are set before that.
	why    string // may be empty
	cutOff bool   // its connection has broken
}

// holdJob waits for a job to start. ctx bounds only that wait.
func (in *invocation) holdJob(ctx context.Context, job string) (*allocation, error) {
	started := in.announceWait(ctx, job)
	task, err := in.awaitTask(ctx, job, in.isLive)
	started()
	if err != nil {
		return nil, err
	}
	input, lines := io.Pipe()
	variables, output := io.Pipe()
	held := &allocation{job: job, input: lines, ended: make(chan struct{})}
	go func() {
		defer close(held.ended)
		defer input.Close()
		defer output.Close()
		var complaint strings.Builder
		streams := &client.ExecStreams{Stdin: input, Stdout: output, Stderr: &complaint}
		result, err := in.api.ExecResumable(context.WithoutCancel(ctx), task, client.ExecRequest{Command: stepd.AllocationCommand}, streams, in.tellReconnect)
		if err != nil {
			held.why, held.cutOff = err.Error(), isCutOff(err)
			return
		}
		held.why, held.cutOff = cmp.Or(strings.TrimSpace(complaint.String()), result.Message), result.Reason == "lost"
	}()
	defer context.AfterFunc(ctx, func() { variables.Close() })()
	err = json.NewDecoder(variables).Decode(&held.environ)
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}
	go func() { _, _ = io.Copy(io.Discard, variables) }()
	if err != nil {
		lines.Close()
		<-held.ended
		return nil, fmt.Errorf("job %d has ended as it started: %s", translate.Number(job), cmp.Or(held.why, "see scontrol show job"))
	}
	held.environ = append(held.environ, fmt.Sprintf("%s=%d:%s", allocationVariable, translate.Number(job), task))
	go func() {
		for range time.Tick(stepd.AllocationHeartbeat) {
			if _, err := fmt.Fprintln(lines); err != nil {
				return
			}
		}
	}()
	return held, nil
}

// runShell returns the shell's exit code. As in Slurm, the shell outlives a job that ends first.
func (in *invocation) runShell(ctx context.Context, shell *exec.Cmd, held *allocation) (code int, err error) {
	signals := make(chan os.Signal, 4)
	signal.Notify(signals, slices.DeleteFunc([]os.Signal{syscall.SIGTERM, syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT}, signal.Ignored)...)
	defer signal.Stop(signals)
	if err := shell.Start(); err != nil {
		in.release(ctx, held, 1, signals)
		return 1, err
	}
	exited := make(chan int, 1)
	go func() {
		_ = shell.Wait() // its state has the result
		exited <- exitCodeOf(shell.ProcessState)
	}()
	for ended := held.ended; ; {
		select {
		case code := <-exited:
			if ended != nil {
				in.release(ctx, held, code, signals)
			}
			return code, nil
		case <-ended:
			ended = nil
			in.reportRevoked(ctx, held)
		case received := <-signals:
			fromKeyboard := received == syscall.SIGINT || received == syscall.SIGQUIT
			if fromKeyboard && in.InTTY {
				continue // the terminal has sent it to the shell too
			}
			_ = shell.Process.Signal(received) // it may have just ended
			if !fromKeyboard && ended != nil { // an interactive shell ignores SIGTERM
				ended = nil
				in.release(ctx, held, cli.ExitSignal+int(received.(syscall.Signal)), signals)
			}
		}
	}
}

func exitCodeOf(state *os.ProcessState) int {
	if status, ok := state.Sys().(syscall.WaitStatus); ok && status.Signaled() {
		return cli.ExitSignal + int(status.Signal())
	}
	return state.ExitCode()
}

// release ends the job with an exit code, or else cancels it. It waits for a server to come back, until a signal arrives.
func (in *invocation) release(ctx context.Context, held *allocation, code int, signals <-chan os.Signal) {
	in.tell("Relinquishing job allocation %d", translate.Number(held.job))
	go fmt.Fprintln(held.input, code) // it blocks while the connection does
	select {
	case <-held.ended:
	case <-signals:
	}
	waiting, cancel := context.WithTimeout(ctx, cleanupTimeout)
	defer cancel()
	if _, err := in.api.WaitJob(waiting, held.job, nil); err != nil {
		in.abandon(ctx, held.job)
	}
}

// reportRevoked follows the end of a job whose shell still runs.
func (in *invocation) reportRevoked(ctx context.Context, held *allocation) {
	id, why := translate.Number(held.job), held.why
	if held.cutOff {
		why = "Its connection was lost: use sbatch for work that must outlast any outage"
	}
	ctx, cancel := context.WithTimeout(ctx, verdictTimeout)
	defer cancel()
	if _, err := in.api.WaitJob(ctx, held.job, nil); err == nil {
		if rows, err := in.rowsOf(ctx, translate.Ref{Job: id}); err == nil && rows[0].State != translate.Failed {
			why = "It has ended as " + rows[0].State
		}
	}
	fmt.Fprintln(in.Err, strings.TrimSpace(fmt.Sprintf("salloc: Job allocation %d has been revoked. %s", id, cli.Clean(why))))
}
