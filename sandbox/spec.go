package sandbox

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"time"

	"holdfast/sandbox/cgroup"
	"holdfast/sandbox/internal/etcfiles"
	"holdfast/sandbox/internal/protocol"
	"holdfast/sandbox/internal/sysfiles"
)

// Defaults and bounds of a Spec. A field that is zero gets its default.
const (
	DefaultMemoryBytes = 512 << 20
	DefaultCPUMillis   = 500 // half of one CPU
	DefaultPIDs        = 64

	// MinMemoryBytes leaves room for the sandbox's own init: below it the
	// kernel kills init before the command runs.
	MinMemoryBytes = 4 << 20
	// MinCPUMillis is the kernel's smallest quota: 1 ms in a period of 100 ms.
	MinCPUMillis = 10
	maxStdin     = 16 << 20   // bytes, held in memory while the attempt runs
	maxMounts    = 64         // each is a descriptor in one message, which carries 253
	maxPart      = 255        // bytes of one name in a path, the kernel's NAME_MAX
	maxTarget    = 512        // bytes; every folder on the way is made in the attempt's root,
	maxDepth     = 16         // names in a Target; which holds 2,048
	maxLimit     = 1 << 50    // bytes; catches a negative number cast to unsigned
	maxPIDs      = 4 << 20    // the kernel's PID_MAX_LIMIT
	maxMillis    = 1000 << 12 // 4096 CPUs
)

// Spec says what runs in one sandbox and with what. Nothing is inherited from
// the node: an empty Env is an empty environment.
type Spec struct {
	Owner   string   // whose it is; "" is nobody. Attempts of one may follow each other in a network namespace
	ID      string   // unique among living sandboxes, [a-z0-9-]{1,64}: names the cgroup
	Command []string // program and arguments; a name without a slash is looked up in PATH of Env
	Env     []string // K=V
	WorkDir string   // absolute; default /tmp, which is private and writable
	Stdin   []byte   // at most 16 MiB; none reads as an empty file
	Mounts  []Mount  // the grants: at most 64
	Scratch *Scratch // nil is none
	Secrets []Secret // files in /run/secrets
	Network Network  // "" is NetworkLoopback
	Limits  Limits
	Idle    bool // wait for a signal instead of running Command: for a sandbox that only serves Exec

	// RootFS is a directory that becomes the read-only root, in place of the host's
	// system directories. It must not change while in use, nor hold sockets or FIFOs.
	// Temporary mount points may be made beside it. See PrepareRootFS and WriteRootFS.
	RootFS string

	// Writable makes the whole of Overlay the root, with RootFS as its lowest layer.
	// The sandbox's user owns every file in it, and calls that would change an owner or
	// a process's user succeed without effect. See PrepareWritable.
	Writable bool
	// NodePrograms keeps the host's system directories in a Writable root, whose RootFS is a Skeleton.
	NodePrograms bool
	// SeparateTmp makes /tmp a mount on gVisor, as it is in the memory images of releases before 0.6.0.
	// A restore takes it from the image.
	SeparateTmp bool
	// Build adds nothing to a Writable root on disk but /dev, /proc, /sys and the grants. See
	// PrepareBuild, Volume.SetForBuild and Files.BeginStep.
	Build   bool
	Overlay *Overlay // nil is none
	User    *User    // nil is 1000:1000

	Account *HostAccount // nil is none; not on gVisor

	// Containers lets a sandbox with an Account run unprivileged containers, such as Apptainer's.
	// It needs Config.Devices, and gives up the isolation layers that Result.Weaker then names.
	Containers bool

	// SharedIPC, if set, shares System V objects with the sandboxes that have the same value and the
	// same Account, which it needs. See native_sharedipc.go.
	SharedIPC string

	Volume *Volume // nil is none
	// VolumeOnlyTmp leaves out the Volume's own directory, so that a volume on disk holds only /tmp.
	VolumeOnlyTmp bool
	// VolumeLayers are host directories that show through Volume, copy-on-write, the
	// topmost first. They are like Overlay.Layers in all other respects.
	VolumeLayers []string

	StdinFile *os.File // replaces Stdin; the command gets the descriptor, so it must be a pipe or on a Volume

	Attachments []Attachment

	// Links are made where their paths are free. A read-only image and gVisor get none.
	Links []Link

	// Program, if set, is a path at which the sandbox has this program, read-only. It needs an Account or a Member.
	Program string
	// Hostname, if set, replaces the sandbox's own, and resolves to its loopback address. It needs an Account.
	// Characters that a host name cannot have become hyphens, and it is cut to 64 bytes.
	Hostname string

	Member *Member `json:"-"` // nil is none; it replaces Hostname; not on gVisor

	Devices *Devices `json:"-"` // nil is none; not on gVisor

	// Docker has the image's Docker daemon ready for each command, on gVisor only.
	Docker bool

	Deadline *Deadline `json:"-"` // nil is none

	Ending Ending `json:"-"`

	// Reusable prepares the sandbox for another attempt. Its caller must then call Sandbox.Park or Discard.
	// It has no effect with anything but an image and a Volume in memory, or on gVisor.
	Reusable bool `json:"-"`
	// Parked is used, if it has the same owner, limits, image and Volume. Otherwise Start closes it.
	Parked *Parked `json:"-"`

	// TolerateLimits lets a command of Exec succeed although it has met a Shortage.
	TolerateLimits bool `json:"-"`

	// Proxy, if set, gets a listener on the sandbox's ProxyPort before the command
	// starts, and another if the start is retried. It must not block, and owns them.
	Proxy func(net.Listener) `json:"-"`
	// Gateway is like Proxy, for a gateway or the reason why this machine has none. The
	// sandbox starts either way. Both functions run in its network namespace.
	Gateway func(*Gateway, error) `json:"-"`

	beforeTask   func(pid int) error // gets the command's process while it waits; see Trace
	secretsLater bool                // of the pool: mount SecretsFolder now, and fill it when the task comes
}

