package sandbox

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/cgroup"
	"holdfast/sandbox/internal/broker"
	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
)

// initProcess is an init with its policy in force that waits for a task, and all that
// belongs to it. It serves one attempt, or several in turn: see Parked.
type initProcess struct {
	rt    *Runtime
	l     *launcherClient
	uid   int // its slot of the range; 0 is none
	who   identity
	group *cgroup.Group
	view  *sysView
	tmp   int64    // size of /tmp, bytes
	conn  *os.File // to the init
	pidfd *os.File // of the init
	fence *fence   // nil without a deadline

	command *os.File    // pidfd of the command's process
	stdin   *os.File    // the command has it too
	outputs [2]*os.File // our ends of stdout and stderr
	inputs  [2]*os.File // the command's ends

	series *series  // nil if it serves only one attempt
	next   *os.File // like command, for the attempt after the one that has ended

	connected atomic.Bool // the node has sockets or routes in its network namespace, which is not used again

	broker broker.Broker
	ipc    *ipcMember // nil without Spec.SharedIPC

	network Network
	owner   string // of the attempt, or of one before it in the same network namespace or cgroup; "" is nobody

	scratch *os.File // the folder's mount, to see at the end whether it is full
	secrets *os.File // the mount at SecretsFolder if it was attached empty; see pool.spare
	meets   bool     // it has a folder of the host's, with sockets to others perhaps

	mountPoints string // a temporary directory, see overlay

	mountWarning string // see Sandbox.MountWarning
	mountHint    string // for a command that fails
}

// hasNothingToAttach says whether a warm init has all the mounts that the spec needs.
func (s Spec) hasNothingToAttach() bool {
	return len(s.Mounts) == 0 && s.Scratch == nil && len(s.Secrets) == 0 && len(s.Attachments) == 0 && s.RootFS == ""
}

// newInit makes one; on error nothing is left.
func (r *Runtime) newInit(ctx context.Context, name string, spec Spec) (*initProcess, error) {
	c := &initProcess{rt: r, tmp: spec.Limits.TmpBytes}
	err := c.open(ctx, name, spec)
	if err != nil {
		c.dispose()
		return nil, err
	}
	return c, nil
}

