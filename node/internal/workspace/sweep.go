package workspace

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/blobs"
	"holdfast/node/internal/workdir"
	"holdfast/node/internal/workspace/copystore"
	"holdfast/node/internal/workspace/savefile"
	"holdfast/node/rpc"
)

// What servers ask of the node that has a copy.
const (
	methodCopies  = "workspace.copies"
	methodRecover = "workspace.recover"
	methodUnsaved = "workspace.unsaved"
)

func (s *Service) serveCopies() {
	s.serveLayers()
	s.host.RPC.Handle(methodCopies, func(_ context.Context, _ string, body []byte) (any, error) {
		var discard []copystore.Info
		if err := rpc.Decode(body, &discard); err != nil {
			return nil, err
		}
		return s.localCopies(discard)
	})
	s.host.RPC.Handle(methodUnsaved, func(context.Context, string, []byte) (any, error) { return s.localUnsaved(), nil })
	s.host.RPC.HandleStream(methodRecover, func(ctx context.Context, _ string, body []byte, conn net.Conn) {
		defer conn.Close()
		var req recovery
		if rpc.Decode(body, &req) == nil {
			s.sendCopy(ctx, req, conn)
		}
	})
}

// localCopies discards some copies and lists the rest.
func (s *Service) localCopies(discard []copystore.Info) ([]copystore.Info, error) {
	for _, c := range discard {
		s.copies.Remove(c)
	}
	return s.copies.List()
}

func (s *Service) copiesOn(ctx context.Context, node fsm.NodeID, discard []copystore.Info) (list []copystore.Info, err error) {
	if string(node) == s.host.NodeID {
		return s.localCopies(discard)
	}
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	err = s.host.Peers.Call(ctx, string(node), methodCopies, discard, &list)
	return list, err
}

