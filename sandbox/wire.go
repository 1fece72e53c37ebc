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

// request has exactly one of the kinds.
type request struct {
	Sandbox *sandboxRequest `json:"sandbox,omitempty"`
	Attach  *attachRequest  `json:"attach,omitempty"`
	Owner   *ownerRequest   `json:"owner,omitempty"`
	Account *accountRequest `json:"account,omitempty"`
	Hold    *holdRequest    `json:"hold,omitempty"`
	Fence   *fenceRequest   `json:"fence,omitempty"`
	Move    *moveRequest    `json:"move,omitempty"`
	Unfence *unfenceRequest `json:"unfence,omitempty"`

	// Explain asks for the name of a step that Sandbox or Attach would run, and runs nothing.
	Explain *int `json:"explain,omitempty"`
}

// taskUser is who a task is in the launcher's user namespace. Neither ID is ever 0.
type taskUser struct {
	UID int `json:"uid"`
	GID int `json:"gid"`
}

func (u taskUser) valid() bool { return u.UID > 0 && u.GID > 0 }

// sandboxRequest asks for an init, and the response has its pidfd. Its descriptors are the
// init's end of its socket, and then initFiles.
type sandboxRequest struct {
	As   taskUser `json:"as"`
	User *userIDs `json:"user,omitempty"` // who it is inside; nil is taskID
	Off  control  `json:"off,omitempty"`

	Cgroups     int           `json:"cgroups,omitempty"`
	CgroupView  []string      `json:"cgroup_view,omitempty"`  // where the sandbox sees its cgroups
	View        string        `json:"view,omitempty"`         // the directory of its sysView
	DeviceTrees int           `json:"device_trees,omitempty"` // 0, or as many as deviceTrees
	Mounts      []mountTarget `json:"mounts,omitempty"`
	Account     *accountSetup `json:"account,omitempty"`

	TmpBytes    int64  `json:"tmp_bytes,omitempty"`
	OpenFiles   int64  `json:"open_files,omitempty"` // this and the next as in Limits
	Watches     int64  `json:"watches,omitempty"`
	LockedBytes uint64 `json:"locked_bytes,omitempty"` // replaces the usual RLIMIT_MEMLOCK
	Namespaces  int    `json:"namespaces,omitempty"`   // how many of each kind it may create; 0 without Spec.Containers

	NoNetwork bool `json:"no_network,omitempty"` // lo stays down
	Joins     bool `json:"joins,omitempty"`      // a network namespace that another attempt left, if it is as good as new

	Listener     int  `json:"listener,omitempty"`      // the flags of seccomp(2) for a broker, or 0
	Writable     bool `json:"writable,omitempty"`      // see Spec
	Setuid       bool `json:"setuid,omitempty"`        // it may set setuid bits: none of its files is visible on the host
	SetgidDirs   bool `json:"setgid_dirs,omitempty"`   // it may set that bit on directories, and long ACLs, if it has a Listener
	WritableProc bool `json:"writable_proc,omitempty"` // see Devices
	GPU          bool `json:"gpu,omitempty"`           // likewise
}

// containers reports whether the sandbox may create namespaces.
func (r *sandboxRequest) containers() bool { return r.Namespaces > 0 }

// accountSetup is what an init needs of a host account.
type accountSetup struct {
	Groups []uint32 `json:"groups,omitempty"` // the supplementary ones, in the launcher's namespace
	Passwd string   `json:"passwd,omitempty"` // this and the next cover those of /etc
	Group  string   `json:"group,omitempty"`
}

// initFiles are what an init gets besides its socket: files in the node, and descriptors in the launcher.
type initFiles[T any] struct {
	Streams     []T
	Cgroups     []T // cgroup.procs files
	CgroupView  []T // this and the next two are detached mounts
	DeviceTrees []T
	Mounts      []T
	Account     []T // its user namespace, if there is an account
	Network     []T // the namespace to join, if any
}

// filePart is a field of initFiles, and how long a request says that it is.
type filePart[T any] struct {
	files *[]T
	count int
}

// parts defines the order in which the files are sent.
func (f *initFiles[T]) parts(r *sandboxRequest) []filePart[T] {
	oneIf := func(present bool) int {
		if present {
			return 1
		}
		return 0
	}
	return []filePart[T]{
		{&f.Streams, numStreams}, {&f.Cgroups, r.Cgroups}, {&f.CgroupView, len(r.CgroupView)}, {&f.DeviceTrees, r.DeviceTrees},
		{&f.Mounts, len(r.Mounts)}, {&f.Account, oneIf(r.Account != nil)}, {&f.Network, oneIf(r.Joins)},
	}
}

// pack returns the files in the order of a request.
func (f *initFiles[T]) pack(r *sandboxRequest) (all []T) {
	for _, part := range f.parts(r) {
		all = append(all, *part.files...)
	}
	return all
}

// descriptors counts those of the request, with the socket.
func (r *sandboxRequest) descriptors() int {
	n := 1
	for _, part := range new(initFiles[int]).parts(r) {
		n += part.count
	}
	return n
}

// unpack sorts the request's descriptors, which must be as many as it says.
func (r *sandboxRequest) unpack(fds []int) (socket int, f initFiles[int]) {
	socket, fds = fds[0], fds[1:]
	for _, part := range f.parts(r) {
		*part.files, fds = fds[:part.count], fds[part.count:]
	}
	return socket, f
}

// attachRequest adds mounts to an init that waits. Its descriptors are a socket for the report,
// the init's pidfd, and one for each mount.
type attachRequest struct {
	As       taskUser      `json:"as"`
	Off      control       `json:"off,omitempty"`
	Mounts   []mountTarget `json:"mounts,omitempty"`
	TmpBytes int64         `json:"tmp_bytes,omitempty"` // 0 keeps the size
}

// descriptors counts those of the request.
func (r *attachRequest) descriptors() int { return 2 + len(r.Mounts) }

// ownerRequest asks for the user namespace of an ID-mapped mount, and the response has it.
type ownerRequest struct {
	As        taskUser `json:"as"`
	OnDisk    userIDs  `json:"on_disk"`              // the owner whose files become the task's
	Root      bool     `json:"root,omitempty"`       // that may be root, for the layers of an overlay
	AllGroups bool     `json:"all_groups,omitempty"` // give the other groups IDs too
}

// accountRequest asks for the user namespace of a sandbox with a host account, and the response has it.
type accountRequest struct {
	As     taskUser `json:"as"`
	UIDMap string   `json:"uid_map"`
	GIDMap string   `json:"gid_map"`
}

// holdRequest sets the deadline of every sandbox.
type holdRequest struct {
	Until int64 `json:"until"` // ns of CLOCK_BOOTTIME
}

// fenceRequest sets the deadline of one sandbox. With Freeze and Thaw, its descriptor is the file to write
// them to. Otherwise it has the init's pidfd and the list of the group's processes, or none for a sandbox on gVisor.
type fenceRequest struct {
	Fence  uint64 `json:"fence"`
	Until  int64  `json:"until"` // ns of CLOCK_BOOTTIME
	Freeze string `json:"freeze,omitempty"`
	Thaw   string `json:"thaw,omitempty"`
}

// moveRequest has new values for such deadlines.
type moveRequest struct {
	Moves []fenceMove `json:"moves"`
}

// fenceMove is the new deadline of one sandbox.
type fenceMove struct {
	Fence uint64 `json:"fence"`
	Until int64  `json:"until"`
}

// unfenceRequest removes such a deadline.
type unfenceRequest struct {
	Fence uint64 `json:"fence"`
}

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
