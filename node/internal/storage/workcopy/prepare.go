package workcopy

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"

	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/internal/stall"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/lib/share"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/storage/workcopy/copystore"
	"holdfast/node/internal/storage/workdir"
)

// This file has a node unpack a named save before its first fork. The workspace may be gone
// by then, so a server sends the content, if the node asks for it with a frame.

const (
	methodPrepare = "workspace.prepare"

	// maxPreparations are under way or wait, on one server. Further saves are unpacked by their first fork.
	maxPreparations = 32
)

// prepareRequest offers a save to a node.
type prepareRequest struct {
	Namespace   string       `cbor:"1,keyasint"`
	Chunks      []blob.Chunk `cbor:"2,keyasint"`
	Reader      string       `cbor:"3,keyasint"`
	Source      string       `cbor:"4,keyasint"`
	Owners      bool         `cbor:"5,keyasint,omitempty"`
	VolumeBytes int64        `cbor:"6,keyasint"`
}

// preparation is a workspace as of the save that was named.
type preparation struct {
	fsm.WorkspaceRecord
	release func()
}

// preparer is a server's queue of preparations.
type preparer struct {
	places *share.Pool
	queue  chan preparation
}

func newPreparer() preparer {
	return preparer{places: share.NewPool("named saves being unpacked", maxPreparations), queue: make(chan preparation, maxPreparations)}
}

// PrepareForks has the node of a workspace unpack its last save in the background.
func (s *Service) PrepareForks(w fsm.WorkspaceRecord) {
	if !w.Home.Up() || w.Home.Draining || w.State.InMemory {
		return
	}
	release, err := s.preparer.places.TryTake(share.Claim{Namespace: w.Namespace})
	if err == nil {
		s.preparer.queue <- preparation{w, release}
	}
}

// offerSaves takes one preparation at a time, because nobody waits for them.
func (s *Service) offerSaves(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case next := <-s.preparer.queue:
			if err := s.offerSave(ctx, next.WorkspaceRecord); err != nil {
				s.host.Log.Debug("a named save was not sent ahead of its first fork", "workspace", next.Key(), "error", err)
			}
			next.release()
		}
	}
}

// offerSave is the server's side of methodPrepare. It returns when the node has finished.
func (s *Service) offerSave(ctx context.Context, w fsm.WorkspaceRecord) error {
	ctx, cancel := stall.Watch(ctx, streamStall)
	defer cancel()
	store := blobs.Feature.Of(s.host)
	manifest, err := store.Manifest(ctx, w.Namespace, w.Blob)
	spec := w.Spec()
	if err != nil || spec == nil || manifest.Size < copystore.MinLayerBytes {
		return err
	}
	view := s.host.State.View()
	req := prepareRequest{
		Namespace: w.Namespace, Reader: ReaderOf(view, w.Workspace), Source: SourceOf(view, w.Workspace),
		Owners: HasUsers(spec), VolumeBytes: workdir.Bytes(spec),
	}
	for _, part := range manifest.Parts {
		req.Chunks = append(req.Chunks, blob.Chunk{Digest: part.Digest, Size: part.Size})
	}
	conn, hangUp, err := dial(ctx, s, w.Home.ID, methodPrepare, req, s.receiveSave)
	if err != nil {
		return err
	}
	defer hangUp()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	var wanted bool
	if err := rpc.ReadFrame(conn, &wanted); err != nil {
		return fmt.Errorf("the node did not ask for it: %w", err)
	}
	content, err := store.Open(ctx, w.Namespace, w.Blob, 0)
	if err != nil {
		return err
	}
	if _, err := io.Copy(stall.Writer(ctx, conn), content); err != nil {
		return err
	}
	if _, err := io.Copy(io.Discard, conn); err != nil {
		return err
	}
	if err := s.host.Barrier(ctx); err != nil {
		return err
	}
	return s.sweepLayers(ctx, w.Home.ID) // the save may have been deleted meanwhile
}

func (s *Service) servePreparations() {
	s.host.RPC.HandleStream(methodPrepare, func(ctx context.Context, _ string, body []byte, conn net.Conn) {
		defer conn.Close()
		var req prepareRequest
		if rpc.Decode(body, &req) == nil {
			s.receiveSave(ctx, req, conn)
		}
	})
}

// receiveSave is the node's side of methodPrepare.
func (s *Service) receiveSave(ctx context.Context, req prepareRequest, conn net.Conn) {
	ctx, cancel := stall.Watch(ctx, streamStall)
	defer cancel()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	ask := func([]blob.Chunk) io.Reader {
		_ = rpc.WriteFrame(conn, true) // if this fails, so does reading
		return stall.Reader(ctx, conn)
	}
	digest, size := blob.Sum(req.Chunks)
	save := copystore.Save{Namespace: req.Namespace, Digest: digest, Size: size, Reader: req.Reader, Owners: req.Owners}
	save.Open = func() (copystore.Content, error) {
		return copystore.Content{Chunks: req.Chunks, Read: ask, Source: req.Source}, nil
	}
	err := s.Store.Prepare(ctx, save, req.VolumeBytes)
	if err != nil && !errors.Is(ctx.Err(), context.Canceled) {
		s.host.Log.Info("a named save will be unpacked by its first fork", "digest", digest, "error", err)
	}
}
