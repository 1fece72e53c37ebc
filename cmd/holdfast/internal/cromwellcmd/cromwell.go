// Package cromwellcmd has the commands that Cromwell calls through cromwell.conf.
package cromwellcmd

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/clispec"
	"holdfast/cmd/holdfast/internal/engine"
	"holdfast/cmd/holdfast/internal/taskio"
	"holdfast/internal/cromwell"
)

func CromwellCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "cromwell", Short: "Run the calls of a WDL workflow",
		Long: `Run the calls of a WDL workflow as tasks, without a shared file system. Give
Cromwell the manual's cromwell.conf, with which it calls submit, status and cancel.`,
		Args: cobra.ArbitraryArgs, RunE: cli.Group,
	}
	c.AddCommand(submitCmd(a), &cobra.Command{
		Use: "status ID", Short: "Deliver a call's results if its task has ended", Args: cli.ExactArgs(1),
		Long: `Print running, success or failed. Once the task has ended, copy its files into the
call's directory, and then write the file rc, for which Cromwell waits. While the
cluster does not respond, the task counts as running.`,
		Example: "  holdfast cromwell status t1042:/runs/words/1f/call-count",
		RunE:    engine.Status(a, status),
	}, &cobra.Command{
		Use: "cancel ID...", Short: "Cancel those of the calls that have not finished", Args: cli.SomeIDs,
		Example: "  holdfast cromwell cancel t1042:/runs/words/1f/call-count",
		RunE:    engine.Cancel(a, cromwell.TaskOf),
	})
	return c
}

func submitCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "submit [flags] DIR TASKDIR", Short: "Submit a call, for Cromwell", Args: cli.ExactArgs(2),
		Long: `Upload the call in DIR, which its script expects at TASKDIR, submit it and print
its ID. If the call has a task already, only print the ID.`,
		Example: "  holdfast cromwell submit --cpus 2 /runs/words/1f/call-count /work/words/1f/call-count",
	}
	var flags clispec.Flags
	flags.Add(c.Flags())
	disks := c.Flags().String("disks", "", "the call's attribute disks, whose sizes add up to the default of --disk")
	shell := c.Flags().String("shell", "/bin/bash", "the shell for the call's script")
	c.RunE = func(c *cobra.Command, args []string) error {
		for _, name := range []string{"stdin", "output", "optional-output", "output-to"} {
			if c.Flags().Changed(name) {
				return cli.Usagef("--%s cannot be used here, because Cromwell handles a call's files", name)
			}
		}
		spec, err := flags.Spec(c.Flags(), nil, nil)
		if err != nil {
			return err
		}
		if spec.DiskBytes == 0 && *disks != "" {
			if spec.DiskBytes, err = cromwell.DiskBytes(*disks); err != nil {
				return cli.Usagef("--disks: %w", err)
			}
		}
		call, err := cromwell.Load(args[0])
		if errors.Is(err, fs.ErrNotExist) {
			call, err = cromwell.New(args[0], args[1])
		}
		if err == nil && call.Task == "" {
			err = a.With(func(cl *client.Client) error { return submit(c.Context(), a, cl, call, spec, *shell) })
		}
		if err != nil {
			return err
		}
		return a.Emit(map[string]string{"id": call.ID(), "task": call.Task}, func() { fmt.Fprintln(a.Out, call.ID()) })
	}
	return c
}

func submit(ctx context.Context, a *cli.App, cl *client.Client, call *cromwell.Call, spec client.TaskSpec, shell string) error {
	temp, err := os.MkdirTemp("", "holdfast-cromwell-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(temp)
	if err := call.Prepare(&spec, shell, temp); err != nil {
		return err
	}
	_, err = engine.Submit(ctx, a, cl, func() (*client.Task, error) {
		if err := clispec.UploadTask(ctx, a, cl, "", clispec.Stdin{}, &spec); err != nil {
			return nil, err
		}
		// A restarted Cromwell submits a call again if it has not stored its ID. The spec has the workflow's UUID.
		text, _ := json.Marshal(spec) // Submit reports an error
		return cl.Submit(ctx, spec, client.IdempotencyKey(fmt.Sprintf("cromwell-%x", sha256.Sum256(text))))
	}, func(id string) error { return call.Submitted(id, cl.UploadTicket()) })
	return err
}

func status(ctx context.Context, a *cli.App, cl *client.Client, id string) (string, error) {
	call, err := cromwell.Find(id)
	if err != nil {
		return "", err
	}
	if call.ReturnCode() == "" {
		err = collect(ctx, a, cl, call)
	}
	switch call.ReturnCode() {
	case "":
		return engine.Running, err
	case "0":
		return engine.Success, nil
	}
	return engine.Failed, nil
}

// collect ends a call whose task has ended. After an error, such as a full disk here, Cromwell's next check tries again.
func collect(ctx context.Context, a *cli.App, cl *client.Client, call *cromwell.Call) error {
	t, err := cl.Get(ctx, call.Task)
	switch {
	case client.IsNotFound(err):
		return call.Fail(fmt.Sprintf("task %s is unknown or no longer retained", call.Task))
	case err != nil || !t.Terminal():
		return err
	}
	cl.ContinueUpload(call.Ticket)
	var code string
	err = engine.Fetch(ctx, a, cl, t, []string{call.Output()}, call.Dir, func(outputs *os.Root) (err error) {
		code, err = call.Deliver(outputs)
		return err
	})
	hopeless := errors.Is(err, engine.ErrExpired) || errors.Is(err, blob.ErrUnsafe) || errors.Is(err, cromwell.ErrDamaged) || client.IsNotFound(err)
	switch {
	case err != nil && !hopeless:
		return err
	case t.State != "succeeded":
		return call.Fail(fmt.Sprintf("task %s %s: %s; see holdfast logs --stderr %[1]s", t.ID, t.State, cli.Clean(taskio.Ending(t))))
	case err != nil:
		return call.Fail(fmt.Sprintf("cannot copy back the files of task %s: %s", t.ID, cli.Clean(err.Error())))
	case t.Result != nil:
		return call.Finish(code, cli.Clean(t.Result.Message))
	}
	return call.Finish(code, "")
}
