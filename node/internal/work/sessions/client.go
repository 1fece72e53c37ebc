package sessions

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"slices"
	"sync"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/lib/share"
)

const (
	method = "workspace.session"

	// ChunkBytes is the most output in one frame.
	ChunkBytes = 32 << 10
	// UploadChunkBytes is the most input in one frame. Each frame wakes several threads,
	// which costs more than copying ChunkBytes does.
	UploadChunkBytes = 128 << 10
	// largeChunkBytes replaces ChunkBytes in the download of an archive, of which a node serves
	// few at a time, and for raw output.
	largeChunkBytes = 256 << 10

	heartbeat      = 2 * time.Second
	silenceTimeout = 15 * time.Second
	// outageTimeout replaces it once the node has accepted a session. It matches
	// transport.Limits.Outage. The transport notices a dead node sooner.
	outageTimeout = 90 * time.Second
)

// ErrNotReady means that the attempt cannot be reached now, and that nothing was done.
var ErrNotReady = errors.New("it is still starting, or its node does not respond")

// ErrUnderWay is an ErrNotReady from a node that responds: it is starting the sandbox, or ending it.
var ErrUnderWay error = underWayError{}

type underWayError struct{}

func (underWayError) Error() string { return "its node is still starting or saving it" }
func (underWayError) Unwrap() error { return ErrNotReady }

// ErrLost means that a session broke, with an unknown outcome.
var ErrLost = pipeline.Errorf(client.CodeUnavailable, "the connection to the task's node was lost, so the outcome is unknown: check what was done before you try again")

// ErrInterrupted means that a workspace's sandbox was ended during a connection to one of its ports.
var ErrInterrupted = pipeline.Errorf(client.CodeConflict, "the workspace was stopped or moved, which ended the connection")

// Op is what a session does. The numbers are part of the wire format.
type Op uint8

// The operations. All but OpExec need a workspace.
const (
	OpExec Op = iota + 1
	OpRead
	OpWrite
	OpSave
	OpStat
	OpList
	OpMkdir
	OpMove
	OpRemove
	OpWatch
	OpStart
	OpProcesses
	OpProcess
	OpAttach
	OpSignal
	OpInput
	OpConnect
)

// The operations that end a workspace's attempt. Request.Path says why.
const (
	OpStop     Op = 20
	OpRelocate Op = 21 // resume on another node
)

// The operations of builds.
const (
	OpPack   Op = 30 // the source of a COPY
	OpUnpack Op = 31 // its destination
	OpFetch  Op = 32 // Request.Path is a URL
)

// The operations on sessions that outlast a sleep or a move. The agent in an old memory image refuses them.
const (
	OpRejoin  Op = 40 // continues the session of Request.Handle after Request.Offset frames
	OpAbandon Op = 41 // from the node to the agent: that session's caller has left
	OpRelease Op = 42 // likewise: the current sessions end with their connections
	OpRetain  Op = 43 // undoes OpRelease
	OpDisown  Op = 44 // ends the sessions of other workspaces than Request.Path
)

