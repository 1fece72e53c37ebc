package stepd

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// lockTimeout bounds the wait for a step that writes without a pause, or has been stopped.
const lockTimeout = 2 * time.Second

// lockTable is the file whose bytes stand for the job's output files. The files themselves may have the user's locks.
var lockTable = settingsFile

// appendLock lets one of a job's copies write to a file at a time. The zero value excludes nobody.
type appendLock struct {
	table   *os.File
	offset  int64
	held    bool
	overdue bool // the last wait has timed out, so there is no other until the lock has been free
}

func (l *appendLock) open(output *os.File) {
	var st unix.Stat_t
	raw, err := output.SyscallConn()
	if err == nil {
		_ = raw.Control(func(fd uintptr) { err = unix.Fstat(int(fd), &st) })
	}
	if err != nil || st.Mode&unix.S_IFMT == unix.S_IFCHR {
		return
	}
	l.offset = int64((st.Ino ^ st.Dev<<40) & (1<<62 - 1)) // two files that collide only take turns
	l.table, _ = os.OpenFile(lockTable, os.O_WRONLY, 0)   // the copy works without it
}

func (l *appendLock) acquire() {
	if l.table == nil || l.held {
		return
	}
	deadline := time.Now().Add(lockTimeout)
	for pause := 50 * time.Microsecond; ; pause = min(2*pause, 5*time.Millisecond) {
		err := l.set(unix.F_WRLCK)
		l.held = err == nil
		if err != unix.EAGAIN || l.overdue || time.Now().After(deadline) {
			l.overdue = !l.held
			return
		}
		time.Sleep(pause)
	}
}

func (l *appendLock) release() {
	if l.held {
		_ = l.set(unix.F_UNLCK) // that cannot fail for a whole range
		l.held = false
	}
}

func (l *appendLock) set(kind int16) error {
	return unix.FcntlFlock(l.table.Fd(), unix.F_OFD_SETLK, &unix.Flock_t{Type: kind, Start: l.offset, Len: 1})
}

func (l *appendLock) close() {
	l.release()
	if l.table != nil {
		l.table.Close()
		l.table = nil
	}
}
