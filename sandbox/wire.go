package sandbox

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"path"
	"strings"
	"unsafe"
)

// Two conversations over SOCK_SEQPACKET: the node and the launcher (JSON
// request, JSON answer; descriptors beside them), and the node and each init
// (one task message down; reports up). The launcher never sees a command, an
// environment or a byte of input.

// request asks the launcher for one init. Its descriptors are, in order: the
// init's end of its socket, the command's three streams, Cgroups cgroup.procs
// files, one mount per entry of CgroupView, DeviceTrees mounts, one per entry of Mounts, the
// user namespace of an Account, and a network namespace if Joins.
type request struct {
	Kind      string        `json:"kind"`
	UID       int           `json:"uid"` // within the launcher's user namespace, never 0
	GID       int           `json:"gid"` // likewise
	Cgroups   int           `json:"cgroups,omitempty"`
	Mounts    []mountTarget `json:"mounts,omitempty"`
	View      string        `json:"view,omitempty"` // the directory of its sysView
	TmpBytes  int64         `json:"tmp_bytes,omitempty"`
	OpenFiles int64         `json:"open_files,omitempty"` // this and the next as in Limits
	Watches   int64         `json:"watches,omitempty"`
	NoNetwork bool          `json:"no_network,omitempty"` // lo stays down
	Joins     bool          `json:"joins,omitempty"`      // a network namespace that another attempt left, if it is as good as new
	Off       control       `json:"off,omitempty"`
	OwnerUID  uint32        `json:"owner_uid,omitempty"` // kindOwner: on-disk IDs to map to UID
	OwnerGID  uint32        `json:"owner_gid,omitempty"`
	OwnerRoot bool          `json:"owner_root,omitempty"` // kindOwner: map root, for the layers of an overlay
	User      *userIDs      `json:"user,omitempty"`
	Writable  bool          `json:"writable,omitempty"` // see Spec
	Setuid    bool          `json:"setuid,omitempty"`   // it may set setuid bits: none of its files is visible on the host
	Listener  int           `json:"listener,omitempty"` // see listenerFlags
	Explain   bool          `json:"explain,omitempty"`  // name Step of what would be run, and run nothing
	Step      int           `json:"step,omitempty"`
	Until     int64         `json:"until,omitempty"` // kindHold and kindFence: ns of CLOCK_BOOTTIME

	AllGroups bool            `json:"all_groups,omitempty"` // kindOwner: add otherGroups
	Account   *accountRequest `json:"account,omitempty"`

	CgroupView []string `json:"cgroup_view,omitempty"` // where the sandbox sees its cgroups

	DeviceTrees  int  `json:"device_trees,omitempty"`  // 0, or as many as deviceTrees
	WritableProc bool `json:"writable_proc,omitempty"` // see Devices
	GPU          bool `json:"gpu,omitempty"`           // likewise

	SetgidDirs bool `json:"setgid_dirs,omitempty"` // it may set that bit on directories, and long ACLs, if it has a Listener

	Namespaces int `json:"namespaces,omitempty"` // how many of each kind it may create; 0 without Spec.Containers

	LockedBytes uint64 `json:"locked_bytes,omitempty"` // replaces the usual RLIMIT_MEMLOCK

	Fence  uint64      `json:"fence,omitempty"`
	Freeze string      `json:"freeze,omitempty"` // this and the next as in heldFence
	Thaw   string      `json:"thaw,omitempty"`
	Moves  []fenceMove `json:"moves,omitempty"`
}

func (r request) containers() bool { return r.Namespaces > 0 }

// descriptors counts those of a request for a sandbox, without the network namespace.
func (r request) descriptors() int {
	n := 1 + numStreams + r.Cgroups + len(r.CgroupView) + r.DeviceTrees + len(r.Mounts)
	if r.Account != nil {
		n++
	}
	return n
}

type fenceMove struct {
	Fence uint64 `json:"fence"`
	Until int64  `json:"until"`
}

// Kinds of request.
const (
	kindSandbox = "sandbox" // an init; answered with its pidfd
	kindOwner   = "owner"   // a user namespace for an idmapped mount; answered with it
	kindAccount = "account" // the user namespace of a sandbox with an account; likewise
	kindHold    = "hold"    // the deadline of every sandbox
	kindFence   = "fence"   // the deadline of one sandbox; its descriptors are those of heldFence
	kindMove    = "move"    // new values for such deadlines
	kindUnfence = "unfence" // the end of one
	kindAttach  = "attach"  // grants for a waiting init; its pidfd comes in the place of streams and cgroups
)

