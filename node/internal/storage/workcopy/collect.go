package workcopy

import (
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/internal/stall"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/storage/workcopy/copystore"
)

// This file lets a server list, remove and read the copies on a node while no sandbox
// uses them. To read one, the node packs it and streams its chunks, and the server
// stores them. At the end the server says whether the copy is now saved.

const (
	methodCopies = "workspace.copies"
	methodPack   = "workspace.recover"

	// streamStall ends the transfer of a copy or a save that has made no progress for so long.
	streamStall = 2 * time.Minute
)

// packRequest asks for the files of a copy. Key 4 is taken: 0.14.0 still sends it.
type packRequest struct {
	Copy     string `cbor:"1,keyasint"`
	Writable bool   `cbor:"2,keyasint,omitempty"`
	Size     int64  `cbor:"3,keyasint"`
}

// packFrame is a frame of the response: a chunk, or the end. Key 5 is taken: 0.14.0 still sends it.
type packFrame struct {
	Data    []byte       `cbor:"1,keyasint,omitempty"`
	Chunks  []blob.Chunk `cbor:"2,keyasint,omitempty"` // none if the copy is gone
	Entries int          `cbor:"3,keyasint,omitempty"`
	Error   string       `cbor:"4,keyasint,omitempty"`
	Omitted string       `cbor:"6,keyasint,omitempty"` // describes the files that no save can hold
	InUse   bool         `cbor:"7,keyasint,omitempty"` // with Error
	Damaged bool         `cbor:"8,keyasint,omitempty"` // with Error
}

// copyReader is a server's read of a copy. It gives way to a start of a sandbox.
type copyReader struct {
	cancel context.CancelFunc
	done   chan struct{}
}

func (s *Service) serveCopies() {
	s.host.RPC.Handle(methodCopies, func(_ context.Context, _ string, body []byte) (any, error) {
		var remove []copystore.Info
		if err := rpc.Decode(body, &remove); err != nil {
			return nil, err
		}
		return s.localCopies(remove)
	})
	s.host.RPC.HandleStream(methodPack, func(ctx context.Context, _ string, body []byte, conn net.Conn) {
		defer conn.Close()
		var req packRequest
		if rpc.Decode(body, &req) == nil {
			s.sendCopy(ctx, req, conn)
		}
	})
}

// localCopies removes some copies and lists the rest.
func (s *Service) localCopies(remove []copystore.Info) ([]copystore.Info, error) {
	for _, c := range remove {
		s.Store.Remove(c)
		s.ForgetStarts(c.ID)
	}
	return s.Store.List()
}

// copiesOn is localCopies on any node.
func (s *Service) copiesOn(ctx context.Context, node fsm.NodeID, remove []copystore.Info) (list []copystore.Info, err error) {
	if string(node) == s.host.NodeID {
		return s.localCopies(remove)
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	err = s.host.Peers.Call(ctx, string(node), methodCopies, remove, &list)
	return list, err
}

// beginRead registers a read of a copy, and returns a context that interruptRead ends.
func (s *Service) beginRead(ctx context.Context, id string) (_ context.Context, end func(), ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.readers[id] != nil {
		return nil, nil, false
	}
	ctx, cancel := context.WithCancel(ctx)
	reader := &copyReader{cancel, make(chan struct{})}
	s.readers[id] = reader
	return ctx, func() {
		cancel()
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.readers, id)
		close(reader.done)
	}, true
}

// interruptRead returns once no server reads a copy.
func (s *Service) interruptRead(id string) {
	s.mu.Lock()
	reader := s.readers[id]
	s.mu.Unlock()
	if reader != nil {
		reader.cancel()
		<-reader.done
	}
}

