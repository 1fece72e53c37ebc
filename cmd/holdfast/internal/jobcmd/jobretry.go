package jobcmd

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/clispec"
)

// retryFlags are those of job retry.
type retryFlags struct {
	rerun        client.JobRerun
	memory, disk string
	timeout      time.Duration
	inputs       []string
	followLinks  bool
	wait         bool
	devices      func() (client.Devices, error)
}

func jobRetryCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "retry ID", Short: "Run again what did not succeed in a job", Args: cli.ExactArgs(1),
		Long: `Run the failed and cancelled tasks of a finished job again, and whatever was
computed from them. Other tasks keep their results. The job keeps its ID.

--key, --index and --all restart tasks in any state, also while the job runs.

A failed or cancelled task with --resume goes on from its checkpoint, unless what
it reads has changed. --all starts every task again.`,
		Example: `  holdfast job retry j12 --wait
  holdfast job retry j12 --memory 4GiB --timeout 2h
  holdfast job retry j12 --input fixed.py:analyze.py
  holdfast job retry j12 --step align --key liver7
  holdfast job retry j12 --index 17`,
	}
	var flags retryFlags
	f := c.Flags()
	f.StringVar(&flags.memory, "memory", "", "new memory limit of the steps that are retried")
	f.StringVar(&flags.disk, "disk", "", "new size of their /work on disk")
	flags.devices = cli.DeviceFlags(f, "gpus", "their new GPUs, as `[MODEL:]N`", "device", "their other devices, as `KIND=N`")
	f.DurationVar(&flags.timeout, "timeout", 0, "their new maximum run time per attempt")
	f.StringArrayVar(&flags.inputs, "input", nil, "replace the input of the same name, as PATH[:NAME] (repeatable)")
	f.BoolVar(&flags.followLinks, "follow-links", false, "upload the targets of links that lead out of an --input directory")
	f.StringVar(&flags.rerun.Indexes, "index", "", "restart only these `indexes` of an array, as in 7,12-15")
	f.StringArrayVar(&flags.rerun.Keys, "key", nil, "restart only the tasks with this `key`, or whose key starts with these values, as in liver7 or liver7,L1 (repeatable)")
	f.BoolVar(&flags.rerun.All, "all", false, "restart every task, including those that succeeded")
	f.BoolVar(&flags.rerun.Overwrite, "overwrite", false, "let the steps with output_to replace any object that is in their way")
	f.StringVar(&flags.rerun.Checkpoints, "checkpoints", "", "keep or discard the checkpoints of --resume; needed if --input replaces what they were computed from")
	f.BoolVar(&flags.rerun.MixVolumes, "mix-volumes", false, "let tasks read a newer version of a volume than those that are kept")
	f.StringVar(&flags.rerun.Step, "step", "", "apply the other flags only to this step")
	f.BoolVar(&flags.wait, "wait", false, "wait for the job, and exit with 1 unless it succeeds")
	c.RunE = func(c *cobra.Command, args []string) error {
		if f.Changed("index") && flags.rerun.Indexes == "" {
			return cli.Usagef("--index is empty")
		}
		if err := flags.parse(); err != nil {
			return err
		}
		return a.With(func(cl *client.Client) error {
			j, err := retryJob(c.Context(), a, cl, args[0], flags.rerun)
			if err != nil {
				return err
			}
			clispec.PointOutChangedInputs(a, j)
			return startedJob(c.Context(), a, cl, j, flags.wait)
		})
	}
	return c
}

// parse completes f.rerun.
func (f *retryFlags) parse() (err error) {
	r := &f.rerun
	if r.MemoryBytes, err = clispec.ParseSize(f.memory); err != nil {
		return cli.Usagef("--memory: %w", err)
	}
	if r.DiskBytes, err = clispec.ParseSize(f.disk); err != nil {
		return cli.Usagef("--disk: %w", err)
	}
	if r.Devices, err = f.devices(); err != nil {
		return err
	}
	r.Timeout = client.Duration(f.timeout)
	for _, word := range f.inputs {
		in, err := clispec.ParseInput(word)
		if err != nil {
			return cli.Usagef("%w", err)
		}
		in.FollowLinks = f.followLinks
		r.Inputs = append(r.Inputs, in)
	}
	switch {
	case f.timeout < 0:
		return cli.Usagef("--timeout must not be negative")
	case r.Checkpoints != "" && r.Checkpoints != client.KeepCheckpoints && r.Checkpoints != client.DiscardCheckpoints:
		return cli.Usagef("--checkpoints must be keep or discard")
	case r.All && r.Indexes != "":
		return cli.Usagef("--all and --index cannot be combined")
	case len(r.Keys) > 0 && (r.All || r.Indexes != ""):
		return cli.Usagef("--key cannot be combined with --all or --index")
	case r.Step != "" && onlyLimits(r) && limitsOf(r) == client.RetryLimits{Step: r.Step}:
		return cli.Usagef("--step needs --memory, --disk, --timeout, --gpus, --input, --overwrite, --key, --index or --all; without the last three, every step that did not succeed runs again")
	}
	return nil
}

// onlyLimits reports whether RetryJob can do a rerun. Custom roles and scopes may allow only its route.
func onlyLimits(r *client.JobRerun) bool {
	return !r.All && !r.Overwrite && !r.MixVolumes && r.Indexes+r.Checkpoints == "" && len(r.Keys)+len(r.Inputs)+len(r.Devices) == 0
}

func limitsOf(r *client.JobRerun) client.RetryLimits {
	return client.RetryLimits{MemoryBytes: r.MemoryBytes, DiskBytes: r.DiskBytes, Timeout: time.Duration(r.Timeout), Step: r.Step}
}

func retryJob(ctx context.Context, a *cli.App, cl *client.Client, id string, rerun client.JobRerun) (*client.Job, error) {
	if onlyLimits(&rerun) {
		return cl.RetryJob(ctx, id, limitsOf(&rerun))
	}
	files := client.TaskSpec{Inputs: rerun.Inputs}
	if err := clispec.Upload(ctx, a, cl, "", clispec.Stdin{}, &files); err != nil {
		return nil, err
	}
	rerun.Inputs = files.Inputs
	return cl.RerunJob(ctx, id, rerun)
}
