package blobs

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"

	"holdfast/client"
	"holdfast/fsm"
	s3 "holdfast/internal/bucket"
	"holdfast/internal/stall"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/lib/transfer"
)

// Manifest lets a node read one blob with Fetch. It contains keys, so a server
// gives it only to a node whose attempt needs that blob.
type Manifest struct {
	Parts      []Part `cbor:"1,keyasint"`
	Size       int64  `cbor:"2,keyasint"`
	CacheBytes int64  `cbor:"3,keyasint"` // worker-only nodes cannot read settings
}

// Manifest describes a blob.
func (s *Store) Manifest(ctx context.Context, namespace, digest string) (Manifest, error) {
	b, err := s.Stat(ctx, namespace, digest)
	if err != nil {
		return Manifest{}, err
	}
	m := Manifest{Size: b.Size, CacheBytes: cacheSetting.Get(s.host.State).bytes()}
	if b.Pack != "" {
		m.CacheBytes = 0 // a cache drops the objects that no row names
	}
	keys := map[string][]byte{}
	for digest := range b.Chunks() {
		chunk, err := s.Stat(ctx, namespace, digest)
		if err != nil {
			return m, err
		}
		if keys[chunk.KeyID] == nil {
			if keys[chunk.KeyID], err = s.openKey(chunk.KeyID); err != nil {
				return m, err
			}
		}
		part := partOf(chunk, keys[chunk.KeyID])
		part.Direct = s.readDirectly(chunk)
		m.Parts = append(m.Parts, part)
	}
	return m, nil
}

// Open reads a blob on a server, from an offset. It loads the first chunk at once.
func (s *Store) Open(ctx context.Context, namespace, digest string, offset int64) (io.Reader, error) {
	m, err := s.Manifest(ctx, namespace, digest)
	if err != nil {
		return nil, err
	}
	r := &reader{parts: m.Parts, load: func(dst []byte, p Part) ([]byte, error) {
		return s.load(ctx, dst, namespace, p.Digest)
	}}
	for len(r.parts) > 0 && offset >= r.parts[0].Size {
		offset, r.parts = offset-r.parts[0].Size, r.parts[1:]
	}
	if len(r.parts) > 0 {
		if err := r.next(); err != nil {
			return nil, err
		}
		r.rest = r.rest[offset:]
	}
	return r, nil
}

// reader returns only bytes of chunks that have been verified.
type reader struct {
	parts     []Part
	load      func(dst []byte, p Part) ([]byte, error)
	buf, rest []byte
}

func (r *reader) next() (err error) {
	if len(r.parts) == 0 {
		return io.EOF
	}
	consumed := r.buf
	r.buf, r.rest = nil, nil // a reader that waits for its turn holds no memory
	if r.buf, err = r.load(consumed, r.parts[0]); err == nil {
		r.rest, r.parts = r.buf, r.parts[1:]
	}
	return err
}

func (r *reader) Read(p []byte) (int, error) {
	for len(r.rest) == 0 {
		if err := r.next(); err != nil {
			return 0, err
		}
	}
	n := copy(p, r.rest)
	r.rest = r.rest[n:]
	return n, nil
}

// WriteTo saves io.Copy a buffer.
func (r *reader) WriteTo(w io.Writer) (total int64, _ error) {
	for {
		n, err := writeInPieces(w, r.rest)
		if total, r.rest = total+int64(n), r.rest[n:]; err != nil || len(r.parts) == 0 {
			return total, err
		}
		if err := r.next(); err != nil {
			return total, err
		}
	}
}

// loadLocal reports whether read has accepted a copy of a chunk on this node's disk. It deletes a damaged copy.
func (s *Store) loadLocal(p Part, read func(object *os.File) error) bool {
	for _, dir := range []directory{s.objects, s.cache.directory} {
		f, err := os.Open(dir.path(p.Object))
		if err != nil {
			continue
		}
		err = read(f)
		if f.Close(); err == nil {
			s.cache.used(p.Object, s.host.Now())
			return true
		}
		if _, unreadable := errors.AsType[*fs.PathError](err); unreadable {
			continue
		}
		s.host.Log.Warn("deleting a damaged copy of a blob", "file", dir.path(p.Object), "error", err)
		dir.remove(p.Object)
	}
	return false
}

// openLocal is loadLocal for a chunk's content, in dst if that is large enough.
func (s *Store) openLocal(dst []byte, p Part) (content []byte, ok bool) {
	var plain []byte
	intact := s.loadLocal(p, func(object *os.File) (err error) {
		plain, err = p.open(dst, object)
		return err
	})
	return plain, intact
}

// SealedChunk returns the ciphertext of a chunk on a server.
func (s *Store) SealedChunk(ctx context.Context, namespace, digest string) ([]byte, error) {
	return s.readCurrent(ctx, namespace, digest, func(b fsm.Blob) ([]byte, error) {
		if b.Pack != "" {
			return s.sealPacked(ctx, b)
		}
		return s.loadSealed(ctx, b, forUser(b))
	})
}

