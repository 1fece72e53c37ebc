package main

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/snakemake"
)

// snakemakeStateDir holds each job's upload ticket, with which fetching its outputs
// is part of the same file operation, as it is for run.
const snakemakeStateDir = ".snakemake/holdfast"

// snakemakeSubmitTimeout outlasts an election or a rate limit. A failed submission ends
// the workflow.
const snakemakeSubmitTimeout = 2 * time.Minute

func init() { registerCommand("work", (*app).snakemakeCmd) }

func (a *app) snakemakeCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "snakemake", Short: "Run the jobs of a Snakemake workflow",
		Long: `Run the jobs of a Snakemake workflow as tasks, without a shared file system. Write
a profile once, and give it to Snakemake, which then calls submit, status and
cancel. The nodes, or the image, must have the same version of Snakemake.`,
		Args: cobra.ArbitraryArgs, RunE: group,
	}
	c.AddCommand(a.snakemakeProfileCmd(), a.snakemakeSubmitCmd(), &cobra.Command{
		Use: "status TASK", Short: "Print running, success or failed, for Snakemake", Args: exactArgs(1),
		Long: `Print running, success or failed. Before success, copy the task's outputs into the
current directory; before failed, copy its logs and show its last output. While
the cluster does not respond, the task counts as running.`,
		Example: "  holdfast snakemake status t1042",
		RunE: callAndPrint(a, func(ctx context.Context, cl *client.Client, args []string) (map[string]string, error) {
			status, err := a.snakemakeStatus(ctx, cl, args[0])
			if mayPass(err) { // an error would end the workflow
				a.warn("%v", err)
				status, err = "running", nil
			}
			return map[string]string{"status": status}, err
		}, func(result map[string]string) { fmt.Fprintln(a.out, result["status"]) }),
	}, &cobra.Command{
		Use: "cancel TASK...", Short: "Cancel those of the tasks that have not finished", Args: someIDs,
		Example: "  holdfast snakemake cancel t1042 t1043",
		RunE: callAndPrint(a, func(ctx context.Context, cl *client.Client, ids []string) (map[string]int, error) {
			cancelled := 0
			for some := range slices.Chunk(ids, client.MaxBatch) {
				result, err := cl.CancelBatch(ctx, some)
				if err != nil {
					return nil, err
				}
				cancelled += len(result.Cancelled)
			}
			return map[string]int{"cancelled": cancelled}, nil
		}, func(result map[string]int) { a.say("%d task(s) cancelled", result["cancelled"]) }),
	})
	return c
}

func (a *app) snakemakeProfileCmd() *cobra.Command {
	c := &cobra.Command{
		Use: "profile DIR [-- FLAG...]", Short: "Write a Snakemake profile", Args: cobra.ArbitraryArgs,
		Long: `Write a profile for snakemake --profile into DIR. Flags after -- are those of
holdfast run, and apply to every job. Connection flags such as --profile and
--namespace are kept too. The profile names its own directory, so write it again
instead of moving it.`,
		Example: "  holdfast snakemake profile ~/.config/snakemake/holdfast\n  holdfast snakemake profile cluster -- --retry 2 --image snakemake/snakemake:v7.32.4",
	}
	version := c.Flags().Int("snakemake-version", 0, "major version of Snakemake (default that of the installed one)")
	c.RunE = func(c *cobra.Command, args []string) error {
		if len(args) == 0 || c.ArgsLenAtDash() != 1 && len(args) > 1 {
			return usagef("want a directory, and any flags for the jobs after --")
		}
		if err := checkSnakemakeFlags(args[1:]); err != nil {
			return err
		}
		program, err := os.Executable()
		if err != nil {
			return err
		}
		profile := snakemake.Profile{Version: *version, Program: append([]string{program}, a.connectionFlags()...), SubmitFlags: args[1:]}
		if profile.Version == 0 {
			if profile.Version, err = installedSnakemake(c.Context()); err != nil {
				return usagef("cannot tell the version of Snakemake: %w\nPass --snakemake-version", err)
			}
		}
		if profile.Version < 7 {
			return usagef("Snakemake %d is too old: version 7 or later is needed", profile.Version)
		}
		if err := profile.Write(args[0]); errors.Is(err, fs.ErrExist) {
			return fmt.Errorf("%w\nRemove the old profile, or choose another directory", err)
		} else if err != nil {
			return err
		}
		return a.emit(map[string]any{"directory": args[0], "snakemake_version": profile.Version}, func() {
			a.say("wrote a profile for Snakemake %d; use it with: snakemake --profile %s", profile.Version, args[0])
		})
	}
	return c
}

// checkSnakemakeFlags finds a mistake now, rather than at the first job.
func checkSnakemakeFlags(words []string) error {
	var flags specFlags
	set := pflag.NewFlagSet("", pflag.ContinueOnError)
	set.Usage = func() {}
	flags.add(set)
	if err := set.Parse(words); err != nil {
		return usagef("after --: %w", err)
	}
	if set.NArg() > 0 || flags.stdin {
		return usagef("after --: want only flags of holdfast run, other than --stdin")
	}
	return nil
}

// connectionFlags repeats the connection flags that were given, for use in any directory.
func (a *app) connectionFlags() (words []string) {
	add := func(flag, value string) {
		if value != "" {
			words = append(words, "--"+flag+"="+value)
		}
	}
	addFile := func(flag, file string) {
		if absolute, err := filepath.Abs(file); err == nil && file != "" {
			add(flag, absolute)
		}
	}
	add("profile", a.profileName)
	add("namespace", a.conn.Namespace)
	add("addr", strings.Join(a.conn.Addrs, ","))
	add("ca-pin", a.conn.CAPin)
	addFile("ca-cert", a.conn.CACert)
	addFile("token-file", a.conn.TokenFile)
	addFile("socket", a.conn.Socket)
	if a.conn.SystemRoots {
		add("system-roots", "true")
	}
	return words
}

