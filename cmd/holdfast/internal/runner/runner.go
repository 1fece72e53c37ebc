package runner

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"sync/atomic"
	"syscall"

	"github.com/spf13/cobra"

	"holdfast/cmd/holdfast/internal/cli"
)

// Run runs args and returns the exit code.
func (commands Commands) Run(ctx context.Context, a *cli.App, args []string) int {
	a.Begin(ctx)
	out := &output{to: a.Out}
	a.Out = out
	root := commands.Root(a, args...)
	strictTopics(root)
	root.SetArgs(args)
	root.SetIn(a.In)
	root.SetOut(a.Out)
	root.SetErr(a.Err)
	c, err := root.ExecuteContextC(ctx)
	if err == nil {
		err = out.failure(c)
	}
	if err == nil {
		return cli.ExitOK
	}
	code := cli.ExitCode(ctx, err)
	var silent *cli.ExitError
	if errors.As(err, &silent) && silent.Err == nil || code == cli.ExitInterrupted && ctx.Err() != nil {
		return code
	}
	fmt.Fprintf(a.Err, "%s %s\n", a.Paint(a.ErrTTY, cli.Red, "holdfast:"), cli.Clean(err.Error()))
	if h := a.Hint(err); h != "" {
		fmt.Fprintf(a.Err, "%s\n", h)
	}
	return code
}

// output keeps the first failure to write, which printing passes over: a list that
// a full disk cut must not end with success. That nobody reads on is no failure.
type output struct {
	to   io.Writer
	lost atomic.Pointer[error]
}

func (o *output) Write(b []byte) (int, error) {
	n, err := o.to.Write(b)
	if err != nil && !errors.Is(err, syscall.EPIPE) {
		o.lost.CompareAndSwap(nil, &err)
	}
	return n, err
}

// Stat describes the file behind the output, if there is one.
func (o *output) Stat() (fs.FileInfo, error) {
	if f, ok := o.to.(fs.File); ok {
		return f.Stat()
	}
	return nil, errors.ErrUnsupported
}

// failure is what a command that succeeded otherwise ends with.
func (o *output) failure(c *cobra.Command) error {
	lost := o.lost.Load()
	if lost == nil {
		return nil
	}
	err := fmt.Errorf("write the output of %s: %w\nThe command took effect, but its output is incomplete", c.CommandPath(), *lost)
	switch c.Name() {
	case "start", "dev": // how a node ends is no matter of what it said at its start
		return nil
	case "run", "wait":
		return cli.Exit(cli.ExitSelf, err)
	}
	return err
}

// The groups in which the help lists commands.
const (
	Work    = "work"
	Node    = "node"
	Operate = "operate"
	Self    = "self"
)

// Command is a top-level command.
type Command struct {
	Group string
	Build func(*cli.App) *cobra.Command
}

// Commands are a program's top-level commands, in the order in which they are built.
type Commands []Command
