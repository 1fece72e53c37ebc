package sandbox

import (
	"context"
	"net"
	"time"
)

// Instance is a sandbox of any runtime. *Sandbox describes the methods. An instance also
// runs commands and file operations, either as a Host or through an Agent.
type Instance interface {
	Wait() Result
	Done() <-chan struct{}
	Kill(EndReason)
	Stop(EndReason, time.Duration)
	Load() Load

	Dial(ctx context.Context, port uint16) (*net.TCPConn, error)
	DialAsPeer(ctx context.Context, port uint16) (*net.TCPConn, error)
	OpenGateway() (*Gateway, error)

	ReadFile(ctx context.Context, name string, maxBytes int64) ([]byte, error)
	Freeze(v *Volume, timeout time.Duration) (thaw func() error, err error)
}

// Host is an instance whose processes and files the node can reach by itself.
type Host interface {
	Exec(context.Context, Command) (*Process, error)
	Files(within string, use func(*Files) error) error
	BeginChange() (end func())
}

// Agent is an instance with an agent inside: see package guest. What comes from it is
// as untrusted as the sandbox.
type Agent interface {
	OpenSession(context.Context) (net.Conn, error)
}

// Checkpointer is an instance that can save its memory.
type Checkpointer interface {
	// Checkpoint pauses the instance and writes its memory into an empty directory. It stays
	// paused until resume is called, or it is killed. After an error it runs on.
	Checkpoint(ctx context.Context, dir string) (resume func(), err error)
}

// Load is what a running sandbox uses.
type Load struct {
	CPU           time.Duration // so far
	Quiet         bool          // its processes are known to be idle, and CPU grows only by its runtime's own work
	Processes     int           // including its own
	ResidentBytes int64         // without the page cache
	KernelBytes   int64         // besides those: buffers of sockets and pipes, page tables and the like
	MemoryKills   int64         // of its processes so far
}

// MemoryBytes is all the memory that the machine cannot take back while the sandbox runs.
func (l Load) MemoryBytes() int64 { return l.ResidentBytes + l.KernelBytes }

// Throttler is an instance that can be slowed down while its node frees memory or disk space.
type Throttler interface {
	// Throttle takes nearly all CPU time from the instance, or gives it back. It does not
	// slow down a checkpoint.
	Throttle(on bool) error
}
