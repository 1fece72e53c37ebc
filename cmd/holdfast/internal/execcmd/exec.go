package execcmd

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
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/clispec"
	"holdfast/cmd/holdfast/internal/taskio"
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
  125  holdfast could not run or follow the command, or a filter did not finish
  127  the command could not be started
  128+n  killed by signal n; also 137 (SIGKILL) for out of memory`

func ExecCmd(a *cli.App) *cobra.Command {
	return Command(a, &cobra.Command{
		Use: "exec TASK [flags] -- COMMAND [ARGUMENT...]", Short: "Run a command inside a running task",
		Example: "  holdfast exec t42 -- ls /tmp\n  holdfast exec t42 -t -- sh",
	}, execInTask, nil)
}

func execInTask(cl *client.Client, ctx context.Context, id string, req client.ExecRequest, streams *client.ExecStreams) (*client.ExecResult, error) {
	result, err := cl.Exec(ctx, id, req, streams)
	return result, cli.PointToWorkspace(ctx, cl, err, id, "exec")
}

type execCall func(*client.Client, context.Context, string, client.ExecRequest, *client.ExecStreams) (*client.ExecResult, error)

// Command completes a command whose arguments are a target and what to run there.
// detach is nil unless the command has the flags for a background process.
func Command(a *cli.App, c *cobra.Command, call execCall, detach *DetachFlags) *cobra.Command {
	c.Long = c.Short + ".\n" + c.Long + execHelp
	f := c.Flags()
	f.SetInterspersed(false)
	stdin := f.BoolP("stdin", "i", false, "stream this command's standard input (default only a file that nothing has read from)")
	tty := f.BoolP("tty", "t", false, "run in a terminal; implies --stdin")
	env := f.StringArrayP("env", "e", nil, "environment variable as KEY=value; KEY alone copies your value (repeatable)")
	dir := f.StringP("work-dir", "w", "", "working directory (default the task's)")
	timeout := f.Duration("timeout", 0, "end the command after this long (default no limit)")
	user := f.StringP("user", "u", "", "on gVisor, run as this USER[:GROUP] (default the task's)")
	c.RunE = func(c *cobra.Command, args []string) (err error) {
		args = slices.Clone(args)
		if err := f.Parse(args[min(1, len(args)):]); err != nil { // flags may also follow the target
			return cli.Usagef("%w", cli.PlainFlag(err))
		}
		if err := cli.NoEmptyFlags(c, args); err != nil {
			return err
		}
		if help, _ := f.GetBool("help"); help {
			return c.Help()
		}
		c.SetContext(client.AsUser(c.Context(), *user))
		if kind, ok := a.Env("TERM"); ok && *tty {
			*env = slices.Insert(*env, 0, "TERM="+kind)
		}
		req := client.ExecRequest{Command: f.Args(), WorkDir: *dir, Timeout: client.Duration(*timeout)}
		switch req.Env, err = clispec.ParseEnv(*env); {
		case err != nil:
			return cli.Usagef("--env: %w", err)
		case len(req.Command) == 0:
			return cli.Usagef("missing command; usage: %s", c.UseLine())
		case *timeout < 0:
			return cli.Usagef("--timeout must not be negative")
		}
		if *tty {
			size := TerminalSize()
			req.Terminal = &size
		}
		switch {
		case detach != nil && detach.On:
			return startProcess(c.Context(), a, args[0], req, *stdin, detach.Tag)
		case f.Changed("tag"):
			return cli.Usagef("--tag needs --detach")
		case a.JSON && (*stdin || *tty):
			return cli.Usagef("--json cannot be combined with --stdin or --tty")
		}
		return cli.NotTheCommands(a.With(func(cl *client.Client) error {
			streams, restore := Streams(c.Context(), a, *stdin, *tty)
			var network networkErrorDetector
			if streams != nil {
				if streams.Stdin == nil && !f.Changed("stdin") {
					streams.Stdin = clispec.UntouchedFile(a.In)
				}
				streams.Stderr = io.MultiWriter(streams.Stderr, &network)
			}
			result, err := call(cl, c.Context(), args[0], req, streams)
			if restore(); err != nil {
				return cli.SelfFailed(c.Context(), clispec.ByFlags(err))
			}
			if err := a.Emit(result, func() { a.WarnIfAny(result.Message) }); err != nil {
				return err
			}
			if streams != nil && streams.Stdin == nil {
				clispec.HintUnsentInput(a)
			}
			if network.seen && result.ExitCode != 0 && result.Message == "" {
				a.Note("the sandbox reaches only allowed hosts: use --allow-host HOST, or 'holdfast workspace hosts NAME --add HOST'")
			}
			return cli.Silently(result.ExitCode)
		}))
	}
	return c
}

// networkErrorDetector watches output for the usual errors of a program without a network.
type networkErrorDetector struct{ seen bool }

func (d *networkErrorDetector) Write(b []byte) (int, error) {
	d.seen = d.seen || taskio.NoNetworkOutput().Match(b[max(0, len(b)-1024):])
	return len(b), nil
}

// Streams connects a command to this process. restore resets the terminal.
func Streams(ctx context.Context, a *cli.App, stdin, tty bool) (s *client.ExecStreams, restore func()) {
	if a.JSON {
		return nil, func() {}
	}
	ctx, cancel := context.WithCancel(ctx)
	s = &client.ExecStreams{Stdout: a.Out, Stderr: a.Err}
	if stdin || tty {
		s.Stdin = a.In
	}
	if tty {
		s.Resize = watchTerminalSize(ctx)
	}
	var cooked *term.State
	s.Started = func(notice string) {
		if strings.HasPrefix(notice, "interrupted") { // the other notices have a subject
			notice = "the workspace was " + notice
		}
		a.WarnIfAny(notice)
		if tty && a.InTTY {
			var err error
			if cooked, err = term.MakeRaw(int(os.Stdin.Fd())); err != nil {
				a.WarnIfAny(fmt.Sprint("cannot switch the terminal to raw mode: ", err))
			}
		}
	}
	return s, func() {
		if cancel(); cooked != nil {
			_ = term.Restore(int(os.Stdin.Fd()), cooked) // the terminal may be gone
		}
	}
}

// TerminalSize is zero, which selects a default, if there is no terminal.
func TerminalSize() client.TerminalSize {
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
		for last, tick := TerminalSize(), time.Tick(200*time.Millisecond); ctx.Err() == nil; {
			size, changes := TerminalSize(), sizes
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
