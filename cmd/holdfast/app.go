package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/client"
)

// app is one invocation: its streams, environment and global flags. Commands
// write to out and err alone, never to os.Stdout, so that tests see all.
type app struct {
	reached, toldOutage atomic.Bool // see persist

	connected atomic.Pointer[client.Client] // during with; see names

	in                    io.Reader
	out, err              io.Writer
	inTTY, outTTY, errTTY bool
	env                   func(string) (string, bool)
	interrupt             func() // gives Ctrl-C back its default action

	// Global flags.
	conn        connection // as given by flags
	profileName string
	json, quiet bool
	noColor     bool

	dotenv func() (map[string]string, error) // reads .env once

	uploaded []localInput // by the latest upload; see recordInputs
}

// main runs args and returns the exit code.
func (a *app) main(ctx context.Context, args []string) int {
	a.dotenv = sync.OnceValues(a.readDotenv)
	out := &output{to: a.out}
	a.out = out
	a.in = &input{ctx, a.in}
	root := a.root(args...)
	strictTopics(root)
	root.SetArgs(args)
	root.SetIn(a.in)
	root.SetOut(a.out)
	root.SetErr(a.err)
	c, err := root.ExecuteContextC(ctx)
	if err == nil {
		err = out.failure(c)
	}
	if err == nil {
		return exitOK
	}
	code := exitCode(ctx, err)
	var silent *exitError
	if errors.As(err, &silent) && silent.err == nil || code == exitInterrupted && ctx.Err() != nil {
		return code
	}
	message, older := explainOlderServer(c, err)
	if !older {
		message = err.Error()
	}
	fmt.Fprintf(a.err, "%s %s\n", a.paint(a.errTTY, red, "holdfast:"), clean(message))
	if h := a.hint(err); h != "" {
		fmt.Fprintf(a.err, "%s\n", h)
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
		return &exitError{exitSelf, err}
	}
	return err
}

// coreCommands are built first. The small ones that scripts call in loops lead.
var coreCommands = []registeredCommand{
	{"self", (*app).versionCmd}, {"work", (*app).getCmd}, {"work", (*app).listCmd}, {"work", (*app).waitCmd},
	{"work", (*app).logsCmd}, {"work", (*app).runCmd}, {"work", (*app).submitCmd}, {"work", (*app).filesCmd},
	{"work", (*app).cancelCmd}, {"node", (*app).devCmd}, {"node", (*app).initCmd}, {"node", (*app).joinCmd},
	{"node", (*app).startCmd}, {"node", (*app).leaveCmd}, {"node", (*app).doctorCmd}, {"operate", (*app).nodesCmd},
	{"operate", (*app).clusterCmd}, {"operate", (*app).policyCmd}, {"operate", (*app).snapshotCmd},
	{"operate", (*app).auditCmd}, {"operate", (*app).chaosCmd}, {"self", (*app).configCmd}, {"self", (*app).demoCmd},
}

// commonCommands are listed first in the help, instead of in their own groups.
var commonCommands = []string{"cluster", "deploy", "dev", "get", "job", "list", "logs", "run", "ui", "workspace"}

// root builds the command tree. If args begin with a command's name, it stops at
// that command: building the rest would take longer than most requests.
func (a *app) root(args ...string) *cobra.Command {
	root := &cobra.Command{
		Use:   "holdfast",
		Short: "Run untrusted work on machines that you own",
		Long: `holdfast runs untrusted work on machines that you own: every node runs this
binary, any node serves requests, and accepted tasks survive a node failure.

Try it on this machine:

  holdfast dev                      start a one-node cluster, in one terminal
  holdfast run -- echo hello        run a task on it, in another
  holdfast workspace create dev     start a sandbox that keeps its files`,
		SilenceErrors:     true,
		SilenceUsage:      true,
		PersistentPreRunE: noEmptyFlags,
		Args:              cobra.ArbitraryArgs,
		RunE:              group,
	}
	root.SetHelpTemplate(root.HelpTemplate() + "{{if not .HasParent}}\n" + connectionHelp + "\n" + exitHelp + "\n{{end}}")
	root.SetFlagErrorFunc(func(c *cobra.Command, err error) error {
		return usagef("%w%s\nSee: %s --help", plainFlag(err), nearFlag(c, err.Error()), c.CommandPath())
	})
	f := root.PersistentFlags()
	f.StringSliceVar(&a.conn.Addrs, "addr", nil, "nodes as host:port; several for failover (HOLDFAST_ADDR)")
	f.StringVar(&a.conn.TokenFile, "token-file", "", "file with the API token (HOLDFAST_TOKEN_FILE, or HOLDFAST_TOKEN)")
	f.StringVar(&a.conn.CAPin, "ca-pin", "", "pin of the cluster's CA, sha256:... (HOLDFAST_CA_PIN)")
	f.StringVar(&a.conn.CACert, "ca-cert", "", "file with the cluster CA's certificate in PEM (HOLDFAST_CA_CERT)")
	f.BoolVar(&a.conn.SystemRoots, "system-roots", false, "trust the system's CAs instead of the cluster's (HOLDFAST_SYSTEM_ROOTS)")
	f.StringVar(&a.conn.Socket, "socket", "", "unix socket of a local node (HOLDFAST_SOCKET)")
	f.StringVar(&a.conn.Namespace, "namespace", "", "namespace to act in (HOLDFAST_NAMESPACE)")
	f.StringVar(&a.profileName, "profile", "", "profile from the config file (HOLDFAST_PROFILE)")
	f.BoolVar(&a.json, "json", false, "print JSON: one document, or one per line for streams")
	f.BoolVarP(&a.quiet, "quiet", "q", false, "print only results, warnings and errors")
	f.BoolVar(&a.noColor, "no-color", false, "no colours (NO_COLOR)")
	_ = root.RegisterFlagCompletionFunc("profile", a.completeProfiles)
	root.AddGroup(
		&cobra.Group{ID: "common", Title: "Common commands:"},
		&cobra.Group{ID: "work", Title: "Submit and follow work:"},
		&cobra.Group{ID: "node", Title: "Run a node:"},
		&cobra.Group{ID: "operate", Title: "Operate a cluster:"},
		&cobra.Group{ID: "self", Title: "Sign-in and setup:"},
	)
	for _, r := range slices.Concat(coreCommands, registeredCommands) {
		c := r.build(a)
		c.GroupID = r.group
		if slices.Contains(commonCommands, c.Name()) {
			c.GroupID = "common"
		}
		root.AddCommand(c)
		if len(args) > 0 && args[0] == c.Name() {
			break
		}
	}
	root.SetHelpCommandGroupID("self")
	root.SetCompletionCommandGroupID("self")
	acceptUnits(root)
	groupFlags(root)
	return root
}