// Scratch is a private writable folder, empty at the start and gone at the end.
// It is in memory and charged to the attempt, so MemoryBytes bounds it too.
type Scratch struct {
	Target        string // as of a Mount
	Bytes, Inodes int64  // both bound it

	// MaxBytes, if set, bounds it instead while the command runs. It then counts as full if it
	// exceeds Bytes or Inodes at the end.
	MaxBytes int64 `json:",omitempty"`
}

// Mount grants one host file or folder. The grant covers one file system: what
// the host has mounted below Source is part of it only with Spec.Account, and otherwise
// fails on access. Target may lie inside
// another mount, if it exists there and no symbolic link leads to it.
//
// A writable Source must belong to a user and group other than root, and its
// file system must support idmapped mounts. There is no quota on what the task
// writes there. Inside, the task is that owner; on
// the host the files it makes belong to that owner. A read-only grant shows the
// owner's private files where the file system can map owners, and otherwise
// what everybody may read. Sockets in a grant can be connected to where their
// mode allows, also in a read-only one.
type Mount struct {
	Source   string // absolute host path; symbolic links in it are refused
	Target   string // absolute path inside; system folders and their contents are refused
	Writable bool
	// HostUser, unless it is zero, is one of Config.HostUsers. The whole sandbox then runs
	// under that account, and Source's permissions apply to it, whatever its owner and file system.
	HostUser User
	// Permitted, if set, is a directory above Source. The mount then gives no more than one of that directory
	// would: the task acts as that directory's owner instead, and must be able to reach Source from there.
	Permitted string `json:",omitempty"`

	account *HostAccount // the spec's

	self bool             // Source is this program: for Prove
	off  protocol.Control // for tests: leave setuid bits in force, say
}

// Limits bounds one attempt. Zero means the default; there is no "unlimited"
// but for times and IO, which are unlimited at zero.
type Limits struct {
	MemoryBytes int64         // memory, swap, /tmp, /dev/shm and what the kernel holds for it; default 512 MiB
	CPUMillis   int64         // thousandths of one CPU; default 500
	PIDs        int64         // processes and threads; default 64
	WallTime    time.Duration // from Start; 0 is none
	CPUTime     time.Duration // of all processes together; 0 is none
	TmpBytes    int64         // size of /dev/shm, and of /tmp unless a Volume on disk holds it; default half of MemoryBytes

	// MaxCPUMillis, if it is larger than CPUMillis, lets the attempt use idle CPUs up to this in all.
	MaxCPUMillis int64

	// These two fail Start if they exceed what the machine allows.
	OpenFiles int64 // of each process; default 4,096, which a process can raise to 65,536
	Watches   int64 // of inotify; default a sixteenth of the host's, from 8,192 to 65,536

	// What is moved to and from each disk; zero is no limit. What the kernel
	// cannot enforce of it is in Result.NotEnforced.
	IOWeight              int64 // 1 to 1000
	IOReadBPS, IOWriteBPS int64 // bytes per second
}

