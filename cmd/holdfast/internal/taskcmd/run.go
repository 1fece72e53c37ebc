package taskcmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/clispec"
	"holdfast/cmd/holdfast/internal/jobcmd"
	"holdfast/cmd/holdfast/internal/taskio"
	"holdfast/internal/download"
)

func RunCmd(a *cli.App) *cobra.Command {
	var flags clispec.Flags
	var step jobcmd.StepFlags
	var detach bool
	var key string
	c := &cobra.Command{
		Use:   "run [flags] -- COMMAND [ARGUMENT...]",
		Short: "Run a command as a task, follow its output and exit with its code",
		Long: `Run a command as a task, follow its output and exit with its code.

The command runs in a sandbox on one of the cluster's nodes, with read-only
system directories, a private /tmp and any --mount paths. It reaches only the
hosts of --allow-host, and runs without a shell; use sh -c '...' if you need one.

--image runs it on a container image instead of the node's system directories.
The command is then optional, and follows the image's entrypoint, as in Docker.

--input uploads local files into the working directory. If the task succeeds,
each --output is copied to the same path here, replacing files of the same name.
Those of a task that fails go to .holdfast-failed/TASK. With --output-to,
the outputs go to a bucket instead.

A file that is redirected with < becomes the task's standard input. A pipe needs
--stdin; without it, the task cannot read its standard input.

--array, --each-line, --each-row, --after and --input-from submit a job; see
'holdfast job'. --each-input gives each of its tasks the file that its line names.
An array prints its tasks' standard output in order at the end, copies outputs
to JOB/INDEX, or JOB/KEY with --key, and exits with 1 unless all of them succeed.

For the key of an HTTPS API, use --credential: the task can call the API, but
never sees the key. If it must read a stored secret, use --use-secret for a file,
or --secret-env for a program that only reads variables. --secret sends a local
file to this task alone, without 'holdfast secret set'.

Ctrl-C cancels the task and waits for it to stop. A second Ctrl-C exits
immediately. Closing the output pipe also cancels the task, as in:

  holdfast run -- yes | head

With --json, the finished task is printed instead of its output.

` + taskio.TaskExitHelp,
		Example: `  holdfast run -- echo hello
  holdfast run --image python:3.13 --input job.py --input data --output results -- python3 job.py
  holdfast run --mount /srv/data --timeout 10m -- wc -l /srv/data/log.txt
  holdfast run --array 1-100 --max-parallel 8 -- sh -c 'echo $HOLDFAST_ARRAY_INDEX'
  ls *.csv | holdfast run --each-line - --each-input '{}' -- sh -c 'wc -l "$HOLDFAST_ARRAY_LINE"'
  echo 2+2 | holdfast run --stdin -- bc
  id=$(holdfast run --detach --mount /srv/src:rw -- make -C /srv/src) && holdfast wait $id`,
		Args: commandOrImage,
		RunE: func(c *cobra.Command, args []string) error {
			again := taskio.KeyOf(key)
			isJob, err := step.Check(c.Flags())
			if err != nil {
				return err
			}
			if step.AllAttempts && (detach || a.JSON) {
				return cli.Usagef("--all-attempts prints output, which --detach and --json do not: give it to 'holdfast logs' later")
			}
			spec, err := flags.Spec(c.Flags(), args, a.In)
			if err == nil {
				err = flags.AdoptStdin(c.Flags(), &spec, a.In)
			}
			if err != nil {
				return cli.NotTheCommands(err)
			}
			if !detach && !step.IsArray() && spec.OutputTo == "" {
				if err := taskio.CheckOutputPlaces(spec.Outputs); err != nil {
					return err
				}
				if err := download.CheckGangDir(".", &spec); err != nil {
					return cli.NotTheCommands(err)
				}
			}
			clispec.WarnAboutScript(a, client.StepSpec{TaskSpec: spec, InputsFrom: step.Step.InputsFrom}, "")
			err = a.With(func(cl *client.Client) error {
				if isJob {
					return jobcmd.RunJob(c.Context(), a, cl, &step, spec, flags.Input, detach, again)
				}
				if err := clispec.UploadTask(c.Context(), a, cl, "", flags.Input, &spec); err != nil {
					return clispec.UploadFailed(c.Context(), err)
				}
				return run(c.Context(), a, cl, spec, detach, step.AllAttempts, again)
			})
			if err == nil || a.Reached.Load() { // at the end, when a slow writer has had time
				flags.HintUnsentInput(a, c.Flags())
			}
			return cli.NotTheCommands(err)
		},
	}
	// Flags after the command belong to the command.
	c.Flags().SetInterspersed(false)
	flags.Add(c.Flags())
	step.AddArray(c.Flags())
	step.AddDependencies(c.Flags())
	step.AddReuse(c.Flags())
	clispec.CompleteSpecWords(c)
	taskio.AddAllAttempts(c.Flags(), &step.AllAttempts)
	c.Flags().BoolVarP(&detach, "detach", "d", false, "print the task's ID and leave it running")
	c.Flags().StringVar(&key, "idempotency-key", "", "submit at most once per key, even if this command is repeated")
	return c
}

func run(ctx context.Context, a *cli.App, cl *client.Client, spec client.TaskSpec, detach, allAttempts bool, key taskio.IdempotencyKey) error {
	t, err := cl.Submit(ctx, spec, client.IdempotencyKey(string(key)))
	if err = clispec.ByFlags(err); client.IsInvalid(err) {
		return cli.Exit(cli.ExitUsage, err)
	}
	if err != nil {
		return cli.SelfFailed(ctx, taskio.Unsure(ctx, a, err, key))
	}
	if detach {
		return a.Emit(t, func() { fmt.Fprintln(a.Out, t.ID) })
	}
	return taskio.Attach(ctx, a, cl, &client.Task{ID: t.ID}, spec, allAttempts)
}

// commandOrImage requires a command unless an image can supply one.
func commandOrImage(c *cobra.Command, args []string) error {
	if c.Flags().Changed("image") {
		return nil
	}
	return cli.SomeArgs(c, args)
}
