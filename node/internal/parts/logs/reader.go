package logs

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/hashicorp/go-hclog"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/api"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/framework/worker/outputs"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/lib/share"
	"holdfast/node/internal/parts/apierr"
	"holdfast/node/internal/storage/archive"
	"holdfast/transport"
)

// These go to a server. The names are on the wire.
const (
	methodOutput = "output" // outputRequest -> outputHead and bytes
	methodFiles  = "files"  // the same, of the archive of a directory
)

// Reader reads outputs on a server.
type Reader struct {
	Disk     Disk
	State    *fsm.State
	Progress Progress
	// WatchTask returns a channel that is closed at a task's next change.
	WatchTask func(fsm.TaskID) (changed <-chan struct{}, stop func())
	Bulk      *rpc.Client
	Stored    Stored
	Archive   *archive.Archive
	Log       hclog.Logger
}

// Progress is what a Reader needs of *consensus.Group.
type Progress interface {
	WaitApplied(ctx context.Context, index uint64) error
}

// Stored is what a Reader needs of *blobs.Store. Each method returns nil for a log that has no copy there.
type Stored interface {
	OpenLog(ctx context.Context, task *fsm.TaskView, stderr bool, offset int64) (io.Reader, error)
	OpenEarlierLog(ctx context.Context, task *fsm.TaskView, attempt uint32, stderr bool, offset int64) (io.Reader, error)
}

// Serve adds the methods by which other servers read this one's outputs.
func (l *Reader) Serve(methods *rpc.Server) {
	methods.HandleStream(methodOutput, l.serveOutput)
	methods.HandleStream(methodFiles, l.serveFiles)
}

type outputRequest struct {
	Task    uint64 `cbor:"1,keyasint"`
	Attempt uint32 `cbor:"2,keyasint"`
	Stderr  bool   `cbor:"3,keyasint,omitempty"`
	Offset  int64  `cbor:"4,keyasint,omitempty"`
	Follow  bool   `cbor:"5,keyasint,omitempty"`
	Index   uint64 `cbor:"6,keyasint,omitempty"` // applied where it is asked for
}

// outputHead goes before the bytes.
type outputHead struct {
	Err       *rpc.Error `cbor:"1,keyasint,omitempty"`
	Total     int64      `cbor:"2,keyasint,omitempty"`
	Ended     bool       `cbor:"3,keyasint,omitempty"`
	Truncated bool       `cbor:"4,keyasint,omitempty"`
	CutShort  bool       `cbor:"125,keyasint,omitempty"`
}

// Open opens an attempt's output on whichever node ran it.
func (l *Reader) Open(ctx context.Context, q api.OutputRequest) (io.ReadCloser, api.OutputInfo, error) {
	view, attempt, err := l.attemptOf(ctx, q)
	if err != nil && l.State.Forgotten(q.Task) {
		return l.archivedOutput(ctx, q)
	}
	if err != nil {
		return nil, api.OutputInfo{}, err
	}
	if q.Files {
		if err := l.noFolder(view, attempt); err != nil {
			return nil, api.OutputInfo{}, err
		}
	}
	if attempt == 0 { // ended without one: there is no output
		return io.NopCloser(eof{}), api.OutputInfo{Ended: true}, nil
	}
	q.Attempt = attempt
	if err := chargeReader(ctx, q, view.Attempt, l.outputInfo(q).Total); err != nil {
		return nil, api.OutputInfo{}, err
	}
	r, unreadable := l.replicatedOutput(ctx, view, q)
	if r != nil {
		return io.NopCloser(r), l.outputInfo(q), nil
	}
	if view.Shape.Gang.Leads() && !q.Files {
		return l.openGang(ctx, view, q, unreadable)
	}
	return l.openOnNode(ctx, view, q, unreadable)
}