// readCurrent calls read with a chunk's row. Before it reports the chunk as lost, it checks that
// the row is current: the chunk may have been stored again, or moved, while this replica was behind.
func (s *Store) readCurrent(ctx context.Context, namespace, digest string, read func(fsm.Blob) ([]byte, error)) ([]byte, error) {
	b, err := s.Stat(ctx, namespace, digest)
	if err != nil {
		return nil, err
	}
	tried := s.placeOf(b)
	data, readErr := read(b)
	failure, ok := errors.AsType[*pipeline.Error](readErr)
	if !ok || failure.Code != client.CodeNotFound {
		return data, readErr
	}
	_ = s.barrier(ctx) // without a leader, this replica's row decides
	b, listed := fsm.Blobs.Get(s.host.State, b.Key())
	if !listed || s.placeOf(b) == tried {
		return nil, readErr
	}
	return read(b)
}

// placeOf names the object that holds a chunk, or its pack.
func (s *Store) placeOf(b fsm.Blob) string {
	if b.Pack != "" {
		b, _ = fsm.Blobs.Get(s.host.State, b.Namespace+"/"+b.Pack)
	}
	return b.S3Dir + "/" + b.Object
}

func forUser(b fsm.Blob) rpc.Load { return rpc.Load{Namespace: b.Namespace, Bytes: b.Size} }

func inBackground(b fsm.Blob) rpc.Load { return rpc.Load{Bytes: b.Size, Background: true} }

// load returns the content of a chunk on a server, in dst if that is large enough.
func (s *Store) load(ctx context.Context, dst []byte, namespace, digest string) ([]byte, error) {
	return s.readCurrent(ctx, namespace, digest, func(b fsm.Blob) ([]byte, error) {
		if b.Pack != "" {
			return s.loadPacked(ctx, dst, b)
		}
		return s.loadChunk(ctx, dst, b, forUser(b))
	})
}

// loadChunk returns the content of an intact copy of a chunk, in dst if that is large enough.
func (s *Store) loadChunk(ctx context.Context, dst []byte, b fsm.Blob, load rpc.Load) ([]byte, error) {
	p, err := s.part(b)
	if err != nil {
		return nil, err
	}
	defer stall.Pause(ctx)()
	plain, ok := s.openLocal(dst, p)
	if ok {
		return plain, nil
	}
	_, err = s.loadRemote(ctx, b, load, func(sealed []byte) (err error) {
		plain, err = p.open(dst, bytes.NewReader(sealed))
		return err
	})
	return plain, err
}

// loadSealed returns an intact copy of a chunk's object.
func (s *Store) loadSealed(ctx context.Context, b fsm.Blob, load rpc.Load) ([]byte, error) {
	p, err := s.part(b)
	if err != nil {
		return nil, err
	}
	defer stall.Pause(ctx)()
	var sealed []byte
	intact := s.loadLocal(p, func(object *os.File) (err error) {
		if sealed, err = readSealed(object, p.Size); err != nil {
			return err
		}
		return p.authenticate(sealed)
	})
	if intact {
		return sealed, nil
	}
	return s.loadRemote(ctx, b, load, p.authenticate)
}

// loadRemote finds a copy that passes verify on another server or in the bucket. A voter stores one that it lacks.
func (s *Store) loadRemote(ctx context.Context, b fsm.Blob, load rpc.Load, verify func(sealed []byte) error) (sealed []byte, _ error) {
	ctx, cancel := stall.Watch(ctx, stallTimeout)
	defer cancel()
	release, err := s.host.Transfers.Turn(ctx, transfer.Copying, load)
	if err != nil {
		return nil, err
	}
	defer release()
	switch {
	case b.S3Dir != "":
		sealed, err = s.getS3(ctx, b, verify)
	case s.isVoter():
		sealed, err = s.copyHere(ctx, b.Object, load, verify)
	default:
		sealed, err = s.fromPeers(ctx, b.Object, load, verify)
	}
	switch _, awaited := fsm.AwaitedChunks.Get(s.host.State, b.Key()); {
	case errors.Is(err, errNoCopy) && awaited:
		err = pipeline.Errorf(client.CodeNotFound, "chunk %.12s has been missing since a restore: run 'holdfast backup restore --content-only'", b.Digest)
	case errors.Is(err, s3.ErrArchived):
		err = pipeline.Errorf(client.CodeNotFound, "chunk %.12s: %v; or upload the content again", b.Digest, err)
	case errors.Is(err, errNoCopy):
		err = pipeline.Errorf(client.CodeNotFound, "every copy of chunk %.12s is missing or damaged: upload the content again, or rerun the task that made it", b.Digest)
	case err != nil:
		err = pipeline.Errorf(client.CodeUnavailable, "read chunk %.12s: %v", b.Digest, stall.Explain(ctx, err))
	}
	return sealed, err
}

// copyHere is fromPeers for a voter, which may already be receiving the object.
func (s *Store) copyHere(ctx context.Context, object string, load rpc.Load, verify func([]byte) error) ([]byte, error) {
	arrived, err := s.copying.begin(ctx, object)
	if err != nil {
		return nil, err
	}
	defer arrived()
	sealed, err := os.ReadFile(s.objects.path(object))
	if err == nil && verify(sealed) == nil {
		return sealed, nil
	}
	if sealed, err = s.fromPeers(ctx, object, load, verify); err == nil {
		_ = s.keep(object, sealed) // repair retries and reports
	}
	return sealed, err
}

func (s *Store) isVoter() bool { return slices.Contains(s.Voters(), s.host.NodeID) }

// Outputs returns the tar of a task's declared outputs.
func (s *Store) Outputs(namespace string, task fsm.TaskID) (fsm.Blob, bool) {
	files, _ := s.host.State.FilesOf(namespace, task)
	return fsm.Blobs.Get(s.host.State, namespace+"/"+files.Outputs)
}
