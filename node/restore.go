package node

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"

	"holdfast/client"
	"holdfast/consensus/storage"
	"holdfast/fsm"
	"holdfast/node/api"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/rpc"
)

// SaveSnapshot writes a portable snapshot of this node's state.
func (b backend) SaveSnapshot(_ context.Context, w io.Writer) error {
	s := b.n.state.Snapshot()
	defer s.Release()
	_, err := s.WritePortable(w)
	return err
}

// RestoreSnapshot replaces the tasks, API tokens and settings of the cluster
// by those of a portable snapshot, on every node.
func (b backend) RestoreSnapshot(ctx context.Context, r io.Reader) error {
	_, err := b.RestoreFor(ctx, &pipeline.Caller{Principal: "node:" + b.n.id}, r, client.RestoreOptions{})
	return err
}

// restoreRequest opens the stream to the leader. Releases before 0.12.0 neither send nor read it.
type restoreRequest struct {
	Principal   string `cbor:"1,keyasint,omitempty"`
	Source      string `cbor:"2,keyasint,omitempty"`
	KeepRevoked bool   `cbor:"3,keyasint,omitempty"`
	KeepEnded   bool   `cbor:"4,keyasint,omitempty"`
}

// RestoreFor is RestoreSnapshot for a caller, with options. An older leader gives no report.
func (b backend) RestoreFor(ctx context.Context, c *pipeline.Caller, r io.Reader, o client.RestoreOptions) (*client.RestoreReport, error) {
	n := b.n
	if o.KeepRevoked { // an older leader would ignore it
		if err := n.state.RequireLevel(fsm.KeepRevokedLevel, "keeping revoked access revoked").Err(); err != nil {
			return nil, err
		}
	}
	if o.KeepEnded {
		if err := n.state.RequireLevel(fsm.KeepEndedLevel, "keeping the results of ended work").Err(); err != nil {
			return nil, err
		}
	}
	req := restoreRequest{Principal: c.Principal, Source: c.Source, KeepRevoked: o.KeepRevoked, KeepEnded: o.KeepEnded}
	leader := n.group.Leader()
	switch {
	case leader.Self:
		return n.restoreHere(ctx, r, req)
	case leader.ID == "":
		return nil, api.ErrNoLeader
	}
	conn, err := n.bulk.Stream(ctx, leader.ID, methodRestore, req)
	if err != nil {
		return nil, apiError(unreachable(err))
	}
	defer func() { _ = conn.Close() }()
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	if err := sendChunks(conn, r); err != nil {
		return nil, fmt.Errorf("send the snapshot to the leader: %w", err)
	}
	var a restoreAnswer
	if err := rpc.ReadFrame(conn, &a); err != nil {
		return nil, fmt.Errorf("%w: the leader's response to the restore: %w", api.ErrUnknownOutcome, err)
	}
	return a.Report, a.err()
}

// restoreChunk carries a snapshot to the leader; an empty one ends it, so that
// a broken stream is never taken for a whole snapshot.
type restoreChunk struct {
	Bytes []byte `cbor:"1,keyasint,omitempty"`
}

type restoreAnswer struct {
	Invalid bool       `cbor:"1,keyasint,omitempty"`
	Problem string     `cbor:"2,keyasint,omitempty"`
	Err     *rpc.Error `cbor:"3,keyasint,omitempty"` // of the kinds in restoreCodes

	Report *client.RestoreReport `cbor:"510,keyasint,omitempty"`
}

// restoreCodes carry to the asking node why its restore failed, where a client can
// make something of it.
var restoreCodes = []struct {
	kind error
	code rpc.Code
}{
	{api.ErrUnknownOutcome, rpc.CodeUnknown},
	{api.ErrNoLeader, rpc.CodeUnavailable},
	{api.ErrStopping, rpc.CodeUnavailable},
	{api.ErrOverloaded, rpc.CodeOverloaded},
	{api.ErrConflict, rpc.CodeInvalid},
}

func answerRestore(err error) restoreAnswer {
	if err == nil {
		return restoreAnswer{}
	}
	a := restoreAnswer{Invalid: errors.Is(err, api.ErrInvalid), Problem: err.Error()}
	for _, c := range restoreCodes {
		if errors.Is(err, c.kind) {
			a.Err = rpc.Errorf(c.code, "%s", strings.TrimPrefix(a.Problem, c.kind.Error()+": "))
			break
		}
	}
	return a
}

func (a restoreAnswer) err() error {
	switch {
	case a.Err != nil:
		return apiError(a.Err)
	case a.Problem == "":
		return nil
	case a.Invalid:
		return fmt.Errorf("%w: %s", api.ErrInvalid, a.Problem)
	}
	return errors.New(a.Problem)
}

const restoreChunkBytes = 256 << 10

func sendChunks(w io.Writer, r io.Reader) error {
	buf := make([]byte, restoreChunkBytes)
	for {
		n, err := io.ReadFull(r, buf)
		if n > 0 {
			if err := rpc.WriteFrame(w, restoreChunk{buf[:n]}); err != nil {
				return err
			}
		}
		switch {
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
			return rpc.WriteFrame(w, restoreChunk{})
		case err != nil:
			return err
		}
	}
}

// chunkReader reads what sendChunks sends.
type chunkReader struct {
	r    io.Reader
	rest []byte
	done bool
}

func (c *chunkReader) Read(b []byte) (int, error) {
	for len(c.rest) == 0 {
		if c.done {
			return 0, io.EOF
		}
		var next restoreChunk
		if err := rpc.ReadFrame(c.r, &next); err != nil {
			if errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			return 0, err
		}
		c.rest, c.done = next.Bytes, len(next.Bytes) == 0
	}
	n := copy(b, c.rest)
	c.rest = c.rest[n:]
	return n, nil
}

