package slurmcmd

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"

	"github.com/spf13/cobra"

	"holdfast/cmd/holdfast/internal/cli"
)

func linkCmd(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use: "link DIR", Short: "Create sbatch, squeue and the others as links to this program", Args: cli.ExactArgs(1),
		Long: `Create sbatch, squeue and the others as links to this program.

It creates DIR if need be, and replaces nothing: if one of the names is taken there, it
creates none. Put DIR in your PATH, before Slurm's own commands if you have both.`,
		Example: "  holdfast slurm link ~/.local/bin",
		RunE: func(_ *cobra.Command, args []string) error {
			program, err := thisProgram()
			if err != nil {
				return err
			}
			links, err := link(program, args[0])
			if err != nil {
				return err
			}
			if found, _ := exec.LookPath("sbatch"); !sameFile(found, program) {
				a.Note("to use them, put %s first in your PATH", args[0])
			}
			return a.Emit(map[string][]string{"links": links}, func() { a.Say("%s has %d of Slurm's commands", args[0], len(links)) })
		},
	}
}

// thisProgram prefers the name in the PATH, which outlasts an upgrade.
func thisProgram() (string, error) {
	program, err := os.Executable()
	if found, _ := exec.LookPath("holdfast"); err == nil && sameFile(found, program) {
		return filepath.Abs(found)
	}
	return program, err
}

func sameFile(a, b string) bool {
	first, err := os.Stat(a)
	if err != nil {
		return false
	}
	second, err := os.Stat(b)
	return err == nil && os.SameFile(first, second)
}

func link(program, dir string) (links []string, err error) {
	var missing []string
	for _, c := range commands() {
		path := filepath.Join(dir, c.name())
		if runtime.GOOS == "windows" {
			path += ".exe"
		}
		if _, err := os.Lstat(path); err == nil && !sameFile(path, program) && (c.name() == "sacctmgr" || c.name() == "sshare") {
			continue // a site may have its own stand-in
		}
		links = append(links, path)
		if _, err := os.Lstat(path); err != nil {
			missing = append(missing, path)
		} else if !sameFile(path, program) {
			return nil, cli.Exit(cli.ExitConflict, fmt.Errorf("%s exists, and is not this program: remove it, or choose another directory", path))
		}
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	for _, path := range missing {
		if err := os.Symlink(program, path); err != nil {
			return nil, err
		}
	}
	return links, nil
}
