// Package slurmcmd has Slurm's commands, which submit and show ordinary jobs.
//
// # Steps from outside a job
//
// Such a step has one task on each node, unless its options or its caller's SLURM_NTASKS say otherwise. It has the
// job's variables and then its caller's, but HOME, USER, the GPUs and the variables that describe the
// job stay the job's. It starts in its caller's directory or, if the job cannot see that, in /tmp with
// a warning.
//
// salloc exits with its shell's code, which also becomes the job's. The shell goes on when the job
// ends. The job ends at once if salloc gets SIGTERM or SIGHUP, and 3 seconds after salloc is killed. If
// salloc is stopped or cut off, the job ends after five minutes, or after its tolerance if that is
// longer.
//
// During an outage, the command goes on until it has written 1 MiB, and then waits. A proxy that closes
// the connection while the server runs looks like a killed srun, which then has 3 seconds to reconnect.
// If the outage begins just as the job starts, the job fails without running its command, unless srun
// reaches it within a minute.
package slurmcmd

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/slurm/stepd"
	"holdfast/internal/slurm/translate"
)

const (
	// readAttempts outlast an election, within the ten seconds that Parsl allows a command.
	readAttempts = 11
	// writeAttempts take about a minute.
	writeAttempts = 60

	// gcPercent spares most commands a collection, which would take a tenth of their time.
	gcPercent = 400

	// followedVersion is the Slurm whose formats these commands have. Clients parse it.
	followedVersion = "22.05.8"

	// connectionOptions are holdfast's own global flags.
	connectionOptions = "addr= token-file= ca-pin= ca-cert= system-roots socket= namespace= json"
)

// OptionsKey names the annotation with a command's options, which are not cobra's flags. They are in the form of translate.NewParser.
const OptionsKey = "slurm options"

// slurmError has Slurm's own words, which clients match.
type slurmError string

func (e slurmError) Error() string { return string(e) }

const (
	errUnknownJob slurmError = "Invalid job id specified"
	errNoJob      slurmError = "No job identification provided"
	errSubmission slurmError = "Batch job submission failed"
)

// command is one of Slurm's.
type command struct {
	use, short, long, example string

	options  string // for translate.NewParser
	mixed    bool   // options may follow other words
	attempts int
	run      func(*invocation, context.Context) error
}

func commands() []command {
	return []command{sbatch(), srun(), salloc(), squeue(), sacct(), scancel(), scontrol(), sinfo(), sacctmgr(), sshare()}
}

func (c command) name() string { return strings.Fields(c.use)[0] }

// SlurmCmd returns the group of Slurm's commands.
func SlurmCmd(a *cli.App) *cobra.Command {
	group := &cobra.Command{
		Use: "slurm", Short: "Use Slurm's commands and batch scripts", Args: cobra.ArbitraryArgs, RunE: cli.Group,
		Long: `Use Slurm's commands and batch scripts.

They take Slurm's options, print its formats, and exit with 1 after any error. A job runs
as your host account, with your environment, home and working directory.
'holdfast slurm link' lets scripts and tools call them by their own names.`,
		Example: "  holdfast slurm sbatch job.sh\n  holdfast slurm link ~/.local/bin",
	}
	for _, c := range commands() {
		group.AddCommand(c.cobra(a))
	}
	group.AddCommand(linkCmd(a))
	return group
}

// Arguments returns the arguments for holdfast of a program that may have been called through a link.
func Arguments(argv []string) []string {
	name := strings.TrimSuffix(filepath.Base(argv[0]), ".exe")
	if slices.ContainsFunc(commands(), func(c command) bool { return c.name() == name }) {
		return slices.Concat([]string{"slurm", name}, argv[1:])
	}
	return argv[1:]
}

func (c command) cobra(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: c.use, Short: c.short, Long: c.short + ".\n\n" + c.long, Example: c.example,
		Annotations:        map[string]string{OptionsKey: c.options},
		DisableFlagParsing: true, DisableFlagsInUseLine: true,
		PersistentPreRunE: func(*cobra.Command, []string) error { return nil }, // the root's checks are for holdfast's flags
		RunE: func(cmd *cobra.Command, args []string) error {
			in := &invocation{App: a, command: c}
			err := in.start(cmd, args)
			in.recordSubmission()
			return in.report(cmd.Context(), in.judgeInJob(cmd.Context(), err))
		},
	}
}

// invocation is one call of a command.
type invocation struct {
	*cli.App
	command

	given translate.Options
	words []string
	api   *client.Client // set by connect
	self  *stepd.Self    // nil outside a job

	answers *bufio.Scanner // of scancel --interactive

	submitted bool // sbatch has created its job
	toldWait  atomic.Bool
}

