package sandbox

import (
	"fmt"
	"io"
	"net"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/cgroup"
	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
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
	// SeparateTmp makes /tmp a mount on gVisor, which earlier releases expect of a memory image.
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

	Volume *Volume // nil is none
	// VolumeLayers are host directories that show through Volume, copy-on-write, the
	// topmost first. They are like Overlay.Layers in all other respects.
	VolumeLayers []string

	StdinFile *os.File // replaces Stdin; the command gets the descriptor, so it must be a pipe or on a Volume

	Attachments []Attachment

	// Program, if set, is a path at which the sandbox has this program, read-only. It needs an Account.
	Program string

	Devices *Devices `json:"-"` // nil is none; not on gVisor

	// Docker has the image's Docker daemon ready for each command, on gVisor only.
	Docker bool

	Deadline *Deadline `json:"-"` // nil is none

	Ending Ending `json:"-"`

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
}

// Mount grants one host file or folder. The grant covers one file system: what
// the host has mounted below Source is part of it only with Spec.Account. Target may lie inside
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
	TmpBytes    int64         // size of /tmp, unless a Volume on disk holds it; default half of MemoryBytes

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

// Validate reports the first thing wrong with the spec, as *ErrInvalidSpec.
// It touches no file: sources are opened by Start.
func (s Spec) Validate() error {
	_, err := s.normalize()
	return err
}

// normalize returns the spec with its defaults filled in, or *ErrInvalidSpec.
func (s Spec) normalize() (Spec, error) {
	if err := validID(s.ID); err != nil {
		return s, err
	}
	if err := s.validStrings(); err != nil {
		return s, err
	}
	if s.WorkDir == "" {
		s.WorkDir = "/tmp"
	}
	if err := cleanAbsolute("WorkDir", s.WorkDir); err != nil {
		return s, err
	}
	if len(s.Stdin) > maxStdin {
		return s, invalid("Stdin", "%d bytes, at most %d", len(s.Stdin), maxStdin)
	}
	if err := validMounts(s.Mounts); err != nil {
		return s, err
	}
	if err := s.validScratch(); err != nil {
		return s, err
	}
	if err := s.validProgram(); err != nil {
		return s, err
	}
	if err := s.validVolume(); err != nil {
		return s, err
	}
	if err := s.validOverlay(); err != nil {
		return s, err
	}
	if err := s.validAttachments(); err != nil {
		return s, err
	}
	if err := s.validSecrets(); err != nil {
		return s, err
	}
	if err := s.Devices.Validate(); err != nil {
		return s, err
	}
	if err := s.validContainers(); err != nil {
		return s, err
	}
	if s.Network == "" {
		s.Network = NetworkLoopback
	}
	if s.Network != NetworkLoopback && s.Network != NetworkNone {
		return s, invalid("Network", "%q, want %s or %s", s.Network, NetworkLoopback, NetworkNone)
	}
	var err error
	if s.Limits, err = s.Limits.normalize(); err != nil {
		return s, err
	}
	return s.withAccount()
}

// encodeTask returns the message for an init. With joined, stderr goes where stdout goes.
func encodeTask(s Spec, joined bool) ([]byte, error) {
	b := protocol.Task{Command: s.Command, Env: s.Env, WorkDir: s.WorkDir, Joined: joined, Idle: s.Idle}.Encode()
	if len(b) > protocol.MsgSize {
		return nil, invalid("Command", "takes %d bytes with PATH's directories, at most %d", len(b), protocol.MsgSize)
	}
	return b, nil
}

func validID(id string) error {
	if id == "" || len(id) > 64 {
		return invalid("ID", "%d characters, want 1 to 64 of a-z, 0-9 and -", len(id))
	}
	for _, r := range id {
		if (r < 'a' || r > 'z') && (r < '0' || r > '9') && r != '-' {
			return invalid("ID", "has %q, want only a-z, 0-9 and -", r)
		}
	}
	return nil
}

func (s Spec) validStrings() error {
	if len(s.Command) == 0 || s.Command[0] == "" {
		return invalid("Command", "is empty")
	}
	if len(s.Command) > protocol.MaxCommand {
		return invalid("Command", "%d strings, at most %d", len(s.Command), protocol.MaxCommand)
	}
	if len(s.Env) > protocol.MaxEnv {
		return invalid("Env", "%d strings, at most %d", len(s.Env), protocol.MaxEnv)
	}
	total := len(s.WorkDir)
	for i, a := range s.Command {
		if strings.IndexByte(a, 0) >= 0 {
			return invalid(fmt.Sprintf("Command[%d]", i), "has a NUL byte")
		}
		total += len(a) + 1
	}
	if len(s.Command[0]) >= protocol.MaxPath {
		return invalid("Command[0]", "%d bytes, at most %d", len(s.Command[0]), protocol.MaxPath-1)
	}
	for i, e := range s.Env {
		if strings.IndexByte(e, 0) >= 0 {
			return invalid(fmt.Sprintf("Env[%d]", i), "has a NUL byte")
		}
		if strings.IndexByte(e, '=') < 1 {
			return invalid(fmt.Sprintf("Env[%d]", i), "is not of the form KEY=VALUE")
		}
		total += len(e) + 1
	}
	if total > protocol.MaxStrings {
		return invalid("Command", "Command and Env hold %d bytes, at most %d", total, protocol.MaxStrings)
	}
	return nil
}