// openOnNode is Open for a log without a stored copy. unreadable is why, if there should be one.
func (l *Reader) openOnNode(ctx context.Context, view *fsm.TaskView, q api.OutputRequest, unreadable error) (io.ReadCloser, api.OutputInfo, error) {
	node, attempt := string(view.Node), q.Attempt
	if attempt != view.Attempt {
		node = string(l.State.WorkerOf(q.Task, attempt)) // empty if a server ran it
	}
	if node == l.Disk.Node {
		return l.localOutput(ctx, q)
	}
	if node != "" {
		if l.State.Gone(fsm.NodeID(node)) {
			return nil, api.OutputInfo{}, cmp.Or(unreadable, fmt.Errorf("%w: it was on node %s, which was removed", api.ErrNotFound, node))
		}
		return l.remoteOutput(ctx, node, q)
	}
	// An earlier attempt may be on any server. Workers are not trusted to claim one.
	if r, info, err := l.localOutput(ctx, q); err == nil {
		return r, info, nil
	}
	for _, v := range l.State.Servers() {
		if string(v.ID) == l.Disk.Node || v.Removed || v.Lost {
			continue
		}
		if r, info, err := l.remoteOutput(ctx, string(v.ID), q); err == nil {
			return r, info, nil
		}
	}
	if attempt == view.Attempt && !q.Files { // only a restore makes a task forget its node
		return nil, api.OutputInfo{}, cmp.Or(unreadable, fmt.Errorf("%w: task %s was restored from a backup that does not have the output of attempt %d", api.ErrNotFound, q.Task, attempt))
	}
	return nil, api.OutputInfo{}, fmt.Errorf("%w: no reachable node holds the output of attempt %d of task %s: it stays on the node that ran it", api.ErrNotFound, attempt, q.Task)
}

// chargeReader waits until the caller's share has room for what a reader holds: the chunk of a stored log
// that it is in, or about as much of a directory on its way from another node. total is of the latest attempt's log.
func chargeReader(ctx context.Context, q api.OutputRequest, latest uint32, total int64) error {
	held := min(total, blob.MaxChunkBytes)
	if q.Files || q.Attempt != latest { // their sizes are not on record
		held = blob.MaxChunkBytes
	}
	if p := problem.Overloaded(share.AccountOf(ctx).Await(ctx, held)); p != nil {
		return p
	}
	return nil
}

// outputWait bounds how long a worker's state may take to catch up.
const outputWait = 5 * time.Second

// outputPoll is how often an attempt that just began is asked for its output.
const outputPoll = 10 * time.Millisecond

type eof struct{}

func (eof) Read([]byte) (int, error) { return 0, io.EOF }

// attemptOf resolves which attempt is meant; to follow a task that waits is to
// wait for its first attempt.
func (l *Reader) attemptOf(ctx context.Context, q api.OutputRequest) (*fsm.TaskView, uint32, error) {
	for {
		changed, stop := l.WatchTask(q.Task)
		view, ok := l.State.Task(q.Task)
		switch {
		case !ok:
			stop()
			return nil, 0, fmt.Errorf("%w: no task %s", api.ErrNotFound, q.Task)
		case q.Attempt > view.Attempt && view.State.Terminal(), q.Attempt > view.Attempt && !q.Follow:
			stop()
			return nil, 0, fmt.Errorf("%w: task %s has had %d attempts", api.ErrNotFound, q.Task, view.Attempt)
		case q.Attempt != 0 && q.Attempt <= view.Attempt:
			stop()
			return view, q.Attempt, nil
		case q.Attempt == 0 && (view.Attempt > 0 || view.State.Terminal() || !q.Follow):
			stop()
			return view, view.Attempt, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			stop()
			return nil, 0, ctx.Err()
		}
		stop()
	}
}

func (l *Reader) localOutput(ctx context.Context, q api.OutputRequest) (io.ReadCloser, api.OutputInfo, error) {
	return l.openOutput(ctx, l.Disk.Node, q)
}