func (c *initProcess) open(ctx context.Context, name string, spec Spec) error {
	lim := spec.Limits
	err := lim.withinMachine()
	if err != nil {
		return err
	}
	if c.uid, err = c.rt.takeUser(); err != nil {
		return err
	}
	if c.who, err = c.rt.identityOf(c.uid, spec); err != nil {
		return err
	}
	if c.l, err = c.rt.launch(); err != nil {
		return err
	}
	req := &protocol.SandboxRequest{As: c.who.inside, TmpBytes: lim.TmpBytes, Off: c.rt.off, User: (*linux.UserIDs)(spec.User), Writable: spec.Writable}
	req.OpenFiles, req.Watches = lim.OpenFiles, lim.Watches
	req.Links = spec.usableLinks(false)
	req.Listener = broker.ListenerFlags()
	req.Setuid = spec.Writable && !slices.ContainsFunc(spec.Mounts, func(m Mount) bool { return m.Writable })
	req.SetgidDirs = spec.Account != nil || hostUserOf(spec.Mounts) != (User{})
	if spec.Containers {
		req.Namespaces = nestedNamespaces(lim.MemoryBytes)
		spec.Devices = spec.Devices.withFUSE()
	}
	granted, targets, err := c.openMounts(spec)
	defer linux.CloseFiles(granted)
	if err != nil {
		return err
	}
	req.Mounts = targets
	req.NoNetwork = spec.Network == NetworkNone
	if c.view, err = c.l.sys.take(lim); err != nil {
		return err
	}
	req.View = c.view.dir
	if spec.Member != nil {
		req.Member = spec.Member.hostname()
		if err := c.l.sys.showMember(c.view, spec.Member); err != nil {
			return err
		}
	}
	if spec.Devices == nil {
		err = c.takeGroup(name, lim, spec.Owner)
	} else {
		err = c.takeConfinedGroup(name, lim, spec.Devices)
	}
	if err != nil {
		return err
	}
	if err := c.limit(lim); err != nil {
		return err
	}
	procs, err := c.group.Procs()
	if err != nil {
		return err
	}
	req.Cgroups = len(procs)
	shown, points, err := openCgroupView(c.group)
	defer linux.CloseFiles(shown)
	if err != nil {
		return err
	}
	req.CgroupView = points
	trees, err := c.openDeviceTrees(spec.Devices)
	defer linux.CloseFiles(trees)
	if err != nil {
		return err
	}
	req.DeviceTrees = len(trees)
	req.WritableProc = spec.Devices != nil && spec.Devices.WritableProc
	if spec.Devices != nil && spec.Devices.GPU {
		req.GPU = true
		req.LockedBytes = min(uint64(lim.MemoryBytes), linux.HardLimit(unix.RLIMIT_MEMLOCK))
	}
	streams, err := c.openStreams()
	if err != nil {
		return err
	}
	if spec.StdinFile != nil {
		streams[0] = spec.StdinFile
	}
	files := protocol.InitFiles[*os.File]{Streams: streams, Cgroups: procs, CgroupView: shown, DeviceTrees: trees, Mounts: granted}
	if spec.Account != nil {
		ns, err := c.openAccount(req, spec)
		if err != nil {
			return err
		}
		defer ns.Close()
		files.Account = []*os.File{ns}
	}
	if spec.SharedIPC != "" {
		if err := c.joinIPC(spec); err != nil {
			return err
		}
		req.SharesIPC = true
		files.IPC = []*os.File{c.ipc.share.namespace}
	}
	c.network = spec.Network
	if spec.Network != NetworkNone {
		if ns := c.rt.networks.take(spec.Owner); ns != nil {
			defer ns.Close()
			req.Joins = true
			c.owner = spec.Owner
			files.Network = []*os.File{ns}
		}
	}
	conn, pidfd, err := c.ask(ctx, protocol.Request{Sandbox: req}, files.Pack(req))
	c.conn = conn
	if pidfd >= 0 {
		c.pidfd = os.NewFile(uintptr(pidfd), "init")
	}
	if err == nil && req.GPU && c.rt.CanPinOOMScore() {
		err = c.raiseLockedMemory(uint64(lim.MemoryBytes))
	}
	if err == nil && req.WritableProc && c.rt.CanPinOOMScore() {
		err = c.pinOOMScore()
	}
	if err == nil {
		c.broker.Start(broker.Task{Become: c.who.assume, OpenNetwork: c.findNetwork, LoopbackUp: c.network != NetworkNone, HasDevice: spec.Member != nil})
		return nil
	}
	switch use := c.group.Usage(); {
	case use.HostOOM:
		return fmt.Errorf("the machine ran out of memory: %w", err)
	case use.OOMKills > 0:
		return invalid("Limits.MemoryBytes", "%d bytes do not suffice to set the sandbox up", lim.MemoryBytes)
	}
	return err
}

// takeGroup reuses only a group of the same owner, because the task can read its counters.
func (c *initProcess) takeGroup(name string, lim Limits, owner string) (err error) {
	if owner != "" && !lim.anyIO() {
		c.group = c.rt.cgroups.Reuse(owner)
	}
	if c.group != nil {
		c.owner = owner
		return nil
	}
	c.group, err = c.rt.cgroups.New(name, lim.anyIO())
	return err
}

// ask sends a request for a process that runs a script, and waits until it says
// that all steps are done. It returns the socket to the process, which may come
// along with an error, and the descriptor that the launcher answered with, or -1.
func (c *initProcess) ask(ctx context.Context, req protocol.Request, files []*os.File) (*os.File, int, error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, -1, fmt.Errorf("make the init's socket: %w", err)
	}
	defer func() {
		if pair[1] >= 0 {
			unix.Close(pair[1])
		}
	}()
	// A task message may be larger than the default allows.
	_ = unix.SetsockoptInt(pair[0], unix.SOL_SOCKET, unix.SO_SNDBUFFORCE, 2*protocol.MsgSize)
	if err := unix.SetNonblock(pair[0], true); err != nil {
		unix.Close(pair[0])
		return nil, -1, err
	}
	conn := os.NewFile(uintptr(pair[0]), "init")
	fds := []int{pair[1]}
	for _, f := range files {
		fds = append(fds, int(f.Fd()))
	}
	fd, _, err := c.l.call(req, fds)
	if err != nil {
		return conn, fd, err
	}
	if fd >= 0 {
		if err := unix.SetNonblock(fd, true); err != nil {
			return conn, fd, fmt.Errorf("prepare the init's pidfd: %w", err)
		}
	}
	unix.Close(pair[1]) // or the other end's death would not be seen
	pair[1] = -1
	return conn, fd, c.awaitReady(ctx, conn, req)
}