// sendCopy is the node's side of methodPack.
func (s *Service) sendCopy(ctx context.Context, req packRequest, conn net.Conn) {
	// The server closes first, because closing during a write would drop the end.
	finish := func(end packFrame) (saved bool) {
		return rpc.WriteFrame(conn, end) == nil && rpc.ReadFrame(conn, &saved) == nil && saved
	}
	inUse := packFrame{Error: copystore.ErrBusy.Error(), InUse: true}
	ctx, endRead, ok := s.beginRead(ctx, req.Copy)
	if !ok {
		finish(inUse)
		return
	}
	defer endRead()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	put := func(_ blob.Chunk, data []byte) error { return rpc.WriteFrame(conn, packFrame{Data: data}) }
	closed := copystore.ClosedCopy{ID: req.Copy, SizeBytes: req.Size, Writable: req.Writable}
	result, err := s.Store.Capture(ctx, closed, copystore.CaptureOptions{Put: put})
	switch {
	case ctx.Err() != nil:
	case errors.Is(err, copystore.ErrBusy):
		finish(inUse)
	case errors.Is(err, copystore.ErrNotFound):
		finish(packFrame{})
	case err != nil:
		finish(packFrame{Error: strings.ToValidUTF8(err.Error(), "?"), Damaged: IsDamaged(err)})
	default:
		listed, _ := s.Store.List() // an unmarked copy is only kept longer
		omitted := Incomplete(&result.Skipped, result.SkippedSystem).Message
		saved := finish(packFrame{Chunks: result.Chunks, Entries: result.Entries, Omitted: omitted})
		if i := slices.IndexFunc(listed, func(c copystore.Info) bool { return c.ID == req.Copy }); saved && i >= 0 {
			s.Store.MarkSaved(listed[i])
		}
	}
}

// collect stores a copy from its node, and passes the outcome to record,
// which says whether the state now has a save of all its files. It returns record's
// error, or one that kept it from reaching the copy.
func (s *Service) collect(ctx context.Context, r Record, c fsm.WorkspaceCopy, record func(Collected) (saved bool, err error)) error {
	req, err := r.request()
	if err != nil {
		return err
	}
	req.Copy = c.ID
	ctx, cancel := stall.Watch(ctx, streamStall)
	defer cancel()
	conn, hangUp, err := dial(ctx, s, c.Node, methodPack, req, s.sendCopy)
	if err != nil {
		return err
	}
	defer hangUp()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	outcome, err := s.receiveCopy(ctx, r.Namespace, conn)
	if err != nil {
		return err
	}
	saved, err := record(outcome)
	if saved && rpc.WriteFrame(conn, true) == nil {
		_, _ = conn.Read(make([]byte, 1)) // now the node closes first, or the frame could be dropped
	}
	return err
}

// dial opens a stream to a method of any node. serve is that method on this one.
func dial[Req any](ctx context.Context, s *Service, node fsm.NodeID, method string, req Req, serve func(context.Context, Req, net.Conn)) (conn net.Conn, hangUp func(), err error) {
	if string(node) != s.host.NodeID {
		conn, err = s.host.Bulk.Stream(ctx, string(node), method, req)
		return conn, func() { conn.Close() }, err
	}
	conn, theirs := net.Pipe()
	var sending sync.WaitGroup
	sending.Go(func() {
		defer theirs.Close()
		serve(ctx, req, theirs)
	})
	return conn, func() {
		conn.Close()
		sending.Wait()
	}, nil
}

// receiveCopy stores what a node sends. A failure to read or store the copy is an
// outcome, and a broken connection is an error.
func (s *Service) receiveCopy(ctx context.Context, namespace string, conn net.Conn) (outcome Collected, err error) {
	store := blobs.Feature.Of(s.host)
	var stored []string
	defer func() {
		if outcome.Blob == "" {
			_ = store.Expire(ctx, namespace, stored) // otherwise they expire like an unused upload
		}
	}()
	var f packFrame
	for {
		f = packFrame{}
		if err := rpc.ReadFrame(stall.Reader(ctx, conn), &f); err != nil {
			return Collected{}, stall.Explain(ctx, err)
		}
		if len(f.Data) == 0 {
			break
		}
		digest := blob.ChunkOf(f.Data).Digest
		if err := store.PutChunk(ctx, namespace, digest, f.Data); err != nil {
			return Collected{Failure: err.Error()}, ctx.Err()
		}
		stored = append(stored, digest)
	}
	switch {
	case f.InUse:
		return Collected{}, copystore.ErrBusy
	case f.Error != "":
		return Collected{Failure: f.Error, Damaged: f.Damaged}, nil
	case len(f.Chunks) == 0:
		return Collected{Missing: true}, nil
	}
	b, err := store.Compose(ctx, namespace, f.Chunks)
	if err != nil {
		return Collected{Failure: err.Error()}, ctx.Err()
	}
	return Collected{Blob: b.Digest, Empty: f.Entries == 0, Omitted: f.Omitted}, nil
}