// Request is the server's first frame. The rest are client.ExecInput.
type Request struct {
	Op       Op                   `cbor:"1,keyasint"`
	Path     string               `cbor:"2,keyasint,omitempty"` // for OpExec, the working directory
	Command  []string             `cbor:"3,keyasint,omitempty"`
	Env      []string             `cbor:"4,keyasint,omitempty"`
	Timeout  time.Duration        `cbor:"5,keyasint,omitempty"`
	Terminal *client.TerminalSize `cbor:"6,keyasint,omitempty"`
	Archive  bool                 `cbor:"7,keyasint,omitempty"`
	Mode     fs.FileMode          `cbor:"8,keyasint,omitempty"`
	NoInput  bool                 `cbor:"9,keyasint,omitempty"` // no frames follow; set by Run

	Key       string `cbor:"10,keyasint,omitempty"` // a retry with the same one gets the first reply
	Anywhere  bool   `cbor:"11,keyasint,omitempty"` // paths may lead out of /work
	To        string `cbor:"12,keyasint,omitempty"`
	Recursive bool   `cbor:"13,keyasint,omitempty"`
	Depth     int    `cbor:"14,keyasint,omitempty"`

	Tag       string            `cbor:"15,keyasint,omitempty"`
	OpenStdin bool              `cbor:"16,keyasint,omitempty"`
	Process   string            `cbor:"17,keyasint,omitempty"`
	Signal    string            `cbor:"18,keyasint,omitempty"`
	Input     *client.ExecInput `cbor:"19,keyasint,omitempty"`
	Offset    int64             `cbor:"20,keyasint,omitempty"`
	Follow    bool              `cbor:"21,keyasint,omitempty"`
	Port      uint16            `cbor:"22,keyasint,omitempty"`

	LargeChunks bool `cbor:"95,keyasint,omitempty"`  // the server reads frames of largeChunkBytes; set by Run
	RawOutput   bool `cbor:"140,keyasint,omitempty"` // the server reads frames with RawBytes; set by Run
	Forwarded   bool `cbor:"141,keyasint,omitempty"` // for OpConnect: it is no preview, and must leave space for those

	SSH           bool   `cbor:"105,keyasint,omitempty"` // see client.ExecRequest
	TerminalModes []byte `cbor:"106,keyasint,omitempty"`
	HalfClose     bool   `cbor:"107,keyasint,omitempty"` // for OpConnect: input may go on after the port has finished sending

	// Last makes OpAttach wait for the end of the process, and send only so many bytes. An old image's agent ignores it.
	Last int64 `cbor:"600,keyasint,omitempty"`

	SpareChildren bool `cbor:"115,keyasint,omitempty"` // for OpStart: Timeout kills only the command

	BuildStep bool     `cbor:"130,keyasint,omitempty"` // see client.ExecRequest
	Parents   bool     `cbor:"131,keyasint,omitempty"` // see client.FileSelection
	Exclude   []string `cbor:"132,keyasint,omitempty"`

	BuildMounts []client.BuildMount `cbor:"127,keyasint,omitempty"`

	// Set by Run. The agent in an old memory image ignores them.
	InPlace  bool                 `cbor:"116,keyasint,omitempty"` // see Options
	AskRoot  bool                 `cbor:"117,keyasint,omitempty"` // root creates a missing directory that the user may not, and gives it to the user
	Metadata *client.FileMetadata `cbor:"88,keyasint"`            // see Options
	GiveFile bool                 `cbor:"87,keyasint,omitempty"`  // see Options
	IfSHA256 []byte               `cbor:"470,keyasint,omitempty"` // see ReplaceFile

	Handle  string `cbor:"85,keyasint,omitempty"` // names a session that can be rejoined; set by Run
	Rejoins Op     `cbor:"86,keyasint,omitempty"` // for OpRejoin: that session's operation

	Resume *client.ExecResume `cbor:"840,keyasint,omitempty"` // for OpExec on a node that reaches the sandbox itself
	Left   bool               `cbor:"841,keyasint,omitempty"` // with Resume: see Service.Leave

	User   string `cbor:"90,keyasint,omitempty"` // USER[:GROUP] in place of the default; set by Run
	Memory bool   `cbor:"91,keyasint,omitempty"` // for OpSave, OpStop and OpRelocate: also save the processes, where the runtime can

	Restartable bool `cbor:"820,keyasint,omitempty"` // see Options; set by Run
	Unwanted    bool `cbor:"821,keyasint,omitempty"` // for OpStop: the owner has not asked for the end of the processes

	Age time.Duration `cbor:"850,keyasint,omitempty"` // with OnlyVolumes: changes that are younger need not be published
}

// OnlyVolumes is the Path of an OpSave that leaves out the workspace's own files. It is made for
// the readers of a volume, so it does not keep a workspace from being idle.
const OnlyVolumes = "volumes"

