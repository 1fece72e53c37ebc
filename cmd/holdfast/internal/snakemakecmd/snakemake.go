package snakemakecmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/clispec"
	"holdfast/cmd/holdfast/internal/engine"
	"holdfast/internal/snakemake"
)

func SnakemakeCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "snakemake", Short: "Run the jobs of a Snakemake workflow",
		Long: `Run the jobs of a Snakemake workflow as tasks, without a shared file system. Write
a profile once, and give it to Snakemake, which then calls submit, status and
cancel. The nodes, or the image, must have the same version of Snakemake.`,
		Args: cobra.ArbitraryArgs, RunE: cli.Group,
	}
	c.AddCommand(snakemakeProfileCmd(a), snakemakeSubmitCmd(a), &cobra.Command{
		Use: "status TASK", Short: "Print running, success or failed, for Snakemake", Args: cli.ExactArgs(1),
		Long: `Print running, success or failed. Before success, copy the task's outputs into the
current directory; before failed, copy its logs and show its last output. While
the cluster does not respond, the task counts as running.`,
		Example: "  holdfast snakemake status t1042",
		RunE:    engine.Status(a, snakemakeStatus),
	}, &cobra.Command{
		Use: "cancel TASK...", Short: "Cancel those of the tasks that have not finished", Args: cli.SomeIDs,
		Example: "  holdfast snakemake cancel t1042 t1043",
		RunE:    engine.Cancel(a, func(id string) string { return id }),
	})
	return c
}

func snakemakeProfileCmd(a *cli.App) *cobra.Command {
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
			return cli.Usagef("want a directory, and any flags for the jobs after --")
		}
		memory, err := checkSnakemakeFlags(args[1:])
		if err != nil {
			return err
		}
		program, err := os.Executable()
		if err != nil {
			return err
		}
		profile := snakemake.Profile{Version: *version, Program: append([]string{program}, a.ConnectionFlags()...), SubmitFlags: args[1:], MemoryBytes: memory}
		if profile.Version == 0 {
			if profile.Version, err = installedSnakemake(c.Context()); err != nil {
				return cli.Usagef("cannot tell the version of Snakemake: %w\nPass --snakemake-version", err)
			}
		}
		if profile.Version < 7 {
			return cli.Usagef("Snakemake %d is too old: version 7 or later is needed", profile.Version)
		}
		if err := profile.Write(args[0]); errors.Is(err, fs.ErrExist) {
			return fmt.Errorf("%w\nRemove the old profile, or choose another directory", err)
		} else if err != nil {
			return err
		}
		return a.Emit(map[string]any{"directory": args[0], "snakemake_version": profile.Version}, func() {
			a.Say("wrote a profile for Snakemake %d; use it with: snakemake --profile %s", profile.Version, args[0])
		})
	}
	return c
}

// checkSnakemakeFlags finds a mistake now, rather than at the first job. It returns --memory.
func checkSnakemakeFlags(words []string) (memoryBytes int64, err error) {
	var flags snakemakeFlags
	c := new(cobra.Command)
	flags.add(c.Flags())
	cli.AcceptUnits(c)
	c.Flags().Usage = func() {}
	if err := c.Flags().Parse(words); err != nil {
		return 0, cli.Usagef("after --: %w", err)
	}
	if c.Flags().NArg() > 0 || flags.Stdin {
		return 0, cli.Usagef("after --: want only flags of holdfast run, other than --stdin")
	}
	memoryBytes, err = clispec.ParseSize(flags.Memory)
	if err != nil {
		return 0, cli.Usagef("after --: --memory: %w", err)
	}
	return memoryBytes, nil
}

func installedSnakemake(ctx context.Context) (int, error) {
	out, err := exec.CommandContext(ctx, "snakemake", "--version").Output()
	if err != nil {
		return 0, err
	}
	major, _, _ := strings.Cut(string(out), ".")
	return strconv.Atoi(major)
}
