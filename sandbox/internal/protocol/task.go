package protocol

import (
	"encoding/binary"
	"path"
	"strings"

	"golang.org/x/sys/unix"
)

// Bounds of a Task.
const (
	MaxCommand = 1024      // strings in Command
	MaxEnv     = 1024 + 64 // strings in Env: a task's own, and those that its node adds
	MaxStrings = 192 << 10 // bytes of Command, Env and WorkDir, in one socket message; Linux allows one of 128 KiB
	MaxPath    = 4096      // bytes, the kernel's PATH_MAX
)

const MsgSize = MaxStrings + 96<<10 // a task message: its strings, and candidates for PATH

// MaxCandidates bounds the directories of PATH that are tried.
const MaxCandidates = 64

const defaultPath = "/usr/local/bin:/usr/bin:/bin"

// The head of a task message are three counts, its length, and flags.
const (
	TaskHead   = 5 * 4
	TaskJoined = 1 // stderr goes where stdout goes

	TaskIdle     = 2 // see Spec.Idle
	TaskTerminal = 4 // stdin becomes the controlling terminal

	// TaskReusable has the init prepare for another task after this one. The next two are for its negative controls.
	TaskReusable       = 8
	TaskKeepsSignals   = 16
	TaskKeepsProcesses = 32
)

// MarkReusable sets TaskReusable in an encoded task.
func MarkReusable(task []byte, off Control) {
	flags := binary.NativeEndian.Uint32(task[TaskHead-4:]) | TaskReusable
	if off&CtlResetSignals != 0 {
		flags |= TaskKeepsSignals
	}
	if off&CtlLeftProcess != 0 {
		flags |= TaskKeepsProcesses
	}
	binary.NativeEndian.PutUint32(task[TaskHead-4:], flags)
}

// Task is what an init is to run.
type Task struct {
	Command, Env []string
	WorkDir      string
	Joined       bool // see TaskJoined
	Idle         bool
}

// Encode lays out the message for an init: the head, then the working directory,
// the candidates for the program, arguments and environment, each ended by NUL.
// It is walked without copying. An init refuses one of more than MsgSize bytes.
func (t Task) Encode() []byte {
	cands := Candidates(t.Command[0], t.Env)
	flags := 0
	if t.Joined {
		flags = TaskJoined
	}
	if t.Idle {
		flags |= TaskIdle
	}
	b := make([]byte, TaskHead, 4096)
	for i, n := range []int{len(cands), len(t.Command), len(t.Env), 0, flags} {
		binary.NativeEndian.PutUint32(b[4*i:], uint32(n))
	}
	b = append(append(b, t.WorkDir...), 0)
	for _, list := range [][]string{cands, t.Command, t.Env} {
		for _, v := range list {
			b = append(append(b, v...), 0)
		}
	}
	binary.NativeEndian.PutUint32(b[12:], uint32(len(b)))
	return b
}

// Candidates lists the paths to try for a program, as execvp would.
func Candidates(program string, env []string) []string {
	if strings.Contains(program, "/") {
		return []string{program}
	}
	search := defaultPath
	for _, e := range env {
		if v, ok := strings.CutPrefix(e, "PATH="); ok {
			search = v
		}
	}
	var out []string
	for dir := range strings.SplitSeq(search, ":") {
		if len(out) < MaxCandidates && path.IsAbs(dir) && len(dir)+len(program) < MaxPath {
			out = append(out, path.Join(dir, program))
		}
	}
	if len(out) == 0 {
		out = []string{"/nonexistent/" + path.Base(program)}
	}
	return out
}

// ExecSignal tells the init that its socket holds a request: one byte, with the
// descriptors of a new socket and, unless a terminal is wanted, three streams.
const ExecSignal = unix.SIGUSR1
