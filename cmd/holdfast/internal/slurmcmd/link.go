package slurmcmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"

	"github.com/spf13/cobra"

	"holdfast/cmd/holdfast/internal/cli"
)

func linkCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "link DIR", Short: "Create sbatch, squeue and the others as links to holdfast", Args: cli.ExactArgs(1),
		Long: `Create sbatch, squeue and the others as links to holdfast.

It creates DIR if need be. If another program has one of the names there, it creates none.
Put DIR in your PATH, before Slurm's own commands if you have both.

With --client the links lead to holdfast-client, which starts in half the time, and
existing links to holdfast are changed to it. Without it, links to either program stay.
Links to a holdfast-client that has been removed are replaced.`,
		Example: "  holdfast slurm link ~/.local/bin\n  holdfast slurm link --client ~/.local/bin",
	}
	small := c.Flags().Bool("client", false, "link to holdfast-client, which must be installed beside holdfast")
	c.RunE = func(_ *cobra.Command, args []string) error {
		l, err := newLinker(*small && runtime.GOOS == "linux") // elsewhere, holdfast itself is only a client
		if err != nil {
			return err
		}
		links, err := l.link(args[0])
		if err != nil {
			return err
		}
		if found, _ := exec.LookPath("sbatch"); !l.isOurs(found) {
			a.Note("to use them, put %s first in your PATH", args[0])
		}
		return a.Emit(map[string][]string{"links": links}, func() { a.Say("%s has %d of Slurm's commands", args[0], len(links)) })
	}
	return c
}

// linker makes links to one of the two programs.
type linker struct {
	program string
	other   string // "" if it is not installed
	moves   bool   // symbolic links to other are changed to program
}

func newLinker(small bool) (*linker, error) {
	name, otherName, advice := cli.WholeProgram, cli.ClientProgram, "add --client"
	if small {
		name, otherName, advice = otherName, name, "install it from the same archive or package, or leave out --client"
	}
	program, err := cli.Program(name)
	if err != nil {
		return nil, fmt.Errorf("%w; %s", err, advice)
	}
	// The name in the PATH outlasts an upgrade.
	if found, _ := exec.LookPath(name); sameFile(found, program) {
		program, err = filepath.Abs(found)
	}
	other, _ := cli.Program(otherName)
	return &linker{program: program, other: other, moves: small}, err
}

func (l *linker) isOurs(path string) bool {
	return sameFile(path, l.program) || sameFile(path, l.other)
}

// leadsToRemovedClient reports whether a link of --client has outlived its program.
func leadsToRemovedClient(path string) bool {
	target, _ := os.Readlink(path) // any other file has none
	_, err := os.Stat(path)
	return filepath.Base(target) == cli.ClientProgram && errors.Is(err, fs.ErrNotExist)
}

func sameFile(a, b string) bool {
	first, err := os.Stat(a)
	if err != nil {
		return false
	}
	second, err := os.Stat(b)
	return err == nil && os.SameFile(first, second)
}

func (l *linker) link(dir string) (links []string, err error) {
	var missing, moved []string
	for _, c := range commands() {
		path := filepath.Join(dir, c.name())
		if runtime.GOOS == "windows" {
			path += ".exe"
		}
		info, err := os.Lstat(path)
		switch {
		case err != nil:
			missing = append(missing, path)
		case l.moves && info.Mode().Type() == os.ModeSymlink && sameFile(path, l.other):
			moved = append(moved, path)
		case leadsToRemovedClient(path):
			moved = append(moved, path)
		case l.isOurs(path):
		case slices.Contains([]string{"sacctmgr", "sshare", "salloc"}, c.name()):
			continue // a site may have its own stand-in
		default:
			return nil, cli.Exit(cli.ExitConflict, fmt.Errorf("%s exists, and is not this program: remove it, or choose another directory", path))
		}
		links = append(links, path)
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	for _, path := range missing {
		if err := os.Symlink(l.program, path); err != nil {
			return nil, err
		}
	}
	for _, path := range moved {
		if err := replaceLink(l.program, path); err != nil {
			return nil, err
		}
	}
	return links, nil
}

// replaceLink leaves no moment at which a running script would miss the command.
func replaceLink(target, path string) error {
	temporary := fmt.Sprintf("%s.%d.new", path, os.Getpid())
	if err := os.Symlink(target, temporary); err != nil {
		return err
	}
	if err := os.Rename(temporary, path); err != nil {
		_ = os.Remove(temporary) // the first error counts
		return err
	}
	return nil
}
