package protocol

import (
	"encoding/json"
	"fmt"

	"holdfast/sandbox/internal/linux"
)

// LauncherName is argv[0] of the launcher.
const LauncherName = "holdfast-sandbox-launcher"

// LauncherSock is the launcher's end of its control socket.
const LauncherSock = 3

// Request has exactly one of the kinds.
type Request struct {
	Sandbox *SandboxRequest `json:"sandbox,omitempty"`
	Attach  *AttachRequest  `json:"attach,omitempty"`
	Owner   *OwnerRequest   `json:"owner,omitempty"`
	Account *AccountRequest `json:"account,omitempty"`
	IPC     bool            `json:"ipc,omitempty"` // asks for a new IPC namespace, and the response has it
	Hold    *HoldRequest    `json:"hold,omitempty"`
	Fence   *FenceRequest   `json:"fence,omitempty"`
	Move    *MoveRequest    `json:"move,omitempty"`
	Unfence *UnfenceRequest `json:"unfence,omitempty"`

	// Explain asks for the name of a step that Sandbox or Attach would run, and runs nothing.
	Explain *int `json:"explain,omitempty"`
}

// TaskUser is who a task is in the launcher's user namespace. Neither ID is ever 0.
type TaskUser struct {
	UID int `json:"uid"`
	GID int `json:"gid"`
}

// Valid is false for the launcher's own root.
func (u TaskUser) Valid() bool { return u.UID > 0 && u.GID > 0 }

// SandboxRequest asks for an init, and the response has its pidfd. Its descriptors are the
// init's end of its socket, and then InitFiles.
type SandboxRequest struct {
	As   TaskUser       `json:"as"`
	User *linux.UserIDs `json:"user,omitempty"` // who it is inside; nil is layout.TaskID
	Off  Control        `json:"off,omitempty"`

	Cgroups     int           `json:"cgroups,omitempty"`
	CgroupView  []string      `json:"cgroup_view,omitempty"`  // where the sandbox sees its cgroups
	View        string        `json:"view,omitempty"`         // the directory of its sysView
	DeviceTrees int           `json:"device_trees,omitempty"` // 0, or as many as layout.DeviceTrees
	Mounts      []MountTarget `json:"mounts,omitempty"`
	Links       []Link        `json:"links,omitempty"`
	Account     *AccountSetup `json:"account,omitempty"`
	Member      string        `json:"member,omitempty"` // its host name, if its view has layout.MemberDir

	TmpBytes    int64  `json:"tmp_bytes,omitempty"`
	OpenFiles   int64  `json:"open_files,omitempty"` // this and the next as in Limits
	Watches     int64  `json:"watches,omitempty"`
	LockedBytes uint64 `json:"locked_bytes,omitempty"` // replaces the usual RLIMIT_MEMLOCK
	Namespaces  int    `json:"namespaces,omitempty"`   // how many of each kind it may create; 0 without Spec.Containers

	NoNetwork bool `json:"no_network,omitempty"` // lo stays down
	Joins     bool `json:"joins,omitempty"`      // a network namespace that another attempt left, if it is as good as new
	SharesIPC bool `json:"shares_ipc,omitempty"` // it enters an IPC namespace instead of getting its own

	Listener     int  `json:"listener,omitempty"`      // the flags of seccomp(2) for a broker, or 0
	Writable     bool `json:"writable,omitempty"`      // see Spec
	Setuid       bool `json:"setuid,omitempty"`        // it may set setuid bits: none of its files is visible on the host
	SetgidDirs   bool `json:"setgid_dirs,omitempty"`   // it may set that bit on directories, and long ACLs, if it has a Listener
	WritableProc bool `json:"writable_proc,omitempty"` // see Devices
	GPU          bool `json:"gpu,omitempty"`           // likewise
}

// Containers reports whether the sandbox may create namespaces.
func (r *SandboxRequest) Containers() bool { return r.Namespaces > 0 }