// openOutput combines this node's state with its own disk or a worker-only node's.
func (l *Reader) openOutput(ctx context.Context, node string, q api.OutputRequest) (io.ReadCloser, api.OutputInfo, error) {
	if q.Files {
		return l.openFiles(ctx, node, q)
	}
	// The state is read before the disk: an attempt that had ended by then has all its output there.
	ran := l.runsOn(node, q)
	r, err := l.storedOutput(ctx, node, q)
	// The state knows of an attempt before its worker has made a place for
	// its output.
	for errors.Is(err, outputs.ErrNotFound) && q.Follow && ran {
		select {
		case <-time.After(outputPoll):
		case <-ctx.Done():
			return nil, api.OutputInfo{}, ctx.Err()
		}
		ran = l.runsOn(node, q)
		r, err = l.storedOutput(ctx, node, q)
	}
	info := l.ownOutputInfo(q)
	switch {
	case err == nil:
		_, info.CutShort = r.(cutShortOutput)
		if growing, ok := r.(growingOutput); ok && !info.Ended {
			info.Total = growing.size
		}
		return r, info, nil
	case errors.Is(err, outputs.ErrNotFound) && ran:
		return io.NopCloser(eof{}), api.OutputInfo{Attempt: q.Attempt}, nil // it had not begun
	case errors.Is(err, outputs.ErrNotFound) && info.Total == 0 && (info.Ended || l.endedSilently(q)):
		return io.NopCloser(eof{}), info, nil // it wrote nothing, so that there is no file
	case errors.Is(err, outputs.ErrNotFound):
		err = fmt.Errorf("%w: %w", api.ErrNotFound, err)
	}
	return nil, api.OutputInfo{}, err
}

// outputInfo is what the state knows: the sizes of the latest attempt, once it
// has ended.
func (l *Reader) outputInfo(q api.OutputRequest) api.OutputInfo {
	info := api.OutputInfo{Attempt: q.Attempt}
	v, ok := l.State.Task(q.Task)
	if !ok || v.Attempt != q.Attempt || v.State == fsm.Running || v.Result == nil || superseded(v) {
		return info
	}
	info.Ended, info.Truncated, info.Total = true, v.Result.Truncated, v.Result.StdoutBytes
	if q.Stderr {
		info.Total = v.Result.StderrBytes
	}
	return info
}

// endedSilently is for an attempt that was cancelled before it had a result.
func (l *Reader) endedSilently(q api.OutputRequest) bool {
	v, ok := l.State.Task(q.Task)
	return ok && v.Attempt == q.Attempt && v.State.Terminal() && (v.Result == nil || superseded(v))
}

// superseded reports whether a task was cancelled while its latest attempt ran. That
// one has no result until its worker reports: the task's may be of the attempt before.
// (A restore leaves gaps in the
// numbers; then the sizes of a task that was cancelled later count as unknown.)
func superseded(v *fsm.TaskView) bool {
	return v.State == fsm.Cancelled && v.Failures+v.Lost < v.Attempt
}

func (l *Reader) runsOn(node string, q api.OutputRequest) bool {
	v, ok := l.State.Task(q.Task)
	return ok && v.Attempt == q.Attempt && v.State == fsm.Running && string(v.Node) == node
}

