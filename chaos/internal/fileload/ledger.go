package fileload

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"

	"holdfast/client"
)

// nobody owns the ledger, because a writable mount must not be root's.
const nobody = 65534

// waitAtGate is a script that returns once the gate is open.
const waitAtGate = "echo $name >>/ledger/waiting; flock -s /ledger true\n"

// recordRun is a script that notes a run of the command.
const recordRun = "echo $name >>/ledger/runs\n"

// ledger is a directory of the host in which commands note their progress. Its lock is a gate
// that holds commands back.
type ledger struct{ dir *os.File }

func newLedger() (*ledger, error) {
	path, err := os.MkdirTemp("", "holdfast-files-")
	if err != nil {
		return nil, err
	}
	dir, err := os.Open(path)
	if err != nil {
		return nil, errors.Join(err, os.Remove(path))
	}
	l := &ledger{dir}
	if err := errors.Join(dir.Chown(nobody, nobody), unix.Flock(int(dir.Fd()), unix.LOCK_EX)); err != nil {
		l.remove()
		return nil, fmt.Errorf("make a ledger: %w", err)
	}
	return l, nil
}

func (l *ledger) mount() client.Mount {
	return client.Mount{Source: l.dir.Name(), Target: "/ledger", Writable: true}
}

func (l *ledger) openGate() error { return unix.Flock(int(l.dir.Fd()), unix.LOCK_UN) }

// count says how often each task's name is in a file.
func (l *ledger) count(file string) map[string]int {
	text, _ := os.ReadFile(filepath.Join(l.dir.Name(), file)) // the first command creates it
	counts := map[string]int{}
	for name := range strings.FieldsSeq(string(text)) {
		counts[name]++
	}
	return counts
}

func (l *ledger) remove() {
	_ = l.dir.Close()
	_ = os.RemoveAll(l.dir.Name())
}
