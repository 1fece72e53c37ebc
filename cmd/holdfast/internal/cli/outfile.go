package cli

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/spf13/pflag"

	"holdfast/internal/atomicfile"
)

// ForceFlag lets a command replace what its flag or argument names.
func ForceFlag(f *pflag.FlagSet) *bool {
	return f.Bool("force", false, "overwrite the file if it exists")
}

// KeepFile refuses to write where a file holds something: that may be the only copy
// of a token, a key or a backup. Ask before anything is made for the file. An empty
// one is what mktemp leaves, and what is no file has nothing to lose.
func KeepFile(path string, force bool) error {
	if path == "" || force {
		return nil
	}
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && info.Size() > 0 {
		return Usagef("%s exists, and is not replaced without --force: name another file", path)
	}
	return nil
}

// WritePrivate writes b to path as WriteOut does, making its folder.
func WritePrivate(path string, b []byte) error {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return WriteOut(path, func(w io.Writer) error {
		_, err := w.Write(b)
		return err
	})
}

// WriteOut has fill write what the user wants at path. A file gets mode 0600 and
// is replaced at once, so that a full disk or a crash leaves the old one. What is
// there and no file, such as /dev/stdout or a FIFO, is written to.
func WriteOut(path string, fill func(io.Writer) error) error {
	// An error may be the kernel's refusal to follow a link that a stranger left in
	// /tmp; replaceFile would follow it.
	info, err := os.Stat(path)
	switch {
	case err == nil && !info.Mode().IsRegular():
		err = writeInto(path, fill)
	case err == nil || errors.Is(err, fs.ErrNotExist):
		err = replaceFile(path, fill)
	}
	if err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return nil
}

// Besides is for what is said of a file that was written. Where that is no file, as
// with /dev/stdout, who reads it would get that too: it goes to stderr then.
func (a *App) Besides(path string) {
	if info, err := os.Stat(path); err == nil && !info.Mode().IsRegular() {
		a.Out = a.Err
	}
}

func writeInto(path string, fill func(io.Writer) error) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	return errors.Join(fill(f), f.Close())
}

func replaceFile(path string, fill func(io.Writer) error) error {
	if _, err := os.Lstat(path); err == nil {
		// A rename would replace a link, not its file.
		if path, err = filepath.EvalSymlinks(path); err != nil {
			return err
		}
	}
	return atomicfile.Write(path, fill)
}
