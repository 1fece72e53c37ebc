package cli

import (
	"fmt"
	"os"
	"path/filepath"
	"syscall"

	"github.com/spf13/cobra"
)

// The names of the two programs on Linux. The client is built with the tag clientonly, and cannot run a node.
const (
	WholeProgram  = "holdfast"
	ClientProgram = "holdfast-client"
)

// Program returns the path of one of the two programs: this one's, or else that of the file beside it.
func Program(name string) (string, error) {
	self, err := os.Executable()
	own := WholeProgram
	if IsClientProgram {
		own = ClientProgram
	}
	if err != nil || name == own {
		return self, err
	}
	other := filepath.Join(filepath.Dir(self), name)
	found, err := os.Stat(other)
	if err != nil {
		return "", fmt.Errorf("%s is not installed beside this program: %w", name, err)
	}
	if running, err := os.Stat(self); err == nil && os.SameFile(found, running) { // it has been renamed
		return "", fmt.Errorf("%s is not installed beside this program, which only has its name", name)
	}
	return other, nil
}

// wholeProgramOnly stands in for a command that holdfast-client lacks, and hands it to the holdfast beside it.
func wholeProgramOnly(name string) *cobra.Command {
	return &cobra.Command{
		Use: name, Short: "(run by the " + WholeProgram + " beside this program)", DisableFlagParsing: true,
		RunE: func(c *cobra.Command, _ []string) error { return RunWholeProgram(c) },
	}
}

// RunWholeProgram replaces holdfast-client with the holdfast beside it, which gets the same arguments.
func RunWholeProgram(c *cobra.Command) error {
	whole, err := Program(WholeProgram)
	if err != nil {
		return Usagef("'%s' is not in %s, and %w", c.CommandPath(), ClientProgram, err)
	}
	return fmt.Errorf("run %s: %w", whole, syscall.Exec(whole, append([]string{whole}, os.Args[1:]...), os.Environ()))
}