// sweep recovers the copies on a node that may hold unsaved changes, and removes those
// that no workspace needs. It looks again while one of them is still in use.
func (s *Service) sweep(ctx context.Context, node fsm.NodeID) error {
	for range 30 {
		list, err := s.copiesOn(ctx, node, nil)
		if err == nil && len(list) > 0 { // the state must know of every copy that is listed
			err = s.host.Barrier(ctx)
		}
		if err != nil {
			return fmt.Errorf("list the workspaces on node %s: %w", node, err)
		}
		view, needed, again := s.host.State.View(), map[string]bool{}, false
		var failed error
		for row := range fsm.WorkspaceStates.Scan(view, "", "") {
			needed[row.Copy.ID] = true
			for _, left := range row.Left {
				if needed[left.ID] = true; left.Node == node && !left.Kept {
					w, _ := fsm.Workspaces.Get(view, row.Namespace+"/"+row.Name)
					if err := s.recoverCopy(ctx, w, row, left); err != nil {
						failed = fmt.Errorf("recover the files of workspace %s from node %s: %w", w.Key(), node, err)
					} else {
						again = true // to remove it
					}
				}
			}
		}
		if list = slices.DeleteFunc(list, func(c copystore.Info) bool { return needed[c.ID] }); len(list) > 0 {
			again = true
			_, err = s.copiesOn(ctx, node, slices.DeleteFunc(list, func(c copystore.Info) bool { return c.Busy }))
		}
		if err = cmp.Or(err, s.sweepLayers(ctx, node), failed); err != nil || !again {
			return err
		}
		select {
		case <-time.After(tendInterval):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// recovery asks for the files of a copy.
type recovery struct {
	Copy     string          `cbor:"1,keyasint"`
	Writable bool            `cbor:"2,keyasint,omitempty"`
	Size     int64           `cbor:"3,keyasint"`
	Format   savefile.Format `cbor:"4,keyasint,omitempty"`
}

// recovered is a frame of the response: a chunk, or the end.
type recovered struct {
	Data    []byte       `cbor:"1,keyasint,omitempty"`
	Chunks  []blob.Chunk `cbor:"2,keyasint,omitempty"` // none if the copy is gone
	Entries int          `cbor:"3,keyasint,omitempty"`
	Error   string       `cbor:"4,keyasint,omitempty"`
	Partial bool         `cbor:"5,keyasint,omitempty"` // the copy has files that no save can hold
}

func (s *Service) sendCopy(ctx context.Context, req recovery, conn net.Conn) {
	end, err := s.packCopy(ctx, req, func(_ blob.Chunk, data []byte) error { return rpc.WriteFrame(conn, recovered{Data: data}) })
	if err != nil {
		end.Error = strings.ToValidUTF8(err.Error(), "?")
	}
	if rpc.WriteFrame(conn, end) == nil {
		_, _ = conn.Read(make([]byte, 1)) // the server closes first: closing during a write would drop the end
	}
}

func (s *Service) packCopy(ctx context.Context, req recovery, put func(blob.Chunk, []byte) error) (recovered, error) {
	closed := copystore.ClosedCopy{ID: req.Copy, SizeBytes: req.Size, Writable: req.Writable}
	result, err := s.copies.Capture(ctx, closed, copystore.CaptureOptions{Format: req.Format, Put: put})
	if errors.Is(err, copystore.ErrNotFound) {
		return recovered{}, nil
	}
	return recovered{Chunks: result.Chunks, Entries: result.Entries, Partial: result.Skipped.Count > 0}, err
}

// fetchCopy stores the chunks of a copy on a server.
func (s *Service) fetchCopy(ctx context.Context, namespace string, node fsm.NodeID, req recovery) (recovered, error) {
	put := func(c blob.Chunk, data []byte) error {
		return blobs.Feature.Of(s.host).PutChunk(ctx, namespace, c.Digest, data)
	}
	if string(node) == s.host.NodeID {
		return s.packCopy(ctx, req, put)
	}
	conn, err := s.host.Bulk.Stream(ctx, string(node), methodRecover, req)
	if err != nil {
		return recovered{}, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	for {
		var f recovered
		err := cmp.Or(conn.SetReadDeadline(time.Now().Add(time.Minute)), rpc.ReadFrame(conn, &f))
		if err == nil && f.Error != "" {
			err = errors.New(f.Error)
		}
		if err != nil || len(f.Data) == 0 {
			return f, err
		}
		if err := put(blob.ChunkOf(f.Data), f.Data); err != nil {
			return f, err
		}
	}
}

// recoverCopy makes a named save of a copy that a workspace has left behind.
func (s *Service) recoverCopy(ctx context.Context, w fsm.Workspace, row fsm.WorkspaceState, left fsm.WorkspaceCopy) error {
	var spec fsm.Spec
	if err := fsm.Unmarshal(row.Spec, &spec); err != nil {
		return err
	}
	end, err := s.fetchCopy(ctx, w.Namespace, left.Node, recovery{left.ID, spec.Writable, workdir.Bytes(&spec), saveFormat(s.host)})
	if err != nil {
		return err
	}
	cmd := fsm.RecoverWorkspace{Key: w.Key(), Copy: left.ID, Name: fmt.Sprintf("%.44s-recovered-%.8s", w.Name, strings.ToLower(left.ID))}
	if len(end.Chunks) > 0 {
		b, err := blobs.Feature.Of(s.host).Compose(ctx, w.Namespace, end.Chunks)
		if err != nil {
			return err
		}
		cmd.Blob, cmd.Same = b.Digest, b.Digest == left.Blob || left.Blob == "" && end.Entries == 0
		if cmd.Keep = end.Partial; cmd.Same && cmd.Keep { // a save would add nothing, but the rollback did lose files
			cmd.Blob, cmd.Same = "", false
		}
	}
	r, err := s.host.Propose(ctx, "node:"+s.host.NodeID, fsm.CmdRecoverWorkspace, cmd)
	if err == nil && r.Count > 0 {
		emit(s.host, "workspace.recovered", client.SeverityInfo, w, "the files from its old node are in the named save "+cmd.Name)
	}
	if err == nil && cmd.Keep {
		emit(s.host, "workspace.recovered", client.SeverityWarning, w, "files that no save can hold are "+keptAt(left))
	}
	return err
}

func keptAt(c fsm.WorkspaceCopy) string {
	return fmt.Sprintf("kept in workspaces/%s%s on node %s, where an admin can read them", c.ID, copystore.VolumeSuffix, c.Node)
}

// localUnsaved returns for how long each workspace on this node may have had unsaved changes.
func (s *Service) localUnsaved() map[fsm.TaskID]time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	ages := map[fsm.TaskID]time.Duration{}
	for _, in := range s.workspaces() {
		if since := cmp.Or(in.savingSince, in.unsavedSince); !since.IsZero() {
			ages[in.Key.Task] = max(time.Since(since), 1)
		} else {
			ages[in.Key.Task] = 0
		}
	}
	return ages
}

// Unsaved asks nodes for the age of their workspaces' unsaved changes, which is zero if
// there are none. It leaves out those of nodes that do not respond at once.
func (s *Service) Unsaved(ctx context.Context, nodes map[fsm.NodeID]bool) map[fsm.TaskID]time.Duration {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	all := s.localUnsaved()
	var mu sync.Mutex
	var calls sync.WaitGroup
	for node := range nodes {
		calls.Go(func() {
			var ages map[fsm.TaskID]time.Duration
			if string(node) != s.host.NodeID && s.host.Peers.Call(ctx, string(node), methodUnsaved, struct{}{}, &ages) == nil {
				mu.Lock()
				defer mu.Unlock()
				maps.Copy(all, ages)
			}
		})
	}
	calls.Wait()
	return all
}
