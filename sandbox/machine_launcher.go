package sandbox

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/etcfiles"
	"holdfast/sandbox/internal/foreignmounts"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
)

// launcherTimeout bounds the wait for one answer of the launcher. An answer
// takes well under a millisecond; a machine that pages may take long.
const launcherTimeout = 30 * time.Second

var errLauncherDied = errors.New("the sandbox launcher died")

// control socket of one living launcher, on the node's side.
type launcherClient struct {
	mu   sync.Mutex // one conversation at a time
	conn *os.File
	buf  []byte
	oob  []byte
	proc *os.Process
	dead chan struct{} // closed when the process is gone
	etc  *etcfiles.Mirror
	sys  *sysViews

	broken atomic.Bool // the conversation failed: answers would not match requests
}

// startLauncher starts one and waits until its base stands. weaker are the isolation layers
// that it is to do without; anything else that is missing makes it fail.
func startLauncher(cl protocol.Class, etc []string, users, groups idMap, weaker []string) (*launcherClient, error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("make the launcher's socket: %w", err)
	}
	for _, fd := range pair {
		for _, opt := range []int{unix.SO_SNDBUFFORCE, unix.SO_RCVBUFFORCE} {
			// Refused without CAP_NET_ADMIN; then only very long requests fail.
			_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, opt, 2*protocol.MaxControlMessage)
		}
	}
	theirs := os.NewFile(uintptr(pair[1]), "launcher")
	defer theirs.Close()
	if err := unix.SetNonblock(pair[0], true); err != nil {
		unix.Close(pair[0])
		return nil, err
	}
	c := &launcherClient{
		conn: os.NewFile(uintptr(pair[0]), "launcher"),
		buf:  make([]byte, protocol.MaxControlMessage),
		oob:  make([]byte, unix.CmsgSpace(4)),
		dead: make(chan struct{}),
	}
	started := make(chan error)
	linux.OnThread(func() { c.run(cl, theirs, users, groups, weaker, started) })
	if err := <-started; err != nil {
		c.conn.Close()
		return nil, err
	}
	var hello protocol.Answer
	base := -1
	err = c.conn.SetDeadline(time.Now().Add(launcherTimeout))
	if err == nil {
		base, err = c.receive(&hello)
	}
	if err == nil && base < 0 {
		err = errNoDescriptor
	}
	if err != nil {
		c.Close()
		return nil, err
	}
	root := os.NewFile(uintptr(base), "base")
	owner := linux.UserIDs{UID: uint32(users.base), GID: uint32(groups.base)}
	c.etc = etcfiles.NewMirror(cl.Root, etc, root, owner)
	if c.sys, err = openSysViews(root, owner); err != nil {
		c.Close()
		return nil, err
	}
	return c, nil
}

// run keeps the launcher's process on a thread of its own: the launcher asks to
// die with the thread that started it, and idle threads of Go may end.
func (c *launcherClient) run(cl protocol.Class, theirs *os.File, users, groups idMap, weaker []string, started chan<- error) {
	defer close(c.dead)
	self, err := openLauncherProgram(cl)
	if err != nil {
		started <- err
		return
	}
	if err := foreignmounts.Leave(cl); err != nil {
		self.Close()
		started <- err
		return
	}
	socket, err := above(theirs, self)
	if err != nil {
		self.Close()
		started <- err
		return
	}
	cmd := &exec.Cmd{
		Path:       fmt.Sprintf("/proc/self/fd/%d", self.Fd()),
		Args:       []string{protocol.LauncherName},
		Env:        append(cl.Environment(), "GOMAXPROCS=1", "GOTRACEBACK=single", withoutRseq, protocol.WeakerEnv+"="+strings.Join(weaker, ",")),
		Dir:        "/",
		Stderr:     os.Stderr,
		ExtraFiles: []*os.File{socket},
		SysProcAttr: &syscall.SysProcAttr{
			Cloneflags: unix.CLONE_NEWUSER | unix.CLONE_NEWPID | unix.CLONE_NEWNS |
				unix.CLONE_NEWUTS | unix.CLONE_NEWIPC | unix.CLONE_NEWNET,
			// The host's root is not in the range: nothing below can be it.
			UidMappings:                users.mappings(),
			GidMappings:                groups.mappings(),
			GidMappingsEnableSetgroups: true,
			Credential:                 &syscall.Credential{Uid: 0, Gid: 0},
			Setsid:                     true, // a Ctrl-C for the node is not for its tasks
			Pdeathsig:                  syscall.SIGKILL,
		},
	}
	err = cmd.Start()
	self.Close()
	socket.Close()
	if err != nil {
		started <- fmt.Errorf("start the sandbox launcher: %w", err)
		return
	}
	c.proc = cmd.Process
	started <- nil
	_ = cmd.Wait()
}

