package lateoutput

import (
	"cmp"
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	// maxDescriptors bounds the work for one process.
	maxDescriptors = 256
	// forkNoExec is the kernel's PF_FORKNOEXEC.
	forkNoExec = 0x40
)

// process is what /proc shows of one process.
type process struct {
	pid, parent int
	name        string
	active      bool // it runs, or waits for a CPU or a disk
	ticks       int  // of CPU time
	startedAt   int  // in ticks
	mayBeFork   bool // it has not called exec, or the kernel does not say

	// These are set by readDescriptors.
	reads, writes []string // pipes: as its standard input, or with a name; and all that it can write to
	files         []string // regular files that it has open for writing
}

func (p process) olderThan(other process) bool {
	return cmp.Or(cmp.Compare(p.startedAt, other.startedAt), cmp.Compare(p.pid, other.pid)) < 0
}

// readProcess reports false if the process has exited.
func readProcess(pid int) (process, bool) {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	// The name may contain anything. For the fields after it, see proc_pid_stat(5).
	const state, ppid, flags, utime, stime, starttime = 0, 1, 6, 11, 12, 19
	nameEnd := strings.LastIndexByte(string(stat), ')')
	fields := strings.Fields(string(stat[nameEnd+1:]))
	if nameEnd < 0 || len(fields) <= starttime {
		return process{}, false
	}
	number := func(field int) int {
		n, _ := strconv.Atoi(fields[field])
		return n
	}
	_, name, _ := strings.Cut(string(stat[:nameEnd]), "(")
	return process{
		pid: pid, parent: number(ppid), name: name,
		active: fields[state] == "R" || fields[state] == "D",
		ticks:  number(utime) + number(stime), startedAt: number(starttime),
		mayBeFork: number(flags) == 0 || number(flags)&forkNoExec != 0,
	}, true
}

func (p *process) readDescriptors(commandStdin string) {
	dir, err := os.Open(fmt.Sprintf("/proc/%d/fd", p.pid))
	if err != nil {
		return // it has exited
	}
	defer dir.Close()
	fds, _ := dir.Readdirnames(maxDescriptors)
	for _, fd := range fds {
		link := dir.Name() + "/" + fd
		target, _ := os.Readlink(link)
		anonymous := strings.HasPrefix(target, "pipe:")
		kind := uint16(unix.S_IFIFO)
		if !anonymous {
			kind = fileType(link)
		}
		if target == commandStdin || kind != unix.S_IFIFO && kind != unix.S_IFREG {
			continue
		}
		writable := isWritable(p.pid, fd)
		switch {
		case kind == unix.S_IFREG && writable:
			p.files = append(p.files, target)
		case kind == unix.S_IFREG:
		case writable:
			p.writes = append(p.writes, target)
		case fd == "0" || !anonymous: // other pipes are those of $(...) and <(...)
			p.reads = append(p.reads, target)
		}
	}
}

// fileType does not wait for the server of a network file system.
func fileType(link string) uint16 {
	var st unix.Statx_t
	if err := unix.Statx(unix.AT_FDCWD, link, unix.AT_STATX_DONT_SYNC, unix.STATX_TYPE, &st); err != nil {
		return 0
	}
	return st.Mode & unix.S_IFMT
}

func isWritable(pid int, fd string) bool {
	info, _ := os.ReadFile(fmt.Sprintf("/proc/%d/fdinfo/%s", pid, fd)) // it may have been closed
	_, after, _ := strings.Cut(string(info), "flags:")
	octal, _, _ := strings.Cut(after, "\n")
	flags, _ := strconv.ParseUint(strings.TrimSpace(octal), 8, 32)
	return flags&unix.O_ACCMODE != unix.O_RDONLY
}
