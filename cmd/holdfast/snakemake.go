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

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/snakemake"
)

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
holdfast run and --max-tree-bytes, and apply to every job. Connection flags such
as --profile and --namespace are kept too. The profile names its own directory,
so write it again instead of moving it.`,
		Example: "  holdfast snakemake profile ~/.config/snakemake/holdfast\n  holdfast snakemake profile cluster -- --retry 2 --image snakemake/snakemake:v7.32.4",
	}
	version := c.Flags().Int("snakemake-version", 0, "major version of Snakemake (default that of the installed one)")
	c.RunE = func(c *cobra.Command, args []string) error {
		if len(args) == 0 || c.ArgsLenAtDash() != 1 && len(args) > 1 {
			return usagef("want a directory, and any flags for the jobs after --")
		}
		memory, err := checkSnakemakeFlags(args[1:])
		if err != nil {
			return err
		}
		program, err := os.Executable()
		if err != nil {
			return err
		}
		profile := snakemake.Profile{Version: *version, Program: append([]string{program}, a.connectionFlags()...), SubmitFlags: args[1:], MemoryBytes: memory}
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

// checkSnakemakeFlags finds a mistake now, rather than at the first job. It returns --memory.
func checkSnakemakeFlags(words []string) (memoryBytes int64, err error) {
	var flags snakemakeFlags
	c := new(cobra.Command)
	flags.add(c.Flags())
	acceptUnits(c)
	c.Flags().Usage = func() {}
	if err := c.Flags().Parse(words); err != nil {
		return 0, usagef("after --: %w", err)
	}
	if c.Flags().NArg() > 0 || flags.stdin {
		return 0, usagef("after --: want only flags of holdfast run, other than --stdin")
	}
	memoryBytes, err = parseSize(flags.memory)
	if err != nil {
		return 0, usagef("after --: --memory: %w", err)
	}
	return memoryBytes, nil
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