func (r *Request) isUse() bool { return r.Op != 0 && (r.Op != OpSave || r.Path != OnlyVolumes) }

// frame goes from the node to the server. An empty one is a heartbeat.
type frame struct {
	Output client.ExecOutput `cbor:"1,keyasint,omitempty"`
	Ack    bool              `cbor:"2,keyasint,omitempty"`
	Err    *rpc.Error        `cbor:"3,keyasint,omitempty"`
	Fresh  bool              `cbor:"4,keyasint,omitempty"` // in the frame that accepts the session
	Queued bool              `cbor:"5,keyasint,omitempty"` // before that one: the session waits for its turn

	Connected  bool `cbor:"20,keyasint,omitempty"`  // see OpConnect
	HalfClosed bool `cbor:"105,keyasint,omitempty"` // see Request.HalfClose

	RawBytes     int  `cbor:"140,keyasint,omitempty"` // of output follow this frame; see raw.go
	RawStderr    bool `cbor:"141,keyasint,omitempty"` // they are not stdout
	MaxForwarded int  `cbor:"142,keyasint,omitempty"` // with Connected: how many requests with Forwarded the sandbox takes

	Closing     bool   `cbor:"85,keyasint,omitempty"` // during OpConnect: the workspace is about to stop or move
	Interrupted bool   `cbor:"86,keyasint,omitempty"` // in the last frame: the sandbox ended before the operation did
	Rejoined    *int64 `cbor:"87,keyasint,omitempty"` // accepts an OpRejoin: the frames of input that the agent has
	Linked      bool   `cbor:"88,keyasint,omitempty"` // from the agent to the node: the session can now be rejoined

	Exited bool `cbor:"128,keyasint,omitempty"` // from the agent to RunAlone: see sandbox.Ending
}

func refusal(e *rpc.Error) error {
	code := client.CodeConflict
	switch e.Code {
	case rpc.CodeNotFound:
		code = client.CodeNotFound
	case rpc.CodeInvalid:
		code = client.CodeInvalid
	case rpc.CodeNoSpace:
		return &pipeline.Error{Code: code, Title: "Failed in the workspace", Detail: fmt.Sprintf("%.1000s", e.Message), Reason: client.ReasonNoSpace}
	case rpc.CodeChanged:
		return &pipeline.Error{Code: code, Detail: ErrChanged.Error(), Reason: reasonChanged}
	case rpc.CodeInternal: // such as an error of its file system
		return &pipeline.Error{Code: code, Title: "Failed in the workspace", Detail: fmt.Sprintf("%.1000s", e.Message)}
	}
	return pipeline.Errorf(code, "%.1000s", e.Message)
}

// Session is a server's connection to a running attempt, for one request.
type Session struct {
	Task  *fsm.TaskView
	Fresh bool   // the attempt has not run a further command yet
	User  string // for its request
	// Warning is a loss of which only this session's caller is told.
	Warning string
	// Reopen, if set, is called when the sandbox has ended during an operation. It connects to the
	// attempt that carries on with the workspace's processes, or fails if there will be none.
	Reopen func(context.Context, Op) (*Session, error)

	pools     *pools // the server's; without them, output is never raw
	namespace string

	mu     sync.Mutex // for Close; only Run replaces conn
	conn   net.Conn
	closed bool
}

// opening is the body of a session's hello.
type opening struct {
	attempt.Ref
	Kind Kind          `cbor:"20,keyasint,omitempty"`
	Wait time.Duration `cbor:"105,keyasint,omitempty"` // for a turn; 0 means share.MaxWait
}

// Open is OpenKind for a stop or a move.
func (s *Service) Open(ctx context.Context, task *fsm.TaskView) (*Session, error) {
	return s.OpenKind(ctx, task, KindStop)
}

