package sshpool

import (
	"bufio"
	"bytes"
	"errors"
	"io/fs"
	"os"

	"github.com/skeema/knownhosts"
)

// readKnownHosts skips malformed lines, as OpenSSH does. The library does that too, but refuses a file
// that has a very long line or no valid one. It is given a copy of such a file without the long lines.
// originals maps the copies to their files.
func readKnownHosts(paths []string) (db *knownhosts.HostKeyDB, originals map[string]string, err error) {
	var readable []string
	originals = map[string]string{}
	for _, path := range paths {
		text, err := os.ReadFile(path)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		} else if err != nil {
			return nil, nil, err
		}
		if _, err := knownhosts.NewDB(path); err != nil {
			f, err := os.CreateTemp("", "holdfast-known-hosts-")
			if err != nil {
				return nil, nil, err
			}
			defer os.Remove(f.Name())
			_, err = f.Write(blankLongLines(text))
			if err := errors.Join(err, f.Close()); err != nil {
				return nil, nil, err
			}
			if _, err := knownhosts.NewDB(f.Name()); err != nil {
				continue // it has no valid line
			}
			originals[f.Name()], path = path, f.Name()
		}
		readable = append(readable, path)
	}
	db, err = knownhosts.NewDB(readable...)
	return db, originals, err
}

// blankLongLines keeps the numbers of the other lines.
func blankLongLines(text []byte) []byte {
	lines := bytes.Split(text, []byte("\n"))
	for i, line := range lines {
		if len(line) >= bufio.MaxScanTokenSize {
			lines[i] = nil
		}
	}
	return bytes.Join(lines, []byte("\n"))
}