// openLauncherProgram never returns descriptor 3, which the socket replaces before the exec.
func openLauncherProgram(cl protocol.Class) (*os.File, error) {
	self, err := openSelf(cl.Off&protocol.CtlSelf == 0)
	if err != nil {
		return nil, err
	}
	defer self.Close()
	return above(self, self)
}

// above is f again, under a higher number than that of low. Go's fork moves its
// own descriptors to the numbers behind the highest that it passes on, where in a
// busy node low may be: the launcher's program, which then is none.
func above(f, low *os.File) (*os.File, error) {
	fd, err := unix.FcntlInt(f.Fd(), unix.F_DUPFD_CLOEXEC, int(low.Fd())+1)
	if err != nil {
		return nil, fmt.Errorf("pass a descriptor to the launcher: %w", err)
	}
	return os.NewFile(uintptr(fd), f.Name()), nil
}

// withoutRseq keeps a C library, with which the race detector is linked for
// example, from having the kernel write into its threads' memory: inits inherit
// the request, but not the memory.
const withoutRseq = "GLIBC_TUNABLES=glibc.pthread.rseq=0"

// call sends a request with its descriptors. It returns the descriptor that
// comes back, or -1, and the answer.
func (c *launcherClient) call(req protocol.Request, fds []int) (int, protocol.Answer, error) {
	var a protocol.Answer
	b, err := protocol.EncodeJSON(req)
	if err != nil {
		return -1, a, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.broken.Load() {
		return -1, a, errLauncherDied
	}
	if err := c.conn.SetDeadline(time.Now().Add(launcherTimeout)); err != nil {
		return -1, a, errLauncherDied
	}
	if err := linux.SendFDs(c.conn, b, fds); err != nil {
		c.broken.Store(true)
		return -1, a, fmt.Errorf("%w: %w", errLauncherDied, err)
	}
	fd, err := c.receive(&a)
	if err == nil && fd < 0 && req.Explain == nil && (req.Sandbox != nil || req.Owner != nil) {
		err = errNoDescriptor
	}
	return fd, a, err
}

// errNoDescriptor is how the kernel tells who receives one and has no number left.
var errNoDescriptor = errors.New("the sandbox launcher's response lacks its descriptor: the node has too many files open (raise LimitNOFILE)")

func (c *launcherClient) receive(a *protocol.Answer) (int, error) {
	n, fds, err := linux.RecvFDs(c.conn, c.buf, c.oob)
	if err != nil || n == 0 {
		linux.CloseAll(fds)
		c.broken.Store(true)
		return -1, errors.Join(errLauncherDied, err)
	}
	if err := json.Unmarshal(c.buf[:n], a); err != nil {
		linux.CloseAll(fds)
		return -1, fmt.Errorf("read the launcher's response: %w", err)
	}
	if a.Err != "" {
		linux.CloseAll(fds)
		return -1, fmt.Errorf("sandbox launcher: %s", a.Err)
	}
	if len(fds) == 0 {
		return -1, nil
	}
	return fds[0], nil
}

// alive says whether requests can still be answered.
func (c *launcherClient) alive() bool {
	select {
	case <-c.dead:
		return false
	default:
		return !c.broken.Load()
	}
}

// Close ends the launcher, and with it every sandbox.
func (c *launcherClient) Close() {
	c.conn.Close()
	if c.etc != nil {
		c.etc.Close()
	}
	if c.sys != nil {
		c.sys.root.Close()
	}
	_ = c.proc.Kill() // also when it hangs
	<-c.dead
}