// OpenKind connects to a running task, once its namespace has a turn. The caller must
// Close the session.
func (s *Service) OpenKind(ctx context.Context, task *fsm.TaskView, kind Kind) (*Session, error) {
	conn, err := s.dial(ctx, task, kind)
	if err != nil {
		return nil, err
	}
	session := &Session{Task: task, conn: conn, pools: s.pools, namespace: fsm.NamespaceName(task.Shape.Namespace)}
	defer context.AfterFunc(ctx, session.Close)()
	f, err := session.readWithin(silenceTimeout)
	for err == nil && f.Queued {
		f, err = session.readWithin(silenceTimeout)
	}
	if err == nil && f.Err == nil {
		rpc.Keep(conn)
		session.Fresh = f.Fresh
		return session, nil
	}
	session.Close()
	switch {
	case err != nil:
		return nil, ErrNotReady
	case f.Err.Code == rpc.CodeUnavailable:
		return nil, ErrUnderWay
	case f.Err.Code == rpc.CodeOverloaded:
		return nil, pipeline.Errorf(client.CodeOverloaded, "%.1000s", f.Err.Message)
	}
	return nil, refusal(f.Err)
}

func (s *Service) dial(ctx context.Context, task *fsm.TaskView, kind Kind) (net.Conn, error) {
	o := opening{Ref: attempt.Ref{Task: task.ID, Attempt: task.Attempt}, Kind: kind, Wait: share.WaitWithin(ctx)}
	if string(task.Node) == s.host.NodeID {
		ours, theirs := net.Pipe()
		go s.serve(ctx, o, theirs)
		return ours, nil
	}
	peers := s.host.Bulk
	if kind.control() {
		peers = s.host.Peers
	}
	conn, err := peers.SharedStream(ctx, kind.claim(fsm.NamespaceName(task.Shape.Namespace)), string(task.Node), method, o)
	if full, ok := errors.AsType[*share.FullError](err); ok {
		return nil, pipeline.Errorf(client.CodeOverloaded, "%s", full)
	}
	if e, ok := errors.AsType[*rpc.Error](err); ok && e.Code == rpc.CodeNotFound {
		return nil, pipeline.Errorf(client.CodeConflict, "node %s does not support exec: upgrade it", task.Node)
	}
	if err != nil {
		return nil, ErrNotReady
	}
	return conn, nil
}

// Close ends the session and kills its command.
func (s *Session) Close() {
	s.mu.Lock()
	s.closed = true
	conn := s.conn
	s.mu.Unlock()
	conn.Close()
}

func (s *Session) read() (frame, error) { return s.readWithin(outageTimeout) }

func (s *Session) readWithin(timeout time.Duration) (f frame, err error) {
	if err = s.conn.SetReadDeadline(time.Now().Add(timeout)); err == nil {
		err = rpc.ReadFrameUpTo(s.conn, largeChunkBytes+ChunkBytes, &f)
	}
	return f, err
}

// readFull allows each ChunkBytes the time of a frame, because many sessions may share a slow link.
func (s *Session) readFull(b []byte) error {
	for piece := range slices.Chunk(b, ChunkBytes) {
		if err := s.conn.SetReadDeadline(time.Now().Add(outageTimeout)); err != nil {
			return err
		}
		if _, err := io.ReadFull(s.conn, piece); err != nil {
			return err
		}
	}
	return nil
}

// Streams carries a session's data. Every field is optional.
type Streams struct {
	Initial    []byte                           // comes before all other input
	Input      func() (client.ExecInput, error) // until io.EOF; another error ends the session
	Interrupt  func()                           // makes a blocked Input return
	Output     func(client.ExecOutput) error    // gets an empty value for each heartbeat; it must not keep the data
	Connected  func(maxForwarded int)           // OpConnect has reached its port
	HalfClosed func()                           // that port has finished sending
	Closing    func()                           // the workspace of an OpConnect is about to stop or move
}

