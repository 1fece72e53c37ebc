package blobs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/pipeline"
	"holdfast/node/rpc"
)

// Methods between servers.
const (
	methodWrite = "blobs.write"
	methodRead  = "blobs.read"
	methodHas   = "blobs.has"
	methodSpace = "blobs.space"
)

const (
	maxStragglers = 4 // each holds a chunk in memory
	hedgeDelay    = 500 * time.Millisecond
)

type peerRequest struct {
	Object string `cbor:"1,keyasint,omitempty"`
	Data   []byte `cbor:"-"` // follows on the stream, because a frame is copied many times
	Size   int64  `cbor:"3,keyasint,omitempty"`

	release func() // if set, onMajority calls it once no call uses Data any more
}

func (s *Store) servePeers() {
	s.host.RPC.HandleStream(methodWrite, s.receiveObject)
	s.host.RPC.Handle(methodHolds, s.serveHolds)
	s.host.RPC.Handle(methodReading, s.serveReading)
	s.host.RPC.Handle(methodCensus, s.serveCensus)
	s.host.RPC.Handle(methodMissed, s.serveMissed)
	for _, method := range []string{methodRead, methodHas, methodSpace} {
		s.host.RPC.Handle(method, func(_ context.Context, _ string, body []byte) (any, error) {
			var req peerRequest
			if err := rpc.Decode(body, &req); err != nil {
				return nil, err
			}
			return s.serve(method, req)
		})
	}
}

func (s *Store) receiveObject(_ context.Context, _ string, body []byte, stream net.Conn) {
	var req peerRequest
	if rpc.Decode(body, &req) != nil || req.Size < 0 || req.Size > rpc.MaxFrameBytes {
		return
	}
	buf := borrow(int(req.Size))
	defer buffers.Put(buf)
	req.Data = buf.AvailableBuffer()[:req.Size]
	_ = stream.SetDeadline(time.Now().Add(chunkTimeout))
	_, err := io.ReadFull(stream, req.Data)
	if err == nil {
		_, err = s.serve(methodWrite, req)
	}
	failure, ok := errors.AsType[*rpc.Error](err)
	if err != nil && !ok {
		failure = rpc.Errorf(rpc.CodeInternal, "%v", err)
	}
	_ = rpc.WriteFrame(stream, failure) // no response is a failure too
}

func (s *Store) sendObject(ctx context.Context, node string, req peerRequest) error {
	req.Size = int64(len(req.Data))
	stream, err := s.host.Bulk.Stream(ctx, node, methodWrite, req)
	if err != nil {
		return err
	}
	defer stream.Close()
	defer context.AfterFunc(ctx, func() { _ = stream.SetDeadline(time.Unix(1, 0)) })()
	if _, err := stream.Write(req.Data); err != nil {
		return err
	}
	var failure *rpc.Error
	if err := rpc.ReadFrame(stream, &failure); err != nil || failure == nil {
		return err
	}
	return failure
}

func (s *Store) serve(method string, req peerRequest) (data []byte, err error) {
	switch method {
	case methodWrite:
		err = s.keep(req.Object, req.Data)
	case methodRead:
		data, err = os.ReadFile(s.objects.path(req.Object))
	case methodHas:
		_, err = os.Stat(s.objects.path(req.Object))
	case methodSpace:
		err = s.host.Disk.Ensure(req.Size)
	}
	switch {
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		err = rpc.Errorf(rpc.CodeOverloaded, "the disk of node %s is full", s.nodeName(s.host.NodeID))
	case errors.Is(err, fs.ErrNotExist):
		err = errNoCopy
	}
	return data, err
}

var errNoCopy = rpc.Errorf(rpc.CodeNotFound, "no intact copy")

func hasCode(err error, code rpc.Code) bool {
	e, ok := errors.AsType[*rpc.Error](err)
	return ok && e.Code == code
}

func (s *Store) call(ctx context.Context, node, method string, req peerRequest) (data []byte, err error) {
	if node == s.host.NodeID {
		return s.serve(method, req)
	}
	if method == methodWrite {
		return nil, s.sendObject(ctx, node, req)
	}
	err = s.host.Bulk.Call(ctx, node, method, req, &data)
	return data, err
}