func installedSnakemake(ctx context.Context) (int, error) {
	out, err := exec.CommandContext(ctx, "snakemake", "--version").Output()
	if err != nil {
		return 0, err
	}
	major, _, _ := strings.Cut(string(out), ".")
	return strconv.Atoi(major)
}

func (a *app) snakemakeSubmitCmd() *cobra.Command {
	var flags specFlags
	c := &cobra.Command{
		Use: "submit [flags] JOBSCRIPT", Short: "Submit a job script, for Snakemake", Args: exactArgs(1),
		Long: `Upload a job's inputs and the workflow's sources from the current directory, submit
the job and print its task's ID. The rule's threads, mem_mb, disk_mb and runtime
become the task's limits; the flags are the defaults.`,
		Example: "  holdfast snakemake submit --retry 2 .snakemake/tmp.x/snakejob.align.1.sh",
		RunE: func(c *cobra.Command, args []string) error {
			if flags.stdin {
				return usagef("--stdin cannot be used here")
			}
			spec, err := flags.spec(c.Flags(), nil, nil)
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
			bundle, err := os.CreateTemp("", "holdfast-snakemake-")
			if err != nil {
				return err
			}
			defer os.Remove(bundle.Name())
			err = job.Prepare(&spec, bundle, func(message string) { a.warn("%s", message) })
			if err := errors.Join(err, bundle.Close()); err != nil {
				return err
			}
			return a.with(func(cl *client.Client) error { return a.submitSnakemakeJob(c.Context(), cl, spec) })
		},
	}
	flags.add(c.Flags())
	return c
}

func (a *app) submitSnakemakeJob(ctx context.Context, cl *client.Client, spec client.TaskSpec) error {
	key := keyOf("")
	submit := func() (*client.Task, error) {
		if err := a.upload(ctx, cl, "", nil, &spec); err != nil {
			return nil, err
		}
		return cl.Submit(ctx, spec, client.IdempotencyKey(string(key)))
	}
	giveUp := time.Now().Add(snakemakeSubmitTimeout)
	t, err := submit()
	for mayPass(err) && time.Now().Before(giveUp) {
		a.warn("still trying: %v", err)
		select {
		case <-ctx.Done():
			return err
		case <-time.After(time.Second):
		}
		t, err = submit()
	}
	if err != nil {
		return err
	}
	// Without the ticket, fetching the outputs only costs another file operation.
	if os.MkdirAll(snakemakeStateDir, 0o755) == nil {
		_ = os.WriteFile(filepath.Join(snakemakeStateDir, filepath.Base(t.ID)), []byte(cl.UploadTicket()), 0o600)
	}
	return a.emit(t, func() { fmt.Fprintln(a.out, t.ID) })
}

// mayPass reports whether an error is an outage or an overload.
func mayPass(err error) bool { return isOutage(err) || client.IsOverloaded(err) }

func (a *app) snakemakeStatus(ctx context.Context, cl *client.Client, id string) (string, error) {
	t, err := cl.Get(ctx, id)
	if client.IsNotFound(err) {
		a.warn("%v", err)
		return "failed", nil
	}
	if err != nil {
		return "", err
	}
	if !t.Terminal() {
		return "running", nil
	}
	ticketFile := filepath.Join(snakemakeStateDir, filepath.Base(t.ID))
	if ticket, err := os.ReadFile(ticketFile); err == nil {
		cl.ContinueUpload(string(ticket))
	}
	status := "failed"
	if t.State != "succeeded" {
		a.explainSnakemakeFailure(ctx, cl, t)
	} else if err := a.copyBack(ctx, cl, t, t.Spec.Outputs); mayPass(err) || ctx.Err() != nil {
		return "", errors.Join(err, ctx.Err())
	} else if err != nil {
		a.warn("%v", err)
	} else {
		status = "success"
	}
	_ = os.Remove(ticketFile)
	return status, nil
}

func (a *app) explainSnakemakeFailure(ctx context.Context, cl *client.Client, t *client.Task) {
	a.warn("task %s (%s) %s: %s", t.ID, clean(t.Name), t.State, clean(ending(t)))
	if t.Result != nil && t.Result.Tail != "" {
		a.note("its last output (for all of it: holdfast logs --stderr %s):\n%s", t.ID, clean(strings.TrimSpace(t.Result.Tail)))
	}
	a.hintResult(t)
	if err := a.fetchSnakemakeLogs(ctx, cl, t); err != nil {
		a.warn("cannot copy the logs of task %s: %v", t.ID, err)
	}
}

// fetchSnakemakeLogs copies a failed task's logs, but not its partial results.
func (a *app) fetchSnakemakeLogs(ctx context.Context, cl *client.Client, t *client.Task) error {
	if t.Spec == nil || len(t.Spec.OptionalOutputs) == 0 {
		return nil
	}
	found, err := cl.Outputs(ctx, t.ID)
	archive, ok := found[t.ID]
	if !ok {
		return err
	}
	staging, err := os.MkdirTemp(".", ".holdfast-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(staging)
	if _, err := a.download(ctx, cl, archive, t.Spec.Outputs, staging); err != nil {
		return err
	}
	root, err := os.OpenRoot(staging)
	if err != nil {
		return err
	}
	defer root.Close()
	for _, log := range t.Spec.OptionalOutputs {
		if info, err := root.Lstat(log); err != nil || !info.Mode().IsRegular() {
			continue
		}
		if err := os.MkdirAll(filepath.Dir(log), 0o755); err != nil {
			return err
		}
		if err := moveEntry(root, log, "."); err != nil {
			return err
		}
	}
	return nil
}
