package workspacecmd

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"

	"holdfast/cmd/holdfast/internal/cli"
)

// installSSHBlock puts a block into a file, by default the user's SSH configuration, whose name it returns.
func installSSHBlock(file, suffix, block string) (string, error) {
	if file == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			return "", fmt.Errorf("%w: name the configuration with --file", err)
		}
		file = filepath.Join(home, ".ssh", "config")
	}
	old, err := os.ReadFile(file)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return "", err
	}
	text, err := withSSHBlock(string(old), suffix, block)
	if err != nil {
		return "", fmt.Errorf("%s was not changed: %w", file, err)
	}
	return file, cli.WritePrivate(file, []byte(text))
}

// withSSHBlock replaces the suffix's block, or adds it at the top, because ssh takes the first value
// that it finds. ssh reads neither UTF-16 nor a byte order mark, so the result has none.
func withSSHBlock(config, suffix, block string) (string, error) {
	config, _, err := transform.String(unicode.BOMOverride(transform.Nop), config)
	if err != nil || strings.Contains(config, "\x00") {
		return "", errors.New("part of it is UTF-16, as after >> in Windows PowerShell, and ssh cannot read that: delete that part and try again")
	}
	newline := "\n"
	if strings.Contains(config, "\r\n") {
		newline = "\r\n"
	}
	begin := "# Begin holdfast workspaces (*." + suffix + ")"
	end := "# End holdfast workspaces (*." + suffix + ")"
	// With "Host *", options that were at the top of the file still apply to every host.
	block = strings.ReplaceAll(begin+block+"Host *\n"+end, "\n", newline)
	before, rest, installed := strings.Cut(config, begin)
	if !installed {
		return block + newline + config, nil
	}
	_, after, whole := strings.Cut(rest, end)
	if !whole {
		return "", fmt.Errorf("it has the line %q, but not %q: delete that block and try again", begin, end)
	}
	return before + block + after, nil
}
