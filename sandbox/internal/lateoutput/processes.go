package lateoutput

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

const (
	// These bound the work for one process.
	maxDescriptors = 256
	maxThreads     = 256

	// shellJobSignals are those that a shell makes a command ignore if it starts it with &.
	shellJobSignals = 1<<(unix.SIGINT-1) | 1<<(unix.SIGQUIT-1)
	// stopSignals are those with which a script ends a helper. SIGINT is left out, because every shell and Python handle it.
	stopSignals = 1<<(unix.SIGTERM-1) | 1<<(unix.SIGHUP-1) | 1<<(unix.SIGUSR1-1) | 1<<(unix.SIGUSR2-1)
	// forkNoExec is the kernel's PF_FORKNOEXEC.
	forkNoExec = 0x40
)

// process is what /proc shows of one process.
type process struct {
	pid, parent int
	name        string
	active      bool // it runs, or waits for a CPU or a disk
	ticks       int  // of CPU time
	childTicks  int  // those of its children that have exited
	startedAt   int  // in ticks
	threaded    bool
	zombie      bool
	inShellJob  bool // it or an ancestor was started with &
	mayBeFork   bool // it has not called exec, or the kernel does not say
	handlesStop bool // it catches one of stopSignals, or the kernel does not say

	// These are set by readDescriptors.
	reads, writes []string // pipes: as its standard input, or with a name; and all that it can write to
	files         []string // regular files that it has open for writing
	streams       []string // those files that are its standard output or error
	streamPipes   []string // the pipes that are its standard output or error
	sockets       []string // their inode numbers

	// These are set when it is killed.
	logs     []string // the files that a server's log goes to, if it is part of that server
	awaited  string   // an output that one of its TCP connections is for
	readsLog bool     // it has not finished with a server's log
}

func (p process) olderThan(other process) bool {
	return cmp.Or(cmp.Compare(p.startedAt, other.startedAt), cmp.Compare(p.pid, other.pid)) < 0
}

// readProcess reports false if the process has exited.
func readProcess(pid int) (process, bool) {
	return readStat(pid, fmt.Sprintf("/proc/%d/stat", pid))
}

func readStat(pid int, file string) (process, bool) {
	stat, _ := os.ReadFile(file)
	// The name may contain anything. For the fields after it, see proc_pid_stat(5).
	const state, ppid, flags, utime, stime, cutime, cstime, threads, starttime, sigignore, sigcatch = 0, 1, 6, 11, 12, 13, 14, 17, 19, 30, 31
	nameEnd := strings.LastIndexByte(string(stat), ')')
	fields := strings.Fields(string(stat[nameEnd+1:]))
	if nameEnd < 0 || len(fields) <= sigcatch {
		return process{}, false
	}
	number := func(field int) int {
		n, _ := strconv.Atoi(fields[field])
		return n
	}
	_, name, _ := strings.Cut(string(stat[:nameEnd]), "(")
	// gVisor shows neither flags nor handlers, so any program that could have a handler counts.
	mayHideHandler := number(flags) == 0 && name != "sleep"
	handlesStop := number(sigcatch)&stopSignals != 0 || mayHideHandler
	return process{
		pid: pid, parent: number(ppid), name: name,
		active: fields[state] == "R" || fields[state] == "D",
		ticks:  number(utime) + number(stime), startedAt: number(starttime),
		mayBeFork:  number(flags) == 0 || number(flags)&forkNoExec != 0,
		childTicks: number(cutime) + number(cstime), threaded: number(threads) > 1,
		inShellJob:  number(sigignore)&shellJobSignals == shellJobSignals,
		zombie:      fields[state] == "Z" && number(threads) <= 1,
		handlesStop: handlesStop && fields[state] != "Z",
	}, true
}

// readThreads makes a process active if any of its threads is. Its own state is that of the first.
func (p *process) readThreads() {
	if p.active || !p.threaded {
		return
	}
	dir, err := os.Open(fmt.Sprintf("/proc/%d/task", p.pid))
	if err != nil {
		return // it has exited
	}
	defer dir.Close()
	ids, _ := dir.Readdirnames(maxThreads)
	p.active = slices.ContainsFunc(ids, func(id string) bool {
		thread, _ := readStat(p.pid, dir.Name()+"/"+id+"/stat")
		return thread.active
	})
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
		if inode, ok := strings.CutPrefix(target, "socket:["); ok {
			p.sockets = append(p.sockets, strings.TrimSuffix(inode, "]"))
			continue
		}
		anonymous := isAnonymousPipe(target)
		kind := uint16(unix.S_IFIFO)
		if !anonymous {
			kind = fileType(link)
		}
		if target == commandStdin || kind != unix.S_IFIFO && kind != unix.S_IFREG {
			continue
		}
		writable := isWritable(p.pid, fd)
		isStream := fd == "1" || fd == "2"
		switch {
		case kind == unix.S_IFREG && writable:
			p.files = append(p.files, target)
			if isStream {
				p.streams = append(p.streams, target)
			}
		case kind == unix.S_IFREG:
		case writable:
			p.writes = append(p.writes, target)
			if isStream {
				p.streamPipes = append(p.streamPipes, target)
			}
		case fd == "0" || !anonymous: // other pipes are those of $(...) and <(...)
			p.reads = append(p.reads, target)
		}
	}
}

func isAnonymousPipe(name string) bool { return strings.HasPrefix(name, "pipe:") }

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
