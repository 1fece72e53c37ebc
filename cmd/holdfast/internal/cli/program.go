package cli

import (
	"fmt"
	"os"
	"path/filepath"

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
	if err != nil || IsClientProgram == (name == ClientProgram) {
		return self, err
	}
	other := filepath.Join(filepath.Dir(self), name)
	if _, err := os.Stat(other); err != nil {
		return "", fmt.Errorf("%s is not installed beside this program: %w", name, err)
	}
	return other, nil
}

// wholeProgramOnly stands in for a command that holdfast-client lacks.
func wholeProgramOnly(name string) *cobra.Command {
	return &cobra.Command{
		Use: name, Short: "(not in " + ClientProgram + ")", DisableFlagParsing: true,
		RunE: func(c *cobra.Command, _ []string) error {
			return Usagef("%s has only the client commands: run '%s' with the whole program, %s", ClientProgram, c.CommandPath(), WholeProgram)
		},
	}
}