func (in *invocation) start(cmd *cobra.Command, args []string) (err error) {
	if in.self, err = stepd.ReadSelf(); err != nil {
		return err
	}
	if _, inJob := in.Env("HOLDFAST_TASK_ID"); inJob && in.self == nil {
		if err := execInJob(translate.Dir+"/bin/"+in.name(), args); !errors.Is(err, os.ErrNotExist) {
			return err
		}
	}
	if in.self == nil { // a job may have little memory
		debug.SetGCPercent(gcPercent)
	}
	if copiesStreams := in.name() == "srun" || in.name() == "salloc"; !copiesStreams {
		runtime.GOMAXPROCS(1) // a request's goroutines take turns, so further threads would only spin
	}
	options := in.options + " " + connectionOptions
	if !strings.Contains(options, "profile=") {
		options += " profile="
	}
	in.given, in.words, err = translate.NewParser(options).Parse(args, in.mixed)
	switch {
	case err != nil:
		in.words = wordsAfterError(in.name(), in.words, args)
		return fmt.Errorf("%w; see %s --help", err, in.name())
	case in.given.Has("help"):
		return cmd.Help()
	case in.given.Has("version"):
		fmt.Fprintf(in.Out, "slurm %s\n", followedVersion)
		return nil
	case in.given.Has("json"):
		return errors.New("--json is not supported: use --parsable or a format, or 'holdfast job list --json'")
	}
	if err := in.applyGlobalFlags(cmd); err != nil {
		return err
	}
	defer func() {
		if in.api != nil {
			in.api.Close()
		}
	}()
	return in.run(in, cmd.Context())
}

// applyGlobalFlags takes holdfast's options out of the given ones. Slurm's --profile is thus only a directive.
func (in *invocation) applyGlobalFlags(cmd *cobra.Command) error {
	flags := cmd.Root().PersistentFlags()
	var rest translate.Options
	for _, o := range in.given {
		value := o.Value
		switch {
		case o.Name == "quiet" || flags.Lookup(o.Name) == nil:
			rest = append(rest, o)
			continue
		case o.Name == "system-roots":
			value = "true"
		}
		if err := flags.Set(o.Name, value); err != nil {
			return o.Errorf("%w", err)
		}
	}
	in.given = rest
	return nil
}

// report prints an error as Slurm's commands do.
func (in *invocation) report(ctx context.Context, err error) error {
	exit, hasCode := errors.AsType[*cli.ExitError](err)
	if err == nil || hasCode && exit.Err == nil || ctx.Err() != nil {
		return err
	}
	fmt.Fprintf(in.Err, "%s: error: %s\n", in.name(), cli.Clean(err.Error()))
	if hint := in.Hint(err); hint != "" && in.self == nil {
		fmt.Fprintln(in.Err, hint)
	}
	return cli.Silently(in.errorCode())
}

func (in *invocation) warn(format string, args ...any) {
	fmt.Fprintf(in.Err, "%s: warning: %s\n", in.name(), cli.Clean(fmt.Sprintf(format, args...)))
}

// notice warns of what cannot change a result. It is silent if a program reads both streams from
// one pipe, since that may take the text for a job's ID.
func (in *invocation) notice(format string, args ...any) {
	if !sharesPipe(os.Stdout, os.Stderr) {
		in.warn(format, args...)
	}
}

func sharesPipe(a, b *os.File) bool {
	first, err := a.Stat()
	if err != nil || first.Mode().Type() != os.ModeNamedPipe {
		return false
	}
	second, err := b.Stat()
	return err == nil && os.SameFile(first, second)
}

func (in *invocation) connect() error {
	if in.self != nil {
		return in.connectInJob()
	}
	cfg, err := in.ClientConfig()
	if err != nil {
		return err
	}
	if cfg.Retry.Attempts == 0 {
		cfg.Retry.Attempts = in.attempts
	}
	cfg.OnRetry = in.tellWait
	in.api, err = client.New(cfg)
	return err
}

// tellWait says once why a command takes long.
func (in *invocation) tellWait(e client.RetryEvent) {
	const quietAttempts = 6 // about a second
	limited := client.HasCode(e.Err, client.CodeRateLimited)
	if !limited && e.Attempt < quietAttempts {
		return
	}
	switch told := in.toldWait.Swap(true); {
	case told:
	case limited:
		in.notice("waiting for your rate limit; an admin can raise it with the setting rate_limit.overrides")
	default:
		in.notice("%v; trying again", e.Err)
	}
}