// awaitReady waits until every step of the script is done.
func (c *initProcess) awaitReady(ctx context.Context, conn *os.File, req protocol.Request) error {
	if err := conn.SetReadDeadline(time.Now().Add(startTimeout)); err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.SetReadDeadline(time.Unix(1, 0)) })
	err := c.readReady(conn, req)
	if !stop() {
		return ctx.Err()
	}
	if err != nil {
		return err
	}
	return conn.SetReadDeadline(time.Time{})
}

func (c *initProcess) readReady(conn *os.File, req protocol.Request) error {
	rep, fd, err := protocol.Receive(conn)
	if err == nil && rep.Kind == protocol.ReportListener && fd >= 0 {
		c.broker.Listen(fd)
		rep, fd, err = protocol.Receive(conn)
	}
	if err == nil && rep.Kind == protocol.ReportCommand && fd >= 0 && req.Sandbox != nil {
		c.command = os.NewFile(uintptr(fd), "command")
		return nil
	}
	if fd >= 0 {
		unix.Close(fd)
	}
	switch {
	case err != nil:
		return fmt.Errorf("set the sandbox up: %w", err)
	case rep.Kind == protocol.ReportSetup:
		return c.explain(req, int(rep.Step), unix.Errno(rep.Errno))
	case rep.Kind == protocol.ReportExecFailed:
		return fmt.Errorf("set the sandbox up: %s", protocol.StartFailure(rep))
	case rep.Kind != protocol.ReportReady || req.Sandbox != nil:
		return fmt.Errorf("set the sandbox up: unexpected report %d", rep.Kind)
	}
	return nil
}

// explain makes the error for a step that failed.
func (c *initProcess) explain(req protocol.Request, number int, e unix.Errno) error {
	step := fmt.Sprintf("step %d", number)
	req.Explain = &number
	if _, a, err := c.l.call(req, nil); err == nil && a.Step != "" {
		step = a.Step
	}
	if target, ok := strings.CutPrefix(step, protocol.MountPointStep); ok {
		return badMountPoint(target, e)
	}
	return &ErrCannotIsolate{
		Ability: "setup",
		Reason:  fmt.Sprintf("%s: %v", step, e),
		Remedy:  c.rt.host.remedySetup(),
	}
}

func (c *initProcess) limit(lim Limits) error {
	c.broker.Limit(lim.MemoryBytes)
	if err := c.l.sys.show(c.view, lim); err != nil {
		return err
	}
	if c.rt.off&protocol.CtlCgroups != 0 {
		return nil
	}
	return c.group.Limit(cgroup.Limits{MemoryBytes: lim.MemoryBytes, CPUMillis: lim.CPUMillis, MaxCPUMillis: lim.MaxCPUMillis, PIDs: lim.PIDs + 1, IO: lim.io()}) // the init is one
}

// fit gives a warm init what its spec asks for beyond the shape that it was
// made in: limits, the size of /tmp and grants.
func (c *initProcess) fit(ctx context.Context, spec Spec) error {
	lim := spec.Limits
	if err := c.limit(lim); err != nil {
		return err
	}
	if c.secrets != nil {
		if err := fillSecrets(c.secrets, spec.Secrets, c.who.host); err != nil {
			return err
		}
		spec.Secrets = nil
	}
	req := &protocol.AttachRequest{As: c.who.inside, Off: c.rt.off}
	if lim.TmpBytes != c.tmp {
		req.TmpBytes = lim.TmpBytes
	} else if spec.hasNothingToAttach() {
		return nil
	}
	files, targets, err := c.openMounts(spec)
	defer linux.CloseFiles(files)
	if err != nil {
		return err
	}
	req.Mounts = targets
	conn, _, err := c.ask(ctx, protocol.Request{Attach: req}, append([]*os.File{c.pidfd}, files...))
	if conn != nil {
		conn.Close()
	}
	return err
}

// releaseCPU lets processes die that used more than their quota.
func (c *initProcess) releaseCPU() {
	if c.rt.off&protocol.CtlDebt == 0 {
		c.group.ReleaseCPU()
	}
}