func (l Limits) normalize() (Limits, error) {
	def := func(v *int64, d int64) {
		if *v == 0 {
			*v = d
		}
	}
	def(&l.MemoryBytes, DefaultMemoryBytes)
	def(&l.CPUMillis, DefaultCPUMillis)
	def(&l.PIDs, DefaultPIDs)
	if l.MemoryBytes < MinMemoryBytes || l.MemoryBytes > maxLimit {
		return l, invalid("Limits.MemoryBytes", "%d, want %d to %d", l.MemoryBytes, MinMemoryBytes, int64(maxLimit))
	}
	def(&l.TmpBytes, l.MemoryBytes/2)
	if l.TmpBytes < 4096 || l.TmpBytes > maxLimit {
		return l, invalid("Limits.TmpBytes", "%d, want 4096 to %d", l.TmpBytes, int64(maxLimit))
	}
	if l.CPUMillis < MinCPUMillis || l.CPUMillis > maxMillis {
		return l, invalid("Limits.CPUMillis", "%d, want %d to %d", l.CPUMillis, MinCPUMillis, maxMillis)
	}
	if l.MaxCPUMillis < 0 || l.MaxCPUMillis > maxMillis {
		return l, invalid("Limits.MaxCPUMillis", "%d, want 0 to %d", l.MaxCPUMillis, maxMillis)
	}
	if l.PIDs < 1 || l.PIDs > maxPIDs {
		return l, invalid("Limits.PIDs", "%d, want 1 to %d", l.PIDs, maxPIDs)
	}
	if l.IOWeight < 0 || l.IOWeight > 1000 {
		return l, invalid("Limits.IOWeight", "%d, want 0 to 1000", l.IOWeight)
	}
	if l.IOReadBPS < 0 || l.IOWriteBPS < 0 {
		return l, invalid("Limits.IOReadBPS", "%d and IOWriteBPS %d must not be negative", l.IOReadBPS, l.IOWriteBPS)
	}
	if l.OpenFiles < 0 || l.Watches < 0 {
		return l, invalid("Limits.OpenFiles", "%d and Watches %d must not be negative", l.OpenFiles, l.Watches)
	}
	if l.WallTime < 0 {
		return l, invalid("Limits.WallTime", "%s is negative", l.WallTime)
	}
	if l.CPUTime < 0 {
		return l, invalid("Limits.CPUTime", "%s is negative", l.CPUTime)
	}
	return l, nil
}

// reserved are the folders that the sandbox fills itself. A grant may be none
// of them nor below one.
var reserved = []string{
	"/usr", "/bin", "/sbin", "/lib", "/lib32", "/lib64", "/libx32", "/etc", "/dev", "/proc", "/sys",
}

func validMounts(mounts []Mount) error {
	if len(mounts) > maxMounts {
		return invalid("Mounts", "%d grants, at most %d", len(mounts), maxMounts)
	}
	for i, m := range mounts {
		field := fmt.Sprintf("Mounts[%d]", i)
		if err := cleanAbsolute(field+".Source", m.Source); err != nil {
			return err
		}
		if m.Source == "/" {
			return invalid(field+".Source", "the whole host cannot be granted")
		}
		if err := validTarget(field+".Target", m.Target, nil); err != nil {
			return err
		}
		if j := slices.IndexFunc(mounts[:i], func(o Mount) bool { return o.Target == m.Target }); j >= 0 {
			return invalid(field+".Target", "%s is the target of Mounts[%d] too", m.Target, j)
		}
	}
	return validHostUsers(mounts)
}

// validTarget checks where something is to be attached, beside some grants.
func validTarget(field, target string, others []Mount) error {
	if err := cleanAbsolute(field, target); err != nil {
		return err
	}
	if target == "/" || target == "/tmp" {
		return invalid(field, "%s belongs to the sandbox", target)
	}
	if len(target) > maxTarget || strings.Count(target, "/") > maxDepth {
		return invalid(field, "%d bytes and %d names, at most %d and %d", len(target), strings.Count(target, "/"), maxTarget, maxDepth)
	}
	for _, r := range reserved {
		if linux.Within(target, r) {
			return invalid(field, "%s would shadow %s, which belongs to the sandbox", target, r)
		}
	}
	for j, o := range others {
		// Nested targets would need a mount point inside another grant.
		if linux.Within(target, o.Target) || linux.Within(o.Target, target) {
			return invalid(field, "%s and %s of Mounts[%d] overlap", target, o.Target, j)
		}
	}
	return nil
}

func cleanAbsolute(field, p string) error {
	switch {
	case len(p) >= protocol.MaxPath:
		return invalid(field, "%d bytes, at most %d", len(p), protocol.MaxPath-1)
	case strings.ContainsFunc(p, func(r rune) bool { return r < 0x20 || r == 0x7f }):
		return invalid(field, "%q has a control character", p)
	case !path.IsAbs(p):
		return invalid(field, "%q is not an absolute path", p)
	case slices.ContainsFunc(strings.Split(p, "/"), func(part string) bool { return len(part) > maxPart }):
		return invalid(field, "a name in it is longer than %d bytes", maxPart)
	case path.Clean(p) != p:
		return invalid(field, "%q is not clean, want %q", p, path.Clean(p))
	}
	return nil
}

// withinMachine refuses limits that this machine cannot give.
func (l Limits) withinMachine() error {
	if l.OpenFiles > 0 {
		if most := linux.HardLimit(unix.RLIMIT_NOFILE); uint64(l.OpenFiles) > most {
			return invalid("Limits.OpenFiles", "%d, but this node allows %d: ask for fewer, or raise LimitNOFILE= in its systemd unit", l.OpenFiles, most)
		}
	}
	if l.Watches > 0 && l.Watches > int64(layout.Inotify().MaxWatches) {
		return invalid("Limits.Watches", "%d, but this node allows %d, a quarter of fs.inotify.max_user_watches: ask for fewer, or raise that and restart the node",
			l.Watches, layout.Inotify().MaxWatches)
	}
	return nil
}