// plainFlag says what a flag wants where the parser speaks Go.
func plainFlag(err error) error {
	var bad *pflag.InvalidValueError
	if !errors.As(err, &bad) {
		return err
	}
	want, ok := map[string]string{
		"duration": "a duration such as 90s or 1h30m", "bool": "true or false", "float64": "a number",
		"int": "a whole number", "int64": "a whole number", "uint64": "a whole number, not negative",
	}[bad.GetFlag().Value.Type()]
	if !ok {
		return err
	}
	return fmt.Errorf("--%s: %q: want %s", bad.GetFlag().Name, bad.GetValue(), want)
}

// nearFlag suggests the flags that begin as an unknown one does, or else those
// that are one edit away.
func nearFlag(c *cobra.Command, text string) string {
	given, ok := strings.CutPrefix(text, "unknown flag: --")
	if !ok || len(given) < 3 {
		return ""
	}
	var near []string
	names := cobra.Command{SuggestionsMinimumDistance: 1} // cobra measures edit distance only between commands
	c.Flags().VisitAll(func(f *pflag.Flag) {
		names.AddCommand(&cobra.Command{Use: "--" + f.Name, RunE: group})
		if strings.HasPrefix(strings.ReplaceAll(f.Name, "-", ""), given[:3]) {
			near = append(near, "--"+f.Name)
		}
	})
	if len(near) == 0 {
		near = names.SuggestionsFor("--" + given)
	}
	if len(near) == 0 {
		return ""
	}
	return "; did you mean " + strings.Join(near, " or ") + "?"
}

// group is the RunE of a command that only has subcommands.
func group(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return c.Help()
	}
	msg := fmt.Sprintf("unknown command %q for %q", args[0], c.CommandPath())
	if c.SuggestionsMinimumDistance <= 0 {
		c.SuggestionsMinimumDistance = 2
	}
	if near := c.SuggestionsFor(args[0]); len(near) > 0 {
		msg += "; did you mean " + strings.Join(near, " or ") + "?"
	}
	return usagef("%s\nSee: %s --help", msg, c.CommandPath())
}

// exactArgs is cobra.ExactArgs with the words of the command's usage line.
func exactArgs(n int) cobra.PositionalArgs {
	return func(c *cobra.Command, args []string) error {
		if len(args) != n {
			return usagef("want %d argument(s), got %d\nUsage: %s", n, len(args), c.UseLine())
		}
		return noneEmpty(args)
	}
}

// someIDs is someArgs for names of things.
func someIDs(c *cobra.Command, args []string) error {
	if err := someArgs(c, args); err != nil {
		return err
	}
	return noneEmpty(args)
}

func noneEmpty(args []string) error {
	if slices.Contains(args, "") {
		return usagef("an argument is empty: is a variable not set?")
	}
	return nil
}

func someArgs(c *cobra.Command, args []string) error {
	if len(args) == 0 {
		return usagef("want at least one argument\nUsage: %s", c.UseLine())
	}
	return nil
}

// connect makes the client of this invocation's cluster.
func (a *app) connect() (*client.Client, error) {
	cfg, err := a.clientConfig()
	if err != nil {
		return nil, err
	}
	return client.New(cfg)
}

// with runs f with a client.
func (a *app) with(f func(*client.Client) error) error {
	c, err := a.connect()
	if err != nil {
		return err
	}
	defer c.Close()
	defer a.connected.Store(a.connected.Swap(c))
	return f(c)
}

// emit prints v as JSON with --json, otherwise by human.
func (a *app) emit(v any, human func()) error {
	if !a.json {
		human()
		return nil
	}
	e := json.NewEncoder(a.out)
	e.SetIndent("", "  ")
	return e.Encode(v)
}

// emitLine prints v as one line of JSON.
func (a *app) emitLine(v any) error { return json.NewEncoder(a.out).Encode(v) }

// say prints a line for people: not with --json, not with --quiet.
func (a *app) say(format string, args ...any) {
	if !a.json && !a.quiet {
		fmt.Fprintf(a.out, format+"\n", args...)
	}
}

// note prints a line to stderr unless --quiet.
func (a *app) note(format string, args ...any) {
	if !a.quiet {
		a.warn(format, args...)
	}
}

// warn is note for what failed and for what an answer lacks: a job that runs with
// --quiet must not look as if it had got everything.
func (a *app) warn(format string, args ...any) {
	fmt.Fprintf(a.err, "holdfast: "+format+"\n", args...)
}
