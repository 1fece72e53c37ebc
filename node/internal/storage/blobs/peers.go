package blobs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"slices"
	"syscall"
	"time"

	"holdfast/internal/stall"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/lib/transfer"
)

// Methods between servers.
const (
	// methodWrite is a stream: the object follows the request, and an *rpc.Error or nil comes
	// back. The receiver needs no turn, because the bytes go straight to its disk.
	methodWrite = "blobs.write"
	methodRead  = "blobs.read"
	methodHas   = "blobs.has"
	methodSpace = "blobs.space"
)

type peerRequest struct {
	Object string `cbor:"1,keyasint,omitempty"`
	Size   int64  `cbor:"3,keyasint,omitempty"`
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

func (s *Store) receiveObject(ctx context.Context, _ string, body []byte, stream net.Conn) {
	var req peerRequest
	if rpc.Decode(body, &req) != nil || req.Size < 0 || req.Size > rpc.MaxFrameBytes {
		return
	}
	ctx, cancel := stall.Watch(ctx, stallTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, func() { _ = stream.SetDeadline(time.Unix(1, 0)) })()
	arrived, _ := s.copying.tryBegin(req.Object)
	defer arrived()
	content := io.LimitReader(stall.Reader(ctx, stream), req.Size)
	receive := func(file io.Writer) error {
		_, err := io.CopyN(file, content, req.Size)
		return err
	}
	err := s.diskError(s.keepFrom(req.Object, receive, req.Size))
	_, _ = io.Copy(io.Discard, content) // the sender reads a refusal only after its last byte
	failure, ok := errors.AsType[*rpc.Error](err)
	if err != nil && !ok {
		failure = rpc.Errorf(rpc.CodeInternal, "%v", err)
	}
	_ = rpc.WriteFrame(stream, failure) // no response is a failure too
}

// sendObject makes an object durable on a server, which may be this one.
func (s *Store) sendObject(ctx context.Context, node, object string, sealed []byte) error {
	size := int64(len(sealed))
	if node == s.host.NodeID {
		write := func(file io.Writer) error {
			_, err := stall.Writer(ctx, file).Write(sealed)
			return err
		}
		return s.diskError(s.keepFrom(object, write, size))
	}
	stream, err := s.host.Bulk.Stream(ctx, node, methodWrite, peerRequest{Object: object, Size: size})
	if err != nil {
		return err
	}
	defer stream.Close()
	defer context.AfterFunc(ctx, func() { _ = stream.SetDeadline(time.Unix(1, 0)) })()
	sent, err := stall.Writer(ctx, stream).Write(sealed)
	s.host.Transfers.SentBytes.Add(int64(sent))
	if err != nil {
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
	case methodRead:
		data, err = os.ReadFile(s.objects.path(req.Object))
	case methodHas:
		_, err = os.Stat(s.objects.path(req.Object))
	case methodSpace:
		err = s.host.Disk.Ensure(req.Size)
	}
	return data, s.diskError(err)
}

// diskError gives a full disk and a missing file their codes.
func (s *Store) diskError(err error) error {
	switch {
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		return rpc.Errorf(rpc.CodeOverloaded, "the disk of node %s is full", s.nodeName(s.host.NodeID))
	case errors.Is(err, fs.ErrNotExist):
		return errNoCopy
	}
	return err
}

var errNoCopy = rpc.Errorf(rpc.CodeNotFound, "no intact copy")

func hasCode(err error, code rpc.Code) bool {
	e, ok := errors.AsType[*rpc.Error](err)
	return ok && e.Code == code
}

// ask calls methodHas or methodSpace on a server, which may be this one.
func (s *Store) ask(ctx context.Context, node, method string, req peerRequest) error {
	if node == s.host.NodeID {
		_, err := s.serve(method, req)
		return err
	}
	return s.host.Bulk.Call(ctx, node, method, req, nil)
}

// fromPeers returns the first copy of an object that passes verify.
func (s *Store) fromPeers(ctx context.Context, object string, load rpc.Load, verify func([]byte) error) ([]byte, error) {
	var likely, unlikely []string
	voters := s.Voters()
	for _, n := range s.host.State.Servers() {
		switch id := string(n.ID); {
		case id == s.host.NodeID || !n.Registered:
		case n.Lost || !slices.Contains(voters, id):
			unlikely = append(unlikely, id)
		default:
			likely = append(likely, id)
		}
	}
	var sealed sharedBytes
	call := transfer.Call{
		Transfer: rpc.Transfer{Method: methodRead, Load: load, Request: peerRequest{Object: object}, Response: &sealed},
		Verify: func() error {
			if verify(sealed) != nil {
				return errNoCopy
			}
			return nil
		},
	}
	var failure error = errNoCopy
	for _, servers := range [][]string{likely, unlikely} {
		if len(servers) == 0 {
			continue
		}
		call.Servers = servers
		err := s.host.Transfers.Call(ctx, s.host.Bulk, call)
		if err == nil {
			return sealed, nil
		}
		if !hasCode(err, rpc.CodeNotFound) {
			failure = fmt.Errorf("no reachable server has it: %w", err)
		}
	}
	return nil, failure
}
