package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"holdfast/client"
)

const execHelp = `
The command shares the sandbox's files, environment, network and limits. It runs
without a shell. Ctrl-C or a lost connection ends its process group, and --timeout
all that it started: first with SIGTERM, and 5 seconds later with SIGKILL. After a
normal exit, background processes keep running. The command is audited.

With --json, the result is printed with the last 1 MiB of each output.

Exit codes:
  the command's own, if it exited
  124  timeout
  125  holdfast could not run or follow the command
  127  the command could not be started
  128+n  killed by signal n; also 137 (SIGKILL) for out of memory`

func init() {
	registerCommand("work", func(a *app) *cobra.Command {
		return a.execCommand(&cobra.Command{
			Use: "exec TASK [flags] -- COMMAND [ARGUMENT...]", Short: "Run a command inside a running task",
			Example: "  holdfast exec t42 -- ls /tmp\n  holdfast exec t42 -t -- sh",
		}, execInTask, nil)
	})
}

func execInTask(cl *client.Client, ctx context.Context, id string, req client.ExecRequest, streams *client.ExecStreams) (*client.ExecResult, error) {
	result, err := cl.Exec(ctx, id, req, streams)
	return result, pointToWorkspace(ctx, cl, err, id, "exec")
}

type execCall func(*client.Client, context.Context, string, client.ExecRequest, *client.ExecStreams) (*client.ExecResult, error)

// execCommand completes a command whose arguments are a target and what to run there.
// detach is nil unless the command has the flags for a background process.
func (a *app) execCommand(c *cobra.Command, call execCall, detach *detachFlags) *cobra.Command {
	c.Long = c.Short + ".\n" + c.Long + execHelp
	f := c.Flags()
	f.SetInterspersed(false)
	stdin := f.BoolP("stdin", "i", false, "stream this command's standard input")
	tty := f.BoolP("tty", "t", false, "run in a terminal; implies --stdin")
	env := f.StringArrayP("env", "e", nil, "environment variable as KEY=value; KEY alone copies your value (repeatable)")
	dir := f.StringP("work-dir", "w", "", "working directory (default the task's)")
	timeout := f.Duration("timeout", 0, "end the command after this long (default no limit)")
	user := f.StringP("user", "u", "", "on gVisor, run as this USER[:GROUP] (default the task's)")
	c.RunE = func(c *cobra.Command, args []string) (err error) {
		args = slices.Clone(args)
		if err := f.Parse(args[min(1, len(args)):]); err != nil { // flags may also follow the target
			return usagef("%w", plainFlag(err))
		}
		if err := noEmptyFlags(c, args); err != nil {
			return err
		}
		if help, _ := f.GetBool("help"); help {
			return c.Help()
		}
		c.SetContext(client.AsUser(c.Context(), *user))
		if kind, ok := a.env("TERM"); ok && *tty {
			*env = slices.Insert(*env, 0, "TERM="+kind)
		}
		req := client.ExecRequest{Command: f.Args(), WorkDir: *dir, Timeout: client.Duration(*timeout)}
		switch req.Env, err = parseEnv(*env); {
		case err != nil:
			return usagef("--env: %w", err)
		case len(req.Command) == 0:
			return usagef("missing command; usage: %s", c.UseLine())
		case *timeout < 0:
			return usagef("--timeout must not be negative")
		}
		if *tty {
			size := terminalSize()
			req.Terminal = &size
		}
		switch {
		case detach != nil && detach.on:
			return a.startProcess(c.Context(), args[0], req, *stdin, detach.tag)
		case f.Changed("tag"):
			return usagef("--tag needs --detach")
		case a.json && (*stdin || *tty):
			return usagef("--json cannot be combined with --stdin or --tty")
		}
		return notTheCommands(a.with(func(cl *client.Client) error {
			streams, restore := a.execStreams(c.Context(), *stdin, *tty)
			var network networkErrorDetector
			if streams != nil {
				streams.Stderr = io.MultiWriter(streams.Stderr, &network)
			}
			result, err := call(cl, c.Context(), args[0], req, streams)
			if restore(); err != nil {
				return selfFailed(c.Context(), byFlags(err))
			}
			if err := a.emit(result, func() { a.warnIfAny(result.Message) }); err != nil {
				return err
			}
			if !*stdin && !*tty && !a.json {
				a.hintUnsentInput()
			}
			if network.seen && result.ExitCode != 0 && result.Message == "" {
				a.note("the sandbox reaches only allowed hosts: use --allow-host HOST, or 'holdfast workspace hosts NAME --add HOST'")
			}
			return silently(result.ExitCode)
		}))
	}
	return c
}

// networkErrorDetector watches output for the usual errors of a program without a network.
type networkErrorDetector struct{ seen bool }

func (d *networkErrorDetector) Write(b []byte) (int, error) {
	d.seen = d.seen || noNetworkOutput().Match(b[max(0, len(b)-1024):])
	return len(b), nil
}

func (a *app) warnIfAny(text string) {
	for line := range strings.Lines(text) {
		a.warn("%s", clean(strings.TrimSuffix(line, "\n")))
	}
}

// execStreams connects a command to this process. restore resets the terminal.
func (a *app) execStreams(ctx context.Context, stdin, tty bool) (s *client.ExecStreams, restore func()) {
	if a.json {
		return nil, func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	s = &client.ExecStreams{Stdout: a.out, Stderr: a.err}
	if stdin || tty {
		s.Stdin = a.in
	}
	if tty {
		s.Resize = watchTerminalSize(ctx)
	}
	var cooked *term.State
	s.Started = func(notice string) {
		if strings.HasPrefix(notice, "interrupted") { // the other notices have a subject
			notice = "the workspace was " + notice
		}
		a.warnIfAny(notice)
		if tty && a.inTTY {
			var err error
			if cooked, err = term.MakeRaw(int(os.Stdin.Fd())); err != nil {
				a.warnIfAny(fmt.Sprint("cannot switch the terminal to raw mode: ", err))
			}
		}
	}
	return s, func() {
		if cancel(); cooked != nil {
			_ = term.Restore(int(os.Stdin.Fd()), cooked) // the terminal may be gone
		}
	}
}

// terminalSize is zero, which selects a default, if there is no terminal.
func terminalSize() client.TerminalSize {
	columns, rows, err := term.GetSize(int(os.Stdout.Fd()))
	if err != nil {
		return client.TerminalSize{}
	}
	return client.TerminalSize{Rows: uint16(rows), Columns: uint16(columns)}
}

// watchTerminalSize polls, because Windows has no SIGWINCH.
func watchTerminalSize(ctx context.Context) <-chan client.TerminalSize {
	sizes := make(chan client.TerminalSize)
	go func() {
		for last, tick := terminalSize(), time.Tick(200*time.Millisecond); ctx.Err() == nil; {
			size, changes := terminalSize(), sizes
			if size == last {
				changes = nil
			}
			select {
			case changes <- size:
				last = size
			case <-tick:
			case <-ctx.Done():
			}
		}
	}()
	return sizes
}
