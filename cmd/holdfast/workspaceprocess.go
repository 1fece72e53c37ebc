package main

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
)

const (
	processHelp = "PROCESS is an ID, tag or PID from 'holdfast workspace ps'."
	detachKey   = 0x1d // Ctrl-], as in telnet
)

var errDetached = errors.New("detached")

type detachFlags struct {
	on  bool
	tag string
}

func (a *app) workspaceProcessCmds() []*cobra.Command {
	var detach detachFlags
	exec := a.execCommand(&cobra.Command{
		Use: "exec NAME [flags] -- COMMAND [ARGUMENT...]", Short: "Run a command in a workspace",
		Long: `
With --detach it prints a process ID and leaves the command running, whatever
happens to your connection: see 'ps', 'logs', 'attach', 'send' and 'kill'. There,
--stdin and --tty keep its input open for later.
`,
		Example: `  holdfast workspace exec dev -- make test
  holdfast workspace exec dev -t -- bash
  holdfast workspace exec dev --detach --tag web -- npm run dev`,
	}, a.execInWorkspace, &detach)
	exec.Flags().BoolVarP(&detach.on, "detach", "d", false, "run in the background and print the process's ID")
	exec.Flags().StringVar(&detach.tag, "tag", "", "with --detach, a name to use instead of the ID")
	return []*cobra.Command{exec, a.processListCmd(), a.processLogsCmd(), a.processAttachCmd(), a.processSendCmd(), a.processKillCmd(), a.workspacePreviewCmd()}
}

// execInWorkspace runs a command, and says why if it has to wait for the workspace to start.
func (a *app) execInWorkspace(cl *client.Client, ctx context.Context, name string, req client.ExecRequest, streams *client.ExecStreams) (*client.ExecResult, error) {
	if streams != nil {
		get := func(ctx context.Context) (*client.Workspace, error) { return cl.Workspace(ctx, name) }
		stop := a.tellWhyWorkspaceWaits(ctx, 3*patience, get)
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
func (a *app) tellWhyWorkspaceWaits(ctx context.Context, delay time.Duration, get func(context.Context) (*client.Workspace, error)) (stop func()) {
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
			a.note("workspace %s waits: %s", clean(w.Name), clean(w.Waiting))
		}
	})
	return func() { end(); wg.Wait() }
}

func (a *app) startProcess(ctx context.Context, workspace string, req client.ExecRequest, stdin bool, tag string) error {
	return notTheCommands(a.with(func(cl *client.Client) error {
		p, err := cl.StartProcess(ctx, workspace, client.ProcessRequest{
			Command: req.Command, Env: req.Env, WorkDir: req.WorkDir, Timeout: req.Timeout, Terminal: req.Terminal, OpenStdin: stdin, Tag: tag,
		})
		if err != nil {
			return selfFailed(ctx, err)
		}
		if p.PID == 0 && p.Result != nil {
			if err := a.emit(p, func() { a.warnIfAny(p.Result.Message) }); err != nil {
				return err
			}
			return silently(p.Result.ExitCode)
		}
		return a.emit(p, func() { fmt.Fprintln(a.out, clean(p.ID)) })
	}))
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

func (a *app) processListCmd() *cobra.Command {
	return &cobra.Command{
		Use: "ps NAME", Short: "List the processes that were started with exec --detach", Args: exactArgs(1),
		Example: "  holdfast workspace ps dev",
		RunE: callAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.ProcessList, error) {
			return cl.Processes(ctx, args[0])
		}, func(l *client.ProcessList) {
			t := a.table("ID", "TAG", "PID", "STATE", "STARTED", "COMMAND")
			for _, p := range l.Processes {
				t.row(p.ID, p.Tag, strconv.Itoa(p.PID), processState(&p), stamp(&p.StartedAt), fmt.Sprintf("%.80s", strings.Join(strings.Fields(strings.Join(p.Command, " ")), " ")))
			}
			t.printThings(a.out)
		}),
	}
}

// copyProcessOutput prints a process's output, or with --json one line for each piece.
func (a *app) copyProcessOutput(ctx context.Context, cl *client.Client, workspace, process string, o client.AttachOptions) (*client.ExecResult, error) {
	o.Stdout, o.Stderr = a.out, a.err
	o.Dropped = func(n int64) { a.warn("%s of output are no longer retained", size(n)) }
	if a.json {
		o.Stdout, o.Stderr = outputLines{a, false}, outputLines{a, true}
	}
	result, err := cl.AttachProcess(ctx, workspace, process, o)
	if err == nil && a.json {
		err = a.emitLine(client.ProcessOutput{End: true, Result: result})
	}
	return result, err
}

type outputLines struct {
	a      *app
	stderr bool
}

func (o outputLines) Write(b []byte) (int, error) {
	if o.stderr {
		return len(b), o.a.emitLine(client.ProcessOutput{Stderr: b})
	}
	return len(b), o.a.emitLine(client.ProcessOutput{Stdout: b})
}