// serveRestore is the leader's end.
func (n *Node) serveRestore(ctx context.Context, peer string, body []byte, conn net.Conn) {
	var req restoreRequest
	var report *client.RestoreReport
	err := rpc.Decode(body, &req)
	if err == nil {
		req.Principal = cmp.Or(req.Principal, "node:"+peer)
		report, err = n.restoreHere(ctx, &chunkReader{r: conn}, req)
	}
	if err != nil {
		n.log.Warn("restore failed", "asked-by", peer, "error", err)
	}
	response := answerRestore(err)
	response.Report = report
	if err := rpc.WriteFrame(conn, response); err != nil {
		n.log.Debug("restore's outcome not sent", "peer", peer, "error", err)
	}
}

// restoreHere merges the portable snapshot with this cluster's identity and
// has raft replace the state by it. Both snapshots can be large and hold
// secrets, so that they wait on disk, sealed under keys that only this process
// knows.
func (n *Node) restoreHere(ctx context.Context, r io.Reader, req restoreRequest) (*client.RestoreReport, error) {
	sent, err := newSpool(string(n.folder))
	if err != nil {
		return nil, fmt.Errorf("restore: %w", err)
	}
	defer sent.close()
	if err := storage.Spare(string(n.folder), 0); err != nil {
		return nil, fmt.Errorf("restore: %w", err)
	}
	err = sent.fill(func(w io.Writer) error { _, err := io.Copy(w, r); return err })
	if err != nil {
		return nil, fmt.Errorf("restore: receive the snapshot: %w", err)
	}
	merged, err := newSpool(string(n.folder))
	if err != nil {
		return nil, fmt.Errorf("restore: %w", err)
	}
	defer merged.close()
	// What is assigned or acknowledged from here on the new state does not know. So
	// nothing is, and nobody who sends slowly or goes away makes this longer.
	ctx = context.WithoutCancel(ctx)
	release, err := n.leader.Loop.Hold(ctx)
	if err != nil {
		return nil, fmt.Errorf("restore: %w", err)
	}
	defer release()
	term, release, err := n.group.Hold(ctx)
	if err != nil {
		return nil, apiError(fmt.Errorf("restore: %w", err))
	}
	defer release()
	var outcome fsm.RestoreOutcome
	err = merged.fill(func(w io.Writer) (err error) {
		outcome, err = n.state.MergePortableWith(sent, w, fsm.RestoreOptions{KeepRevoked: req.KeepRevoked, KeepEnded: req.KeepEnded})
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("%w: %w", api.ErrInvalid, err)
	}
	n.log.Warn("replacing the cluster's state by a snapshot", "bytes", merged.size)
	report := reportOf(outcome)
	err = apiError(n.group.Restore(ctx, term, merged.size, merged))
	if errors.Is(err, api.ErrUnknownOutcome) {
		n.auditRestore(req, report, "unknown")
	}
	if err != nil {
		return nil, err
	}
	n.auditRestore(req, report, "ok")
	return report, nil
}

// spool is a sealed temporary file that can be read more than once.
type spool struct {
	file   *os.File
	key    []byte
	size   int64 // of the plaintext
	offset int64
	follow *storage.SealFollower
}

const spoolLabel = "holdfast/spool/v1"

func newSpool(dir string) (*spool, error) {
	f, err := os.CreateTemp(dir, "restore-*.tmp")
	if err != nil {
		return nil, err
	}
	// Nobody else opens it, and a crash must leave nothing.
	if err := os.Remove(f.Name()); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	key := make([]byte, storage.KeySize)
	if _, err := rand.Read(key); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return &spool{file: f, key: key}, nil
}

func (s *spool) fill(write func(io.Writer) error) error {
	seal, err := storage.NewSealWriter(s.file, s.key, spoolLabel)
	if err != nil {
		return err
	}
	count := &countingWriter{w: seal}
	if err := errors.Join(write(count), seal.Close()); err != nil {
		return err
	}
	s.size = count.n
	s.follow = storage.NewSealFollower(s.file, s.key, spoolLabel)
	return nil
}

func (s *spool) Read(b []byte) (int, error) {
	if s.offset >= s.size {
		return 0, io.EOF
	}
	n, err := s.follow.ReadAt(b, s.offset)
	s.offset += int64(n)
	return n, err
}

func (s *spool) Seek(offset int64, whence int) (int64, error) {
	switch whence {
	case io.SeekCurrent:
		offset += s.offset
	case io.SeekEnd:
		offset += s.size
	}
	if offset < 0 || offset > s.size {
		return 0, fmt.Errorf("seek to %d of %d bytes", offset, s.size)
	}
	s.offset = offset
	return offset, nil
}

func (s *spool) close() { _ = s.file.Close() }

type countingWriter struct {
	w io.Writer
	n int64
}

func (c *countingWriter) Write(b []byte) (int, error) {
	n, err := c.w.Write(b)
	c.n += int64(n)
	return n, err
}

// checkSnapshot reads a snapshot into a state of its own, so that a bad one is
// refused before any node replaces its state by it.
func (n *Node) checkSnapshot(r io.Reader) error { return n.newState().Restore(r) }

// unreachable turns a failed dial into a definite "cannot do it now".
func unreachable(err error) error {
	var remote *rpc.Error
	if errors.As(err, &remote) {
		return err
	}
	return &rpc.Error{Code: rpc.CodeUnavailable, Message: err.Error()}
}