// numStreams are a command's descriptors.
const numStreams = 3

type mountTarget struct {
	Target   string `json:"target"`
	Dir      bool   `json:"dir"`
	Writable bool   `json:"writable"`
	Root     bool   `json:"root,omitempty"`     // see rootfs.go
	Prepared bool   `json:"prepared,omitempty"` // its mount point exists
	Nested   bool   `json:"nested,omitempty"`   // its mount point is in an earlier grant
	NoSuid   bool   `json:"-"`                  // for a guest; no native mount honours setuid bits

	NodePrograms bool `json:"node_programs,omitempty"` // with Root; see Spec
	OwnTmp       bool `json:"own_tmp,omitempty"`       // with Root: /tmp is a directory of it, and no mount
}

// answer carries a descriptor when Err is empty and the kind has one.
type answer struct {
	Err  string `json:"err,omitempty"`
	Step string `json:"step,omitempty"`
}

// maxControlMessage bounds a request or an answer: 64 targets of 4 KiB, each
// byte at most doubled by JSON's escapes (control characters are refused).
const maxControlMessage = 640 << 10

// Kinds of report.
const (
	reportReady      = 1 + iota // the script is done, where no command follows
	reportSetup                 // a step of the script failed: Step, Errno
	reportCommand               // policy is in force; with the pidfd of the command's process, which waits for the task
	reportExecFailed            // Step is the stage, Errno
	reportExited                // Status, usage
	reportListener              // with the listener of the seccomp filter, before reportCommand
)

// Stages of starting the command.
const (
	stageMessage = 1 + iota
	stageFork
	stageWorkDir
	stageExec
	stageGone // no task came; not reported
	stageTerminal
)

// The step of reportExited: whether the command left processes behind.
const (
	leftPerhaps = iota
	leftNothing
)

// maxZombies bounds how many dead orphans an init reaps before it gives up
// looking; the kernel reaps the rest.
const maxZombies = 4096

// report is what an init says, in host byte order.
type report struct {
	Kind   int32
	Step   int32
	Errno  int32
	Status int32 // wait status
	User   int64 // µs
	System int64 // µs
	MaxRSS int64 // KiB

	TmpFull int64 // 1 if the command ended with /tmp full
	ShmFull int64 // likewise for /dev/shm
}

const reportSize = int(unsafe.Sizeof(report{}))

func decodeReport(b []byte) (r report, ok bool) {
	if len(b) != reportSize {
		return r, false
	}
	_, err := binary.Decode(b, binary.NativeEndian, &r)
	return r, err == nil
}

// maxCandidates bounds the directories of PATH that are tried.
const maxCandidates = 64

const defaultPath = "/usr/local/bin:/usr/bin:/bin"

// The head of a task message are three counts, its length, and flags.
const (
	taskHead   = 5 * 4
	taskJoined = 1 // stderr goes where stdout goes

	taskIdle     = 2 // see Spec.Idle
	taskTerminal = 4 // stdin becomes the controlling terminal
)

// task is what an init is to run.
type task struct {
	Command, Env []string
	WorkDir      string
	Joined       bool // see taskJoined
	Idle         bool
}

// encode lays out the message for an init: the head, then the working directory,
// the candidates for the program, arguments and environment, each ended by NUL.
// It is walked without copying. An init refuses one of more than msgSize bytes.
func (t task) encode() []byte {
	cands := candidates(t.Command[0], t.Env)
	flags := 0
	if t.Joined {
		flags = taskJoined
	}
	if t.Idle {
		flags |= taskIdle
	}
	b := make([]byte, taskHead, 4096)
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

// candidates lists the paths to try for a program, as execvp would.
func candidates(program string, env []string) []string {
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
		if len(out) < maxCandidates && path.IsAbs(dir) && len(dir)+len(program) < maxPath {
			out = append(out, path.Join(dir, program))
		}
	}
	if len(out) == 0 {
		out = []string{"/nonexistent/" + path.Base(program)}
	}
	return out
}

func encodeJSON(v any) ([]byte, error) {
	b, err := json.Marshal(v)
	if err == nil && len(b) > maxControlMessage {
		err = fmt.Errorf("message of %d bytes to the launcher, at most %d", len(b), maxControlMessage)
	}
	return b, err
}