func (a *app) processLogsCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "logs NAME PROCESS", Short: "Print a background process's recent output", Args: exactArgs(2),
		Long:    "Print about the last 256 KiB of a background process's output.\n\n" + processHelp,
		Example: "  holdfast workspace logs dev web --follow",
	}
	follow := c.Flags().BoolP("follow", "f", false, "continue until the process ends")
	c.RunE = func(c *cobra.Command, args []string) error {
		return a.with(func(cl *client.Client) error {
			result, err := a.copyProcessOutput(c.Context(), cl, args[0], args[1], client.AttachOptions{NoFollow: !*follow})
			if result != nil {
				a.note("the process has ended: %s", clean(processState(&client.Process{Result: result})))
				a.warnIfAny(result.Message)
			}
			return err
		})
	}
	return c
}

func (a *app) processAttachCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "attach NAME PROCESS", Short: "Rejoin a background process and wait for its end", Args: exactArgs(2),
		Long: `Print a background process's recent output, follow it, and exit with its code.

After a lost connection it continues through any node. Ctrl-C leaves the process
running. With --stdin and a process that has a terminal, all keys go to the
process, and Ctrl-] leaves.

` + processHelp,
		Example: "  holdfast workspace attach dev build\n  holdfast workspace attach dev shell -i",
	}
	stdin := c.Flags().BoolP("stdin", "i", false, "send this command's standard input, and close the process's at its end")
	c.RunE = func(c *cobra.Command, args []string) error {
		return notTheCommands(a.with(func(cl *client.Client) error {
			p, err := cl.Process(c.Context(), args[0], args[1])
			if err != nil {
				return selfFailed(c.Context(), err)
			}
			ctx, cancel := context.WithCancelCause(c.Context())
			defer cancel(nil)
			restore := func() {}
			if *stdin && p.Result == nil {
				restore = a.typeInto(ctx, cancel, p.Terminal && a.inTTY && !a.json, func(in client.ExecInput) error { return cl.SendProcessInput(ctx, args[0], p.ID, in) })
			}
			result, err := a.copyProcessOutput(ctx, cl, args[0], p.ID, client.AttachOptions{})
			if restore(); errors.Is(err, errDetached) {
				a.note("process %s keeps running", clean(p.ID))
				return nil
			} else if err != nil {
				return selfFailed(c.Context(), err)
			}
			a.warnIfAny(result.Message)
			return silently(result.ExitCode)
		}))
	}
	return c
}

// typeInto sends standard input to a process until ctx ends. restore resets the terminal.
func (a *app) typeInto(ctx context.Context, leave context.CancelCauseFunc, tty bool, send func(client.ExecInput) error) (restore func()) {
	restore = func() {}
	if tty {
		var streams *client.ExecStreams
		streams, restore = a.execStreams(ctx, true, true)
		streams.Started("")
		go func() {
			for size := terminalSize(); send(client.ExecInput{Resize: &size}) == nil; {
				select {
				case size = <-streams.Resize:
				case <-ctx.Done():
					return
				}
			}
		}()
	}
	go func() {
		err := a.sendInput(true, func(in client.ExecInput) error {
			if tty && bytes.IndexByte(in.Stdin, detachKey) >= 0 {
				return errDetached
			}
			return send(in)
		})
		if client.HasCode(err, client.CodeConflict) { // its output and result still matter
			a.warnIfAny(err.Error())
		} else if err != nil {
			leave(err)
		}
	}()
	return restore
}

// sendInput passes on standard input until its end.
func (a *app) sendInput(eof bool, send func(client.ExecInput) error) error {
	for buf := make([]byte, maxRead); ; {
		n, err := a.in.Read(buf)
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

func (a *app) processSendCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "send NAME PROCESS", Short: "Send standard input to a background process", Args: exactArgs(2),
		Long:    "Send standard input to a process that was started with --stdin or --tty.\n\n" + processHelp,
		Example: "  echo 'print(6 * 7)' | holdfast workspace send dev python",
	}
	eof := c.Flags().Bool("eof", false, "then close the process's standard input")
	c.RunE = callAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Process, error) {
		p, err := cl.Process(ctx, args[0], args[1])
		if err != nil {
			return nil, err
		}
		return p, a.sendInput(*eof, func(in client.ExecInput) error { return cl.SendProcessInput(ctx, args[0], p.ID, in) })
	}, func(*client.Process) {})
	return c
}

func (a *app) processKillCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "kill NAME PROCESS", Short: "End or signal a background process", Args: exactArgs(2),
		Long: `End a background process and all that it started: first with SIGTERM, and
5 seconds later with SIGKILL. With --signal, only signal its process group.

` + processHelp,
		Example: "  holdfast workspace kill dev web\n  holdfast workspace kill dev web --signal HUP",
	}
	signal := c.Flags().StringP("signal", "s", "", "name or number of a signal to send instead")
	c.RunE = callAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (*client.Process, error) {
		return cl.SignalProcess(ctx, args[0], args[1], *signal)
	}, func(p *client.Process) {
		if p.Result == nil {
			a.say("process %s was signalled", clean(p.ID))
		} else {
			a.say("process %s has ended: %s", clean(p.ID), clean(processState(p)))
		}
	})
	return c
}
