package snakemakecmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/clispec"
	"holdfast/cmd/holdfast/internal/engine"
	"holdfast/cmd/holdfast/internal/taskio"
	"holdfast/internal/download"
	"holdfast/internal/snakemake"
)

type snakemakeFlags struct {
	clispec.Flags
	treeBytes int64
}

func (f *snakemakeFlags) add(set *pflag.FlagSet) {
	f.Flags.Add(set)
	set.Int64Var(&f.treeBytes, "max-tree-bytes", snakemake.DefaultTreeBytes, "most content to send besides a job's inputs, as in 1GiB; the largest files beyond it cannot be read")
}

func snakemakeSubmitCmd(a *cli.App) *cobra.Command {
	var flags snakemakeFlags
	c := &cobra.Command{
		Use: "submit [flags] JOBSCRIPT", Short: "Submit a job script, for Snakemake", Args: cli.ExactArgs(1),
		Long: `Upload a job's inputs and what is new in the current directory, submit the job and
print its task's ID. The rule's threads, mem_mb, disk_mb, gpu and runtime become the
task's limits; the flags are the defaults.`,
		Example: "  holdfast snakemake submit --retry 2 .snakemake/tmp.x/snakejob.align.1.sh",
		RunE: func(c *cobra.Command, args []string) error {
			if flags.Stdin {
				return cli.Usagef("--stdin cannot be used here")
			}
			spec, err := flags.Spec(c.Flags(), nil, nil)
			if err != nil {
				return err
			}
			dir, err := os.Getwd()
			if err == nil {
				dir, err = filepath.EvalSymlinks(dir) // as Snakemake sees it
			}
			if err != nil {
				return err
			}
			job, err := snakemake.ReadJob(dir, args[0])
			if err != nil {
				return err
			}
			temp, err := os.MkdirTemp("", "holdfast-snakemake-")
			if err != nil {
				return err
			}
			defer os.RemoveAll(temp)
			o := snakemake.Options{TempDir: temp, TreeBytes: flags.treeBytes, Warn: func(message string) { a.Warn("%s", cli.Clean(message)) }}
			return a.With(func(cl *client.Client) error {
				err := submitSnakemakeJob(c.Context(), a, cl, job, spec, o)
				if client.IsNotFound(err) || errors.Is(err, blob.ErrChanged) { // what an earlier job sent may have expired
					o.Resend = true
					err = submitSnakemakeJob(c.Context(), a, cl, job, spec, o)
				}
				return err
			})
		},
	}
	flags.add(c.Flags())
	return c
}

func submitSnakemakeJob(ctx context.Context, a *cli.App, cl *client.Client, job *snakemake.Job, defaults client.TaskSpec, o snakemake.Options) error {
	s, err := job.Prepare(ctx, defaults, o)
	if err != nil {
		return err
	}
	if warning := s.WithheldWarning(); warning != "" {
		o.Warn(warning)
	}
	key := taskio.KeyOf("")
	submit := func() (*client.Task, error) {
		if err := clispec.Upload(ctx, a, cl, "", clispec.Stdin{}, &s.Spec); err != nil {
			return nil, err
		}
		if err := s.Uploaded(); err != nil {
			return nil, err
		}
		return submitAsPolicyAllows(ctx, a, cl, s, client.IdempotencyKey(string(key)))
	}
	t, err := engine.Submit(ctx, a, cl, submit, func(id string) error {
		s.Results.Ticket = cl.UploadTicket()
		return s.Submitted(id)
	})
	if err != nil {
		return err
	}
	return a.Emit(t, func() { fmt.Fprintln(a.Out, t.ID) })
}

// submitAsPolicyAllows does without a scratch directory that is forbidden, if the job can.
func submitAsPolicyAllows(ctx context.Context, a *cli.App, cl *client.Client, s *snakemake.Submission, key client.CallOption) (*client.Task, error) {
	t, err := cl.Submit(ctx, s.Spec, key)
	if !client.IsForbidden(err) {
		return t, err
	}
	if dropped := s.DropOptionalScratch(); !dropped {
		return nil, err
	}
	t, err = cl.Submit(ctx, s.Spec, key)
	if err == nil {
		s.RememberRefusedScratch()
		a.Warn("the policy forbids scratch directories, so jobs cannot use absolute paths into the workflow's directory")
	}
	return t, err
}

