package blobs

import (
	"context"
	"crypto/rand"
	"encoding/hex"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/pipeline"
)

// This file has a server's part in packs; see fsm.PutPack. Neither a pack's digest nor its key
// leaves the servers, so a blob is unreadable once its own row is gone.

const (
	// packBytes and packOutputs make a pack full. A read of one blob loads the whole pack.
	packBytes   = 256 << 10
	packOutputs = 128
	// cachedPacks lets a job's outputs be read in order, although its batches ran on many nodes.
	cachedPacks = 32
)

// smallOutputs is the whole archive of an attempt's outputs.
type smallOutputs struct {
	Ref  attempt.Ref `cbor:"1,keyasint"`
	Data sharedBytes `cbor:"2,keyasint"`
}

var sendPack = DefineMethod("pack", func(ctx context.Context, s *Store, task *attempt.Task, list []smallOutputs) ([]attempt.Ref, error) {
	return s.putPack(ctx, task, list)
}).WhileStopping()

// putPack stores the outputs of attempts of the caller's step and node, and returns those that it has recorded.
func (s *Store) putPack(ctx context.Context, caller *attempt.Task, list []smallOutputs) (recorded []attempt.Ref, _ error) {
	state, namespace := s.host.State, caller.Namespace()
	content, spans := layOutPack(state, caller, list)
	if len(spans) == 0 {
		return nil, nil
	}
	if err := s.checkChunkLimit(namespace, len(spans)+1); err != nil {
		return nil, err
	}
	err := s.putChunk(ctx, namespace, blob.ChunkOf(content).Digest, content, func(ctx context.Context, put fsm.PutBlob) error {
		return s.propose(ctx, fsm.CmdPutPack, fsm.PutPack{Put: put, Outputs: spans})
	})
	if err != nil {
		return nil, err
	}
	for _, span := range spans {
		files, _ := fsm.StoredFiles.Get(state, fsm.TaskFiles{Namespace: namespace, Task: span.Task}.Key()) // FilesOf hides an early task's
		if files.Attempt == span.Attempt && files.Outputs == span.Digest {
			recorded = append(recorded, attempt.Ref{Task: span.Task, Attempt: span.Attempt})
		}
	}
	return recorded, nil
}

// layOutPack leaves out outputs that are stored as a chunk already, because an ordinary save
// checks that their object still exists.
func layOutPack(state *fsm.State, caller *attempt.Task, list []smallOutputs) (content []byte, spans []fsm.PackedOutputs) {
	content = []byte(rand.Text()) // so that nobody can derive the pack's digest
	limit := len(content) + packBytes
	offsets := map[string]int{}
	for _, o := range list[:min(len(list), packOutputs)] {
		if len(content) >= limit || len(o.Data) > fsm.MaxPackedBytes || caller.Sibling(state, o.Ref) == nil {
			continue
		}
		digest := blob.ChunkOf(o.Data).Digest
		if b, exists := fsm.Blobs.Get(state, caller.Namespace()+"/"+digest); exists && b.Pack == "" {
			continue
		}
		if _, placed := offsets[digest]; !placed {
			offsets[digest] = len(content)
			content = append(content, o.Data...)
		}
		spans = append(spans, fsm.PackedOutputs{Task: o.Ref.Task, Attempt: o.Ref.Attempt, Digest: digest, Offset: int64(offsets[digest]), Size: int64(len(o.Data))})
	}
	return content, spans
}

// loadPacked is load for a blob in a pack.
func (s *Store) loadPacked(ctx context.Context, dst []byte, b fsm.Blob) ([]byte, error) {
	pack, listed := fsm.Blobs.Get(s.host.State, b.Namespace+"/"+b.Pack)
	if !listed { // the error of Stat would name the pack
		return nil, pipeline.Errorf(client.CodeUnavailable, "blob %.12s has just been moved or deleted: try again", b.Digest)
	}
	loaded, err := s.unpacking.begin(ctx, pack.Object)
	if err != nil {
		return nil, err
	}
	defer loaded()
	content, cached := s.packs.Get(pack.Object)
	if !cached {
		content, err = s.loadChunk(ctx, nil, pack, forUser(pack))
		if err != nil {
			return nil, err
		}
		s.packs.Add(pack.Object, content)
	}
	return append(dst[:0], content[b.Offset:b.Offset+b.Size]...), nil
}

// sealPacked encrypts a blob from a pack with its own key, so that a worker of any release reads it as a chunk.
func (s *Store) sealPacked(ctx context.Context, b fsm.Blob) ([]byte, error) {
	plain, err := s.loadPacked(ctx, nil, b)
	if err != nil {
		return nil, err
	}
	part, err := s.part(b)
	if err != nil {
		return nil, err
	}
	return part.seal(plain)
}

// packedObject names the result of sealPacked, given the blob's key. No server has a file of that name.
func packedObject(key []byte) string { return hex.EncodeToString(mac(key, "packed")[:16]) }