// alive says whether the init is there.
func (c *initProcess) alive() bool { return linux.NoneReadable(c.pidfd) }

// waits says whether both the init and the command's process wait for a task. When
// that process was killed, the init has reported the end of a command.
func (c *initProcess) waits() bool { return linux.NoneReadable(c.pidfd, c.conn) }

// dispose kills what lives and removes everything.
func (c *initProcess) dispose() {
	c.series.close()
	if c.pidfd != nil {
		if ns := c.leftNetwork(); ns != nil {
			defer c.rt.networks.keep(c.owner, ns)
		}
		_ = linux.SignalFD(c.pidfd, unix.SIGKILL, 0)
		c.fence.remove()
		if err := linux.WaitGone(c.pidfd); err != nil {
			c.rt.log.Error("lost sight of a sandbox", "error", err)
		}
		c.broker.Stop()
		c.pidfd.Close()
	}
	c.ipc.leave()
	c.closeStreams()
	linux.CloseFiles([]*os.File{c.conn, c.command, c.next, c.scratch, c.secrets})
	if c.group != nil {
		c.group.Reader = c.owner
		leave := c.rt.cgroups.Release
		// An init that nobody sees may be about to enter; and a socket that the task
		// passed to others is charged to this group for as long as they have it.
		if c.pidfd == nil || c.meets || c.owner == "" {
			leave = (*cgroup.Group).Remove
		}
		if err := leave(c.group); err != nil {
			c.rt.log.Error("cgroup of an ended sandbox stays", "error", err)
		}
	}
	if c.view != nil {
		c.l.sys.release(c.view, !c.meets) // whoever was passed a descriptor would see the next task's limits
	}
	_ = os.RemoveAll(c.mountPoints) // only empty files
	c.rt.giveUser(c.uid)
}

// identityOf returns the identity for a slot of the range, or that of a host user if the grants have one.
func (r *Runtime) identityOf(slot int, spec Spec) (identity, error) {
	who := identity{host: hostUserOf(spec.Mounts)}
	if spec.Account != nil {
		who = identity{host: spec.Account.user(), groups: spec.Account.supplementary()}
	} else if who.host == (User{}) {
		id := uint32(r.uidBase + slot)
		return identity{host: User{id, id}, inside: protocol.TaskUser{UID: slot, GID: slot}}, nil
	}
	var knownUser, knownGroup bool
	who.inside.UID, knownUser = r.users.inside(who.host.UID)
	who.inside.GID, knownGroup = r.groups.inside(who.host.GID)
	if !knownUser || !knownGroup {
		return identity{}, invalid("Mounts", "host user %d:%d is not in Config.HostUsers, or the ranges of accounts", who.host.UID, who.host.GID)
	}
	for _, group := range who.groups {
		if _, known := r.groups.inside(group); !known {
			return identity{}, invalid("Account", "group %d is not in Config.AccountGIDs", group)
		}
	}
	return who, nil
}

// openAccount completes a request for a sandbox with an account, and returns its user namespace.
func (c *initProcess) openAccount(req *protocol.SandboxRequest, spec Spec) (*os.File, error) {
	req.Account = &protocol.AccountSetup{}
	if spec.Member == nil {
		req.Account.Hostname = layout.Hostname(spec.Hostname)
	}
	inside := *cmp.Or(spec.User, &User{layout.TaskID, layout.TaskID})
	if spec.RootFS == "" && spec.User == nil { // an image has its own accounts
		inside = c.who.host
		req.Account.Passwd, req.Account.Group = spec.Account.etcFiles(c.rt.users, c.rt.groups)
	}
	namespace := &protocol.AccountRequest{As: req.As}
	namespace.UIDMap = c.rt.users.accountMap(c.who.host.UID, inside.UID)
	namespace.GIDMap = c.rt.groups.accountMap(c.who.host.GID, inside.GID)
	for _, group := range c.who.groups {
		gid, _ := c.rt.groups.inside(group) // identityOf has checked it
		req.Account.Groups = append(req.Account.Groups, uint32(gid))
	}
	fd, _, err := c.l.call(protocol.Request{Account: namespace}, nil)
	if err != nil {
		return nil, err
	}
	return os.NewFile(uintptr(fd), "user namespace"), nil
}