func (l Limits) io() cgroup.IOLimits {
	return cgroup.IOLimits{Weight: l.IOWeight, ReadBPS: l.IOReadBPS, WriteBPS: l.IOWriteBPS}
}

// CPUQuotaMillis returns the most CPU that the attempt can use.
func (l Limits) CPUQuotaMillis() int64 { return max(l.CPUMillis, l.MaxCPUMillis) }

func (l Limits) anyIO() bool { return l.io() != cgroup.IOLimits{} }

// Streams takes the output. A nil writer discards. A writer that blocks slows
// the task down to its pace and never holds up Kill or, for long, Wait.
type Streams struct {
	Stdout, Stderr io.Writer
	// Files, if there is a scratch folder, gets what is in it as a tar when nothing
	// of the attempt runs any more, and is closed when that is whole. Wait waits
	// for it; a Write that fails ends it, and the result's message says so.
	Files io.WriteCloser
}

// ErrInvalidSpec is a Spec that no sandbox would run.
type ErrInvalidSpec struct {
	Field  string // for example "Mounts[2].Target"
	Reason string
}

func (e *ErrInvalidSpec) Error() string {
	return fmt.Sprintf("invalid sandbox spec: %s: %s", e.Field, e.Reason)
}

// ErrCannotIsolate is a machine that cannot give the isolation promised: nothing
// was run.
type ErrCannotIsolate struct {
	Ability string // the name in Abilities, for example "cgroup_memory"
	Reason  string
	Remedy  string
}

func (e *ErrCannotIsolate) Error() string {
	return fmt.Sprintf("cannot isolate (%s): %s; %s", e.Ability, e.Reason, e.Remedy)
}

// proof says whether this is one of Prove's own.
func (s Spec) proof() bool {
	return slices.ContainsFunc(s.Mounts, func(m Mount) bool { return m.self })
}

func invalid(field, format string, args ...any) error {
	return &ErrInvalidSpec{Field: field, Reason: fmt.Sprintf(format, args...)}
}

// encodeTask returns the message for an init. With joined, stderr goes where stdout goes.
func encodeTask(s Spec, joined bool) ([]byte, error) {
	b := protocol.Task{Command: s.Command, Env: s.Env, WorkDir: s.WorkDir, Joined: joined, Idle: s.Idle}.Encode()
	if len(b) > protocol.MsgSize {
		return nil, invalid("Command", "takes %d bytes with PATH's directories, at most %d", len(b), protocol.MsgSize)
	}
	return b, nil
}

// Network is what a command can reach. Each sandbox has a network namespace of
// its own while it lives, whatever the class. The only ways out are Spec.Proxy,
// a Gateway and a member's Interface.
type Network string

// The classes.
const (
	// NetworkLoopback has an interface lo that is up: servers and clients of one
	// command find each other.
	NetworkLoopback Network = "loopback"
	// NetworkNone has lo down, so that no packet goes anywhere, and Landlock as a
	// second layer where the kernel has it: no TCP port can be bound or dialled.
	// That layer knows neither UDP nor multipath TCP.
	NetworkNone Network = "none"
)

// SecretsDir returns where the sandbox has its secrets.
func (s *Spec) SecretsDir() string { return secretsDir(s.Build) }

func secretsDir(build bool) string {
	if build {
		return buildSecretsDir
	}
	return SecretsFolder
}

// hasOwnCAs reports whether the secrets must be there before coverTrustStores.
func (s Spec) hasOwnCAs() bool {
	return slices.ContainsFunc(s.Secrets, func(secret Secret) bool { return secret.Name == JavaTrustStoreSecret })
}

func (l Limits) shown() sysfiles.Limits {
	return sysfiles.Limits{MemoryBytes: l.MemoryBytes, CPUMillis: l.CPUQuotaMillis(), PIDs: l.PIDs}
}

// ValidEtc checks the paths of Config.Etc.
func ValidEtc(paths []string) error { return etcfiles.Valid(paths) }

var errEnded = errors.New("the task has ended")

// startTimeout bounds the setup of one sandbox, which takes a few ms. A
// machine that pages may take long; a hung one must not hold callers for ever.
const startTimeout = 30 * time.Second
