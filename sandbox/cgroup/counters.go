package cgroup

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strconv"

	"golang.org/x/sys/unix"
)

// counterFiles are what Usage reads, and what is read and written each time that a
// group is used again, by version and controller.
var counterFiles = [3]map[string][]string{
	1: {Memory: {peakV1, swapPeakV1, "memory.oom_control", "memory.usage_in_bytes"}, CPUAcct: {cpuV1}, PIDs: {"pids.current", "pids.events"}, CPU: {quotaV1, "cpu.stat"}},
	2: {Memory: {peakV2, "memory.events"}, CPU: {"cpu.stat"}},
}

// The files of v1 that count from the last write on.
const (
	peakV1     = "memory.max_usage_in_bytes"
	swapPeakV1 = "memory.memsw.max_usage_in_bytes" // memory and swap together
	cpuV1      = "cpuacct.usage"
)

// peakV2 does so only for the descriptor that was written to, and from Linux 6.12 on.
const peakV2 = "memory.peak"

// These are no counters. The quota is written again for each attempt, too.
const (
	quotaV1 = "cpu.cfs_quota_us"
	limitV1 = "memory.limit_in_bytes"
)

// openCounters opens them beforehand: a result waits for what they say, and to
// open one takes several times as long as to read it. What cannot be opened is
// looked for again when it is read.
func (d *groupDir) openCounters() {
	d.counters = map[string]int{}
	for _, c := range d.controllers {
		for _, file := range counterFiles[d.version][c] {
			if fd, err := openCounter(filepath.Join(d.path, file)); err == nil {
				d.counters[file] = fd
			}
		}
	}
}

func (d *groupDir) closeCounters() {
	for _, fd := range d.counters {
		unix.Close(fd)
	}
	clear(d.counters)
}

func openCounter(path string) (int, error) {
	mode := unix.O_RDONLY
	switch filepath.Base(path) {
	case peakV1, swapPeakV1, cpuV1, quotaV1:
		mode = unix.O_RDWR
	}
	return unix.Open(path, mode|unix.O_CLOEXEC, 0)
}

// Buffers for what the files have: a number, and a few lines, of which cpu.stat of
// v2 has most. They lie on the stack, which each attempt's goroutine would have to
// grow, by copying it, for more.
const (
	numberSize = 32
	linesSize  = 1024
)

func (d groupDir) read(file string, buf []byte) ([]byte, error) {
	fd, ok := d.counters[file]
	if !ok {
		path := filepath.Join(d.path, file)
		var err error
		if fd, err = openCounter(path); err != nil {
			return nil, &os.PathError{Op: "open", Path: path, Err: err}
		}
		defer unix.Close(fd)
	}
	n, err := unix.Pread(fd, buf, 0)
	if err != nil {
		return nil, &os.PathError{Op: "read", Path: filepath.Join(d.path, file), Err: err}
	}
	return buf[:n], nil
}

// rewrite writes to a file that is open.
func (d groupDir) rewrite(file, value string) error {
	fd, ok := d.counters[file]
	if !ok {
		return &os.PathError{Op: "write", Path: filepath.Join(d.path, file), Err: os.ErrNotExist}
	}
	return retry(func() error { _, err := unix.Pwrite(fd, []byte(value), 0); return err })
}

// OOMKills reads only that counter of Usage.
func (g *Group) OOMKills() (kills int64) {
	for _, d := range g.dirs {
		if d.has(Memory) {
			kills, _ = d.field([...]string{1: "memory.oom_control", 2: "memory.events"}[d.version], "oom_kill")
		}
	}
	return kills
}

func (d groupDir) number(file string) (int64, bool) {
	var buf [numberSize]byte
	b, err := d.read(file, buf[:])
	if err != nil {
		return 0, false
	}
	n, err := strconv.ParseInt(string(bytes.TrimSpace(b)), 10, 64)
	return n, err == nil
}

// field reads one line "name number" of a flat keyed file.
func (d groupDir) field(file, name string) (int64, bool) {
	var buf [linesSize]byte
	b, err := d.read(file, buf[:])
	if err != nil {
		return 0, false
	}
	for line := range bytes.Lines(b) {
		key, value, ok := bytes.Cut(bytes.TrimSpace(line), []byte(" "))
		if ok && string(key) == name {
			n, err := strconv.ParseInt(string(value), 10, 64)
			return n, err == nil
		}
	}
	return 0, false
}

// write is os.WriteFile without O_CREATE and O_TRUNC, in one write call.
func write(file, s string) error {
	fd, err := unix.Open(file, unix.O_WRONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return &os.PathError{Op: "open", Path: file, Err: err}
	}
	defer unix.Close(fd)
	if err := retry(func() error { _, err := unix.Write(fd, []byte(s)); return err }); err != nil {
		return &os.PathError{Op: "write " + strconv.Quote(s) + " to", Path: file, Err: err}
	}
	return nil
}

// retry does again what a signal interrupted: Go sends itself some, and a change of
// a memory limit gives up at any.
func retry(do func() error) error {
	for {
		if err := do(); !errors.Is(err, unix.EINTR) {
			return err
		}
	}
}