// Run performs the request. Of the result, operations other than OpExec set only Message.
func (s *Session) Run(ctx context.Context, req Request, streams Streams) (*client.ExecResult, error) {
	var feeding sync.WaitGroup
	defer feeding.Wait()
	if streams.Interrupt != nil {
		defer streams.Interrupt()
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	context.AfterFunc(ctx, s.Close)
	unacknowledged := newWindow()
	if offset := OptionsOf(ctx).readFrom; req.Op == OpRead && offset > 0 {
		req.Op = OpReadFrom
		req.Offset = offset
	}
	if expect := OptionsOf(ctx).expect; req.Op == OpWrite && expect != nil {
		req.IfSHA256 = expect.sum
		req.Key = expect.key
	}
	req.User = s.User
	req.InPlace = OptionsOf(ctx).InPlace
	req.Metadata = OptionsOf(ctx).Metadata
	req.Restartable = OptionsOf(ctx).Restartable
	req.AskRoot = req.Anywhere && !OptionsOf(ctx).NoRoot
	req.GiveFile = req.AskRoot && OptionsOf(ctx).GiveFile
	if streams.Output != nil && (req.Op == OpAttach || req.Op == OpWatch) {
		streams.Output = wholeLines(streams.Output)
	}
	req.LargeChunks = req.Op == OpRead && req.Archive || req.Op == OpPack
	req.RawOutput = (req.Op == OpConnect || req.Op == OpExec) && streams.Output != nil && s.pools != nil
	req.NoInput = streams.Input == nil && len(streams.Initial) == 0 && req.Terminal == nil
	x := newExchange(s, req, streams.Output)
	if rpc.WriteFrame(s.conn, x.request) == nil && !req.NoInput { // reading reports a broken connection
		feeding.Go(func() {
			if err := x.feed(ctx, streams, unacknowledged); err != nil {
				cancel(err)
			}
		})
	}
	for {
		f, err := x.read(ctx)
		switch {
		case ctx.Err() != nil: // a result would only tell of the signal that this caused
			return nil, context.Cause(ctx)
		case err != nil:
			return nil, ErrLost
		case f.Interrupted && req.Op == OpConnect:
			return nil, ErrInterrupted
		case f.Err != nil && f.Err.Code == rpc.CodeOverloaded && req.Op == OpConnect:
			return nil, pipeline.Errorf(client.CodeOverloaded, "%.1000s", f.Err.Message)
		case f.Err != nil:
			return nil, refusal(f.Err)
		case f.Output.Result != nil:
			return new(failIfStopped(*f.Output.Result)), nil // the agent in an old memory image does not
		case f.Connected && streams.Connected != nil:
			streams.Connected(f.MaxForwarded)
		case f.HalfClosed && streams.HalfClosed != nil:
			streams.HalfClosed()
		case f.Closing && streams.Closing != nil:
			streams.Closing()
		case f.Ack:
			unacknowledged.acknowledge()
		case f.RawBytes != 0:
			err := x.receiveRaw(f, streams.Output)
			if err != nil {
				return nil, cmp.Or(context.Cause(ctx), err)
			}
		case streams.Output != nil:
			if err := streams.Output(f.Output); err != nil {
				return nil, err
			}
		}
	}
}

// feed returns only errors of Input: after a failed write a result may still arrive.
func (x *exchange) feed(ctx context.Context, streams Streams, unacknowledged *window) (err error) {
	open := true
	send := func(in client.ExecInput) {
		if unacknowledged.take(ctx, len(in.Stdin)) != nil {
			open = false
			return
		}
		open = x.send(in)
	}
	for in := (client.ExecInput{Stdin: streams.Initial}); open; in, err = streams.Input() {
		if err != nil && err != io.EOF {
			return err
		}
		for ; len(in.Stdin) > UploadChunkBytes; in.Stdin = in.Stdin[UploadChunkBytes:] {
			send(client.ExecInput{Stdin: in.Stdin[:UploadChunkBytes]})
		}
		last := err != nil || streams.Input == nil
		in.EOF = in.EOF || last
		send(in)
		if last {
			break
		}
	}
	return nil
}
