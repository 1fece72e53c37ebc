package workspacecmd

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/execcmd"
	"holdfast/cmd/holdfast/internal/taskio"
	"holdfast/internal/units"
)

const (
	processHelp = "PROCESS is an ID, tag or PID from 'holdfast workspace ps'."
	detachKey   = 0x1d // Ctrl-], as in telnet
)

func workspaceProcessCmds(a *cli.App) []*cobra.Command {
	var detach execcmd.DetachFlags
	exec := execcmd.Command(a, &cobra.Command{
		Use: "exec NAME [flags] -- COMMAND [ARGUMENT...]", Short: "Run a command in a workspace",
		Long: `
With --detach it prints a process ID and leaves the command running, whatever
happens to your connection: see 'ps', 'logs', 'attach', 'send' and 'kill'. There,
--stdin and --tty keep its input open for later.
`,
		Example: `  holdfast workspace exec dev -- make test
  holdfast workspace exec dev -t -- bash
  holdfast workspace exec dev --detach --tag web -- npm run dev`,
	}, func(cl *client.Client, ctx context.Context, name string, req client.ExecRequest, streams *client.ExecStreams) (*client.ExecResult, error) {
		return execInWorkspace(a, cl, ctx, name, req, streams)
	}, &detach)
	exec.Flags().BoolVarP(&detach.On, "detach", "d", false, "run in the background and print the process's ID")
	exec.Flags().StringVar(&detach.Tag, "tag", "", "with --detach, a name to use instead of the ID")
	return []*cobra.Command{exec, processListCmd(a), processLogsCmd(a), processAttachCmd(a), processSendCmd(a), processKillCmd(a), workspacePreviewCmd(a)}
}

// execInWorkspace runs a command, and says why if it has to wait for the workspace to start.
func execInWorkspace(a *cli.App, cl *client.Client, ctx context.Context, name string, req client.ExecRequest, streams *client.ExecStreams) (*client.ExecResult, error) {
	if streams != nil {
		get := func(ctx context.Context) (*client.Workspace, error) { return cl.Workspace(ctx, name) }
		stop := tellWhyWorkspaceWaits(ctx, a, 3*cli.Patience, get)
		defer stop()
		started := streams.Started
		streams.Started = func(notice string) {
			stop()
			started(notice)
		}
	}
	return cl.ExecWorkspace(ctx, name, req, streams)
}

// tellWhyWorkspaceWaits says why a workspace is queued, if it is after the delay.
// The returned function ends it.
func tellWhyWorkspaceWaits(ctx context.Context, a *cli.App, delay time.Duration, get func(context.Context) (*client.Workspace, error)) (stop func()) {
	ctx, end := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		select {
		case <-ctx.Done():
			return
		case <-time.After(delay):
		}
		w, err := get(ctx)
		if err == nil && w.State == "queued" && w.Waiting != "" { // the command reports a failure
			a.Note("workspace %s waits: %s", cli.Clean(w.Name), cli.Clean(w.Waiting))
		}
	})
	return func() { end(); wg.Wait() }
}

func processState(p *client.Process) string {
	switch r := p.Result; {
	case r == nil:
		return "running"
	case r.Reason == "exit":
		return fmt.Sprint("exit ", r.ExitCode)
	default:
		return fmt.Sprintf("%s (%d)", r.Reason, r.ExitCode)
	}
}

func processListCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "ps NAME", Short: "List the processes that were started with exec --detach", Args: cli.ExactArgs(1),
		Example: "  holdfast workspace ps dev",
		RunE: cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.ProcessList, error) {
			return cl.Processes(ctx, args[0])
		}, func(l *client.ProcessList) {
			t := a.Table("ID", "TAG", "PID", "STATE", "STARTED", "COMMAND")
			for _, p := range l.Processes {
				t.Row(p.ID, p.Tag, strconv.Itoa(p.PID), processState(&p), cli.Stamp(&p.StartedAt), fmt.Sprintf("%.80s", strings.Join(strings.Fields(strings.Join(p.Command, " ")), " ")))
			}
			t.PrintThings(a.Out)
		}),
	}
}

// copyProcessOutput prints a process's output, or with --json one line for each piece.
func copyProcessOutput(ctx context.Context, a *cli.App, cl *client.Client, workspace, process string, o client.AttachOptions) (result *client.ExecResult, dropped int64, err error) {
	o.Stdout, o.Stderr = a.Out, a.Err
	o.Dropped = func(n int64) {
		dropped += n
		a.Warn("%s of output are no longer retained", units.FormatSize(n))
	}
	if a.JSON {
		o.Stdout, o.Stderr = outputLines{a, false}, outputLines{a, true}
	}
	result, err = cl.AttachProcess(taskio.ThroughRestarts(ctx, a), workspace, process, o)
	if err == nil && a.JSON {
		err = a.EmitLine(client.ProcessOutput{End: true, Result: result})
	}
	return result, dropped, err
}

type outputLines struct {
	a      *cli.App
	stderr bool
}

func (o outputLines) Write(b []byte) (int, error) {
	if o.stderr {
		return len(b), o.a.EmitLine(client.ProcessOutput{Stderr: b})
	}
	return len(b), o.a.EmitLine(client.ProcessOutput{Stdout: b})
}

func processLogsCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "logs NAME PROCESS", Short: "Print a background process's recent output", Args: cli.ExactArgs(2),
		Long:    "Print about the last 256 KiB of a background process's output.\n\n" + processHelp,
		Example: "  holdfast workspace logs dev web --follow",
	}
	follow := c.Flags().BoolP("follow", "f", false, "continue until the process ends")
	c.RunE = func(c *cobra.Command, args []string) error {
		return a.With(func(cl *client.Client) error {
			result, _, err := copyProcessOutput(c.Context(), a, cl, args[0], args[1], client.AttachOptions{NoFollow: !*follow})
			if result != nil {
				a.Note("the process has ended: %s", cli.Clean(processState(&client.Process{Result: result})))
				a.WarnIfAny(result.Message)
			}
			return err
		})
	}
	return c
}

func processAttachCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "attach NAME PROCESS", Short: "Rejoin a background process and wait for its end", Args: cli.ExactArgs(2),
		Long: `Print a background process's recent output, follow it, and exit with its code.

After a lost connection it continues through any node. Ctrl-C leaves the process
running. With --stdin and a process that has a terminal, all keys go to the
process, and Ctrl-] leaves.

If a file or pipe gets only part of the output, a success exits with 125.

` + processHelp,
		Example: "  holdfast workspace attach dev build\n  holdfast workspace attach dev shell -i",
	}
	stdin := c.Flags().BoolP("stdin", "i", false, "send this command's standard input, and close the process's at its end")
	c.RunE = func(c *cobra.Command, args []string) error {
		return cli.NotTheCommands(a.With(func(cl *client.Client) error {
			p, err := cl.Process(c.Context(), args[0], args[1])
			if err != nil {
				return cli.SelfFailed(c.Context(), err)
			}
			ctx, cancel := context.WithCancelCause(c.Context())
			defer cancel(nil)
			restore := func() {}
			if *stdin && p.Result == nil {
				restore = typeInto(ctx, a, cancel, p.Terminal && a.InTTY && !a.JSON, func(in client.ExecInput) error { return cl.SendProcessInput(ctx, args[0], p.ID, in) })
			}
			result, dropped, err := copyProcessOutput(ctx, a, cl, args[0], p.ID, client.AttachOptions{})
			if restore(); errors.Is(err, execcmd.ErrDetached) {
				a.Note("process %s keeps running", cli.Clean(p.ID))
				return nil
			} else if err != nil {
				return cli.SelfFailed(c.Context(), err)
			}
			a.WarnIfAny(result.Message)
			if dropped > 0 && result.ExitCode == 0 && taskio.KeepsStdout(a) {
				return cli.Exit(cli.ExitSelf, fmt.Errorf("process %s has succeeded, but its output here is incomplete: let it write to a file, or read its last part with 'holdfast workspace logs'", cli.Clean(p.ID)))
			}
			return cli.Silently(result.ExitCode)
		}))
	}
	return c
}

// typeInto sends standard input to a process until ctx ends. restore resets the terminal.
func typeInto(ctx context.Context, a *cli.App, leave context.CancelCauseFunc, tty bool, send func(client.ExecInput) error) (restore func()) {
	restore = func() {}
	if tty {
		var streams *client.ExecStreams
		streams, restore = execcmd.Streams(ctx, a, true, true)
		streams.Started("")
		go func() {
			for size := execcmd.TerminalSize(); send(client.ExecInput{Resize: &size}) == nil; {
				select {
				case size = <-streams.Resize:
				case <-ctx.Done():
					return
				}
			}
		}()
	}
	go func() {
		err := sendInput(a, true, func(in client.ExecInput) error {
			if tty && bytes.IndexByte(in.Stdin, detachKey) >= 0 {
				return execcmd.ErrDetached
			}
			return send(in)
		})
		if client.HasCode(err, client.CodeConflict) { // its output and result still matter
			a.WarnIfAny(err.Error())
		} else if err != nil {
			leave(err)
		}
	}()
	return restore
}

// sendInput passes on standard input until its end.
func sendInput(a *cli.App, eof bool, send func(client.ExecInput) error) error {
	for buf := make([]byte, cli.MaxRead); ; {
		n, err := a.In.Read(buf)
		if err != nil && err != io.EOF {
			return fmt.Errorf("read standard input: %w", err)
		}
		if in := (client.ExecInput{Stdin: buf[:n], EOF: eof && err != nil}); n > 0 || in.EOF {
			if err := send(in); err != nil {
				return err
			}
		}
		if err != nil {
			return nil
		}
	}
}

func processSendCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "send NAME PROCESS", Short: "Send standard input to a background process", Args: cli.ExactArgs(2),
		Long:    "Send standard input to a process that was started with --stdin or --tty.\n\n" + processHelp,
		Example: "  echo 'print(6 * 7)' | holdfast workspace send dev python",
	}
	eof := c.Flags().Bool("eof", false, "then close the process's standard input")
	c.RunE = cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Process, error) {
		p, err := cl.Process(ctx, args[0], args[1])
		if err != nil {
			return nil, err
		}
		return p, sendInput(a, *eof, func(in client.ExecInput) error { return cl.SendProcessInput(ctx, args[0], p.ID, in) })
	}, func(*client.Process) {})
	return c
}

func processKillCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "kill NAME PROCESS", Short: "End or signal a background process", Args: cli.ExactArgs(2),
		Long: `End a background process and all that it started: first with SIGTERM, and
5 seconds later with SIGKILL. With --signal, only signal its process group.

` + processHelp,
		Example: "  holdfast workspace kill dev web\n  holdfast workspace kill dev web --signal HUP",
	}
	signal := c.Flags().StringP("signal", "s", "", "name or number of a signal to send instead")
	c.RunE = cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Process, error) {
		return cl.SignalProcess(ctx, args[0], args[1], *signal)
	}, func(p *client.Process) {
		if p.Result == nil {
			a.Say("process %s was signalled", cli.Clean(p.ID))
		} else {
			a.Say("process %s has ended: %s", cli.Clean(p.ID), cli.Clean(processState(p)))
		}
	})
	return c
}