// onMajority calls every voter and returns once a majority has succeeded. The
// other calls continue if there is a slot for them; otherwise repair catches up.
func (s *Store) onMajority(ctx context.Context, method string, req peerRequest) error {
	voters := s.Voters()
	calls, cancel := context.WithTimeout(s.life, chunkTimeout)
	results := make(chan error, len(voters))
	var running sync.WaitGroup
	for _, node := range voters {
		running.Go(func() {
			_, err := s.call(calls, node, method, req)
			results <- err
		})
	}
	finish := func() {
		running.Wait()
		if cancel(); req.release != nil {
			req.release()
		}
	}
	defer func() {
		select {
		case s.stragglers <- struct{}{}:
			go func() { finish(); <-s.stragglers }()
		default:
			cancel()
			finish()
		}
	}()
	succeeded, failure := 0, errors.New("no voters are known")
	for range voters {
		select {
		case <-ctx.Done():
			return ctx.Err()
		case err := <-results:
			if err == nil {
				succeeded++
			} else if !hasCode(failure, rpc.CodeOverloaded) {
				failure = err
			}
		}
		if succeeded > len(voters)/2 {
			return nil
		}
	}
	if hasCode(failure, rpc.CodeOverloaded) {
		return pipeline.Errorf(client.CodeStorageFull, "too few servers have space (%v): free some, or run 'holdfast storage prune'", failure)
	}
	return pipeline.Errorf(client.CodeUnavailable, "only %d of %d servers could store the content: %v", succeeded, len(voters), failure)
}

// followVoters stores a recorded chunk on a majority of the current voters, if they
// are not the ones that it was written to. A removal checks only the rows that
// precede it, so a write that overlaps one must look after itself.
func (s *Store) followVoters(ctx context.Context, wroteTo []string, key string, data []byte) error {
	for voters := s.Voters(); !slices.Equal(voters, wroteTo); wroteTo, voters = voters, s.Voters() {
		b, _ := fsm.Blobs.Get(s.host.State, key)
		if b.Object == "" || b.S3Dir != "" {
			return nil
		}
		part, err := s.part(b)
		if err != nil {
			return err
		}
		var sealed bytes.Buffer
		if err := part.seal(&sealed, data); err != nil {
			return err
		}
		if err := s.onMajority(ctx, methodWrite, peerRequest{Object: b.Object, Data: sealed.Bytes()}); err != nil {
			return err
		}
	}
	return nil
}

// stopStragglers ends the writes that outlived their requests, and admits no more.
func (s *Store) stopStragglers() {
	s.stop()
	for range maxStragglers {
		s.stragglers <- struct{}{}
	}
}

// exists reports whether a chunk is still stored durably.
func (s *Store) exists(ctx context.Context, b fsm.Blob) bool {
	if b.S3Dir != "" {
		return !s.borrowed(b) && s.hasS3(ctx, b)
	}
	return s.onMajority(ctx, methodHas, peerRequest{Object: b.Object}) == nil
}

// fromPeers returns the first copy of an object that passes verify. It does not
// wait long for one server before it also asks the next.
func (s *Store) fromPeers(ctx context.Context, object string, verify func([]byte) error) ([]byte, error) {
	var peers, unlikely []string
	voters := s.Voters()
	for _, n := range s.host.State.Servers() {
		switch id := string(n.ID); {
		case id == s.host.NodeID || !n.Registered:
		case n.Lost || !slices.Contains(voters, id):
			unlikely = append(unlikely, id)
		default:
			peers = append(peers, id)
		}
	}
	peers = append(peers, unlikely...)
	type response struct {
		data []byte
		err  error
	}
	responses := make(chan response, len(peers))
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var failure error = errNoCopy
	for waiting := len(peers); waiting > 0; {
		if len(peers) > 0 {
			node := peers[0]
			peers = peers[1:]
			running.Go(func() {
				data, err := s.call(ctx, node, methodRead, peerRequest{Object: object})
				responses <- response{data, err}
			})
		}
		select {
		case <-time.After(hedgeDelay):
		case r := <-responses:
			if waiting--; r.err == nil && verify(r.data) == nil {
				return r.data, nil
			}
			if r.err != nil && !hasCode(r.err, rpc.CodeNotFound) {
				failure = fmt.Errorf("no reachable server has it: %w", r.err)
			}
		}
	}
	return nil, failure
}