func snakemakeStatus(ctx context.Context, a *cli.App, cl *client.Client, id string) (string, error) {
	t, err := cl.Get(ctx, id)
	if client.IsNotFound(err) {
		a.Warn("%v", err)
		return engine.Failed, nil
	}
	if err != nil {
		return "", err
	}
	if !t.Terminal() {
		return engine.Running, nil
	}
	succeeded := t.State == "succeeded"
	if succeeded {
		repeatSnakemakeWarning(a, t)
	} else {
		explainSnakemakeFailure(a, t)
	}
	err = fetchSnakemakeResults(ctx, a, cl, t)
	if succeeded && engine.MayPass(err) || ctx.Err() != nil {
		return "", errors.Join(err, ctx.Err())
	}
	snakemake.ForgetResults(".", t.ID)
	if err != nil {
		a.Warn("cannot copy back the files of task %s: %v", t.ID, err)
	}
	if err != nil || !succeeded {
		return engine.Failed, nil
	}
	return engine.Success, nil
}

// repeatSnakemakeWarning shows what the task and its node said of files that were left behind.
func repeatSnakemakeWarning(a *cli.App, t *client.Task) {
	if t.Result == nil {
		return
	}
	if t.Result.Message != "" {
		a.Warn("task %s (%s): %s", t.ID, cli.Clean(t.Name), cli.Clean(t.Result.Message))
	}
	tail := strings.TrimSpace(t.Result.Tail)
	last := tail[strings.LastIndexByte(tail, '\n')+1:]
	if warning, ok := strings.CutPrefix(last, "holdfast: "); ok {
		a.Warn("task %s (%s): %s", t.ID, cli.Clean(t.Name), cli.Clean(warning))
	}
}

func explainSnakemakeFailure(a *cli.App, t *client.Task) {
	a.Warn("task %s (%s) %s: %s", t.ID, cli.Clean(t.Name), t.State, cli.Clean(taskio.Ending(t)))
	if t.Result != nil && t.Result.Tail != "" {
		a.Note("its last output (for all of it: holdfast logs --stderr %s):\n%s", t.ID, cli.Clean(strings.TrimSpace(t.Result.Tail)))
		explainDifference(a, t)
	}
	taskio.HintResult(a, t)
}

// explainDifference shows the planned side too, which the task does not know.
func explainDifference(a *cli.App, t *client.Task) {
	results, err := snakemake.LoadResults(".", t.ID)
	if err != nil {
		return
	}
	if difference := results.Difference(t.Result.Tail); difference != "" {
		a.Warn("task %s did not run its job, because of this difference:\n%s", t.ID, cli.Clean(difference))
	}
}

// fetchSnakemakeResults copies back a job's declared files. A failed job has only logs.
func fetchSnakemakeResults(ctx context.Context, a *cli.App, cl *client.Client, t *client.Task) error {
	succeeded := t.State == "succeeded"
	if t.Spec == nil || len(t.Spec.Outputs) == 0 || !succeeded && len(t.Spec.OptionalOutputs) == 0 {
		return nil
	}
	results, err := snakemake.LoadResults(".", t.ID)
	if err != nil {
		return err
	}
	cl.ContinueUpload(results.Ticket)
	return engine.Fetch(ctx, a, cl, t, t.Spec.Outputs, snakemakeStagingParent(results), func(root *os.Root) error {
		if err := results.Deliver(root, succeeded, download.MoveEntry); err != nil || !succeeded || len(results.Extra) == 0 {
			return err
		}
		moves, err := download.PlanMerge(root, results.Root, t.Spec.Outputs)
		for i := 0; err == nil && i < len(moves); i++ {
			err = download.MoveEntry(root, moves[i], results.Root)
		}
		return err
	})
}

// snakemakeStagingParent returns a directory on the disk of the first result, which the user
// may have linked to one that has the space.
func snakemakeStagingParent(results *snakemake.Results) string {
	if len(results.Files) > 0 {
		for dir := filepath.Dir(results.Files[0].Local); len(dir) > len(results.Root); dir = filepath.Dir(dir) {
			if download.LinksToDir(dir) {
				return dir
			}
		}
	}
	return "."
}
