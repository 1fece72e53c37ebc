package cromwell

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"holdfast/internal/atomicfile"
)

const (
	// linksName is launch.sh's list of links to inputs. Each name and target ends in NUL.
	linksName     = ".holdfast-links"
	maxLinksBytes = 64 << 20
)

// controlFiles are what Cromwell writes, runs or waits for in execution/. A task cannot replace them.
var controlFiles = []string{
	"script.submit", "stdout.submit", "stderr.submit", "script.check", "stdout.check", "stderr.check",
	"script.kill", "stdout.kill", "stderr.kill", "rc", "rc.kill",
}

// ErrDamaged is wrapped by the errors for outputs that are not what launch.sh leaves.
var ErrDamaged = errors.New("the outputs are damaged")

// ReturnCode returns what rc holds, or "" if the call has not ended.
func (c *Call) ReturnCode() string {
	text, _ := os.ReadFile(c.execution("rc"))
	return strings.TrimSpace(string(text))
}

// Deliver moves the task's extracted outputs into the call's directory, and returns the
// command's return code. It can be repeated after an interruption.
func (c *Call) Deliver(outputs *os.Root) (code string, _ error) {
	from, err := outputs.OpenRoot(c.Output())
	if err != nil {
		return "", fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	defer from.Close()
	code = strings.TrimSpace(readStart(from, "rc", 16))
	if err := c.restoreLinks(from); err != nil {
		return "", err
	}
	entries, err := fs.ReadDir(from.FS(), ".")
	if err != nil {
		return "", err
	}
	for _, entry := range entries {
		name := entry.Name()
		isNamed := func(other string) bool { return strings.EqualFold(name, other) } // as on macOS
		if isNamed("script") || isNamed(linksName) || slices.ContainsFunc(controlFiles, isNamed) {
			continue
		}
		if err := os.RemoveAll(c.execution(name)); err != nil {
			return "", err
		}
		if err := os.Rename(filepath.Join(outputs.Name(), c.Output(), name), c.execution(name)); err != nil {
			return "", err
		}
	}
	if _, err := strconv.ParseUint(code, 10, 8); err != nil {
		return "", fmt.Errorf("%w: they have no return code", ErrDamaged)
	}
	return code, nil
}

// readStart returns "" for what is not a file.
func readStart(root *os.Root, name string, limit int64) string {
	f, err := root.Open(name)
	if err != nil {
		return ""
	}
	defer f.Close()
	text, _ := io.ReadAll(io.LimitReader(f, limit))
	return string(text)
}

// restoreLinks makes the links that launch.sh has listed. They can lead only to the call's own inputs.
func (c *Call) restoreLinks(execution *os.Root) error {
	list := readStart(execution, linksName, maxLinksBytes+1)
	if len(list) > maxLinksBytes {
		return fmt.Errorf("%w: they have too many links", ErrDamaged)
	}
	for list != "" {
		var name, input string
		name, list, _ = strings.Cut(list, "\x00")
		input, list, _ = strings.Cut(list, "\x00")
		target := filepath.Join(c.Dir, "inputs", input)
		if _, err := os.Stat(target); err != nil || !filepath.IsLocal(input) {
			return fmt.Errorf("%w: %.200q links to %.200q, which is not an input", ErrDamaged, name, input)
		}
		err := execution.Symlink(target, name)
		if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
			return err
		}
		if err != nil {
			return fmt.Errorf("%w: %w", ErrDamaged, err)
		}
	}
	return nil
}

// Finish ends the call, and adds a message to its stderr unless that is empty.
func (c *Call) Finish(code, message string) error {
	if message != "" {
		c.addToStderr(message)
	}
	return atomicfile.WriteFile(c.execution("rc"), []byte(code+"\n"))
}

// Fail ends a call whose command has no result. Any number in rc could count as a success,
// by continueOnReturnCode. For a text, Cromwell fails the call and shows it.
func (c *Call) Fail(why string) error { return c.Finish("holdfast: "+why, why) }

// addToStderr does nothing if the task has made that file a link to an input, or a directory.
func (c *Call) addToStderr(message string) {
	root, err := os.OpenRoot(c.execution("."))
	if err != nil {
		return
	}
	defer root.Close()
	if f, err := root.OpenFile("stderr", os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o644); err == nil {
		fmt.Fprintln(f, "holdfast:", message)
		f.Close()
	}
}