func (l *Reader) remoteOutput(ctx context.Context, node string, q api.OutputRequest) (io.ReadCloser, api.OutputInfo, error) {
	if l.State.IsWorker(fsm.NodeID(node)) {
		return l.openOutput(ctx, node, q)
	}
	method := methodOutput
	if q.Files {
		method = methodFiles
	}
	conn, err := l.Bulk.SharedStream(ctx, l.outputClaim(q), node, method, outputRequest{
		Task: uint64(q.Task), Attempt: q.Attempt, Stderr: q.Stderr, Offset: q.Offset, Follow: q.Follow,
		// Raft counts an entry as applied only after the state has woken those who wait for it.
		Index: l.State.Index(),
	})
	var head outputHead
	if err == nil {
		if err = rpc.ReadFrame(conn, &head); err == nil && head.Err != nil {
			err = head.Err
		}
		if err != nil {
			_ = conn.Close()
		}
	}
	if err != nil {
		l.Log.Debug("could not fetch output from its node", "node", node, "task", q.Task, "error", err)
		return nil, api.OutputInfo{}, outputRefused(node, err)
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	return &remoteReader{conn, stop}, api.OutputInfo{Attempt: q.Attempt, Total: head.Total, Ended: head.Ended, Truncated: head.Truncated, CutShort: head.CutShort}, nil
}

// outputRefused sorts why another node gave no output.
func outputRefused(node string, err error) error {
	if full, ok := errors.AsType[*share.FullError](err); ok {
		return pipeline.Errorf(client.CodeOverloaded, "%s", full)
	}
	if remote := new(rpc.Error); !errors.As(err, &remote) && !errors.Is(err, transport.ErrBusy) {
		return fmt.Errorf("%w: it is on the disk of node %s", api.ErrWorkerSilent, node)
	}
	return apierr.From(fmt.Errorf("the output is on node %s: %w", node, err))
}

type remoteReader struct {
	net.Conn
	stop func() bool
}

func (r *remoteReader) Close() error { r.stop(); return r.Conn.Close() }

// serveOutput is the worker's end of remoteOutput.
func (l *Reader) serveOutput(ctx context.Context, peer string, body []byte, conn net.Conn) {
	l.sendOutput(ctx, peer, body, conn, false)
}

func (l *Reader) sendOutput(ctx context.Context, peer string, body []byte, conn net.Conn, files bool) {
	// Who follows a silent task and goes away must not leave a reader behind.
	if s, ok := conn.(interface{ Context() context.Context }); ok {
		wanted, cancel := context.WithCancel(ctx)
		defer cancel()
		defer context.AfterFunc(s.Context(), cancel)()
		ctx = wanted
	}
	var q outputRequest
	head := outputHead{}
	var r io.ReadCloser
	err := rpc.Decode(body, &q)
	if err == nil {
		// The worker hears of its attempts from the leader, perhaps before its
		// own state does: what the asker knows must be known here as well.
		wait, cancel := context.WithTimeout(ctx, outputWait)
		err = l.Progress.WaitApplied(wait, q.Index)
		cancel()
	}
	if err == nil {
		var info api.OutputInfo
		r, info, err = l.localOutput(ctx, api.OutputRequest{
			Task: fsm.TaskID(q.Task), Attempt: q.Attempt, Stderr: q.Stderr, Files: files, Offset: q.Offset, Follow: q.Follow,
		})
		head = outputHead{Total: info.Total, Ended: info.Ended, Truncated: info.Truncated, CutShort: info.CutShort}
	}
	if err != nil {
		code := rpc.CodeInternal
		if errors.Is(err, api.ErrNotFound) {
			code = rpc.CodeNotFound
		}
		head.Err = rpc.Errorf(code, "%v", err)
	}
	if err := rpc.WriteFrame(conn, head); err != nil || head.Err != nil {
		return
	}
	defer func() { _ = r.Close() }()
	if _, err := io.Copy(conn, r); err != nil {
		l.Log.Debug("output transfer incomplete", "peer", peer, "task", q.Task, "error", err)
		// A broken reader must not look like the end of the output.
		if a, ok := conn.(interface{ Abort() }); ok {
			a.Abort()
		}
	}
}

// replicatedOutput opens the replicated copy of a log, or returns nil.
func (l *Reader) replicatedOutput(ctx context.Context, task *fsm.TaskView, q api.OutputRequest) (io.Reader, error) {
	if q.Files {
		return nil, nil
	}
	if q.Attempt == task.Attempt {
		if r, err := l.Stored.OpenLog(ctx, task, q.Stderr, q.Offset); r != nil || err != nil {
			return r, err
		}
	}
	return l.Stored.OpenEarlierLog(ctx, task, q.Attempt, q.Stderr, q.Offset)
}