// AccountSetup is what an init needs of a host account.
type AccountSetup struct {
	Groups []uint32 `json:"groups,omitempty"` // the supplementary ones, in the launcher's namespace
	Passwd string   `json:"passwd,omitempty"` // this and the next cover those of /etc
	Group  string   `json:"group,omitempty"`

	Hostname string `json:"hostname,omitempty"` // replaces the default, also in /etc
}

// AttachRequest adds mounts to an init that waits. Its descriptors are a socket for the report,
// the init's pidfd, and one for each mount.
type AttachRequest struct {
	As       TaskUser      `json:"as"`
	Off      Control       `json:"off,omitempty"`
	Mounts   []MountTarget `json:"mounts,omitempty"`
	TmpBytes int64         `json:"tmp_bytes,omitempty"` // 0 keeps the size
}

// OwnerRequest asks for the user namespace of an ID-mapped mount, and the response has it.
type OwnerRequest struct {
	As        TaskUser      `json:"as"`
	OnDisk    linux.UserIDs `json:"on_disk"`              // the owner whose files become the task's
	Root      bool          `json:"root,omitempty"`       // that may be root, for the layers of an overlay
	AllGroups bool          `json:"all_groups,omitempty"` // give the other groups IDs too
}

// AccountRequest asks for the user namespace of a sandbox with a host account, and the response has it.
type AccountRequest struct {
	As     TaskUser `json:"as"`
	UIDMap string   `json:"uid_map"`
	GIDMap string   `json:"gid_map"`
}

// HoldRequest sets the deadline of every sandbox.
type HoldRequest struct {
	Until int64 `json:"until"` // ns of CLOCK_BOOTTIME
}

// FenceRequest sets the deadline of one sandbox. With Freeze and Thaw, its descriptor is the file to write
// them to. Otherwise it has the init's pidfd and the list of the group's processes, or none for a sandbox on gVisor.
type FenceRequest struct {
	Fence  uint64 `json:"fence"`
	Until  int64  `json:"until"` // ns of CLOCK_BOOTTIME
	Freeze string `json:"freeze,omitempty"`
	Thaw   string `json:"thaw,omitempty"`
}

// MoveRequest has new values for such deadlines.
type MoveRequest struct {
	Moves []FenceMove `json:"moves"`
}

// FenceMove is the new deadline of one sandbox.
type FenceMove struct {
	Fence uint64 `json:"fence"`
	Until int64  `json:"until"`
}

// UnfenceRequest removes such a deadline.
type UnfenceRequest struct {
	Fence uint64 `json:"fence"`
}

// MountTarget says where and how a detached mount is attached in a sandbox.
type MountTarget struct {
	Target   string `json:"target"`
	Dir      bool   `json:"dir"`
	Writable bool   `json:"writable"`
	Root     bool   `json:"root,omitempty"`     // it replaces the root, and comes last
	Prepared bool   `json:"prepared,omitempty"` // its mount point exists
	Nested   bool   `json:"nested,omitempty"`   // its mount point is in an earlier grant
	NoSuid   bool   `json:"-"`                  // for a guest; no native mount honours setuid bits

	NodePrograms bool `json:"node_programs,omitempty"` // with Root; see Spec
	OwnTmp       bool `json:"own_tmp,omitempty"`       // with Root: /tmp is a directory of it, and no mount
}

// Answer carries a descriptor when Err is empty and the kind has one.
type Answer struct {
	Err  string `json:"err,omitempty"`
	Step string `json:"step,omitempty"`
}

// MaxControlMessage bounds a request or an answer: 64 targets of 4 KiB, each
// byte at most doubled by JSON's escapes (control characters are refused).
const MaxControlMessage = 640 << 10

// EncodeJSON encodes a Request or an Answer of at most MaxControlMessage bytes.
func EncodeJSON(v any) ([]byte, error) {
	b, err := json.Marshal(v)
	if err == nil && len(b) > MaxControlMessage {
		err = fmt.Errorf("message of %d bytes to the launcher, at most %d", len(b), MaxControlMessage)
	}
	return b, err
}

// MountPointStep begins the name of each step whose failure is the fault of a spec.
const MountPointStep = "use the mount point "
