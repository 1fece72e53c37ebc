package results

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"holdfast/consensus/storage"
	"holdfast/fsm"
	"holdfast/internal/atomicfile"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/framework/worker/protocol"
)

const (
	partsLabel = "holdfast/result-parts/v1"
	// A part asks for space in steps that grow with it, because each question measures the disk.
	minAdmitBytes, maxAdmitBytes = 64 << 10, 16 << 20
)

// partFiles are the parts of one attempt.
type partFiles struct {
	namespace string
	names     []string
	bytes     int64
}

// partName is also the label of the file's stream, so that it cannot be read under another name.
func partName(key protocol.Key, kind string) string {
	return fmt.Sprintf("%s.%d.%s", key.Task, key.Attempt, kind)
}

// count adds to what an attempt has on the disk. name is "" for more bytes of a file that it has.
func (s *Store) count(key protocol.Key, namespace, name string, bytes int64) {
	s.sizes.Lock()
	defer s.sizes.Unlock()
	if s.parts == nil {
		s.parts = map[protocol.Key]*partFiles{}
	}
	files := s.parts[key]
	if files == nil {
		files = &partFiles{namespace: namespace}
		s.parts[key] = files
	}
	if name != "" {
		files.names = append(files.names, name)
	}
	files.bytes += bytes
}

// Held returns the bytes of each namespace's parts.
func (s *Store) Held() map[string]int64 {
	s.sizes.Lock()
	defer s.sizes.Unlock()
	held := map[string]int64{}
	for _, files := range s.parts {
		held[files.namespace] += files.bytes
	}
	return held
}

// WritePart implements worker.Results. After an error, the caller must call DiscardParts.
func (s *Store) WritePart(ctx context.Context, key protocol.Key, namespace, kind string, fill func(io.Writer) error) error {
	dir, name := s.Dir.ResultParts(), partName(key, kind)
	if err := os.MkdirAll(dir, 0o700); err != nil { // writing the list syncs its name
		return err
	}
	s.count(key, namespace, name, 0)
	return atomicfile.Write(filepath.Join(dir, name), func(file io.Writer) error {
		var written, admitted int64
		limited := writerFunc(func(p []byte) (int, error) {
			if err := ctx.Err(); err != nil {
				return 0, err
			}
			written += int64(len(p))
			if written > admitted {
				more := max(written-admitted, minAdmitBytes, min(written/8, maxAdmitBytes))
				if err := s.Admit(namespace, more); err != nil {
					return 0, err
				}
				admitted += more
			}
			s.count(key, namespace, "", int64(len(p)))
			return file.Write(p)
		})
		sealed, err := storage.NewSealWriter(limited, s.Key.Subkey(partsLabel), name)
		if err != nil {
			return err
		}
		if err := fill(sealed); err != nil {
			return err
		}
		return sealed.Close()
	})
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

// OpenPart implements worker.Results. A read fails where the file is damaged or cut short.
func (s *Store) OpenPart(key protocol.Key, kind string) (io.ReadCloser, error) {
	name := partName(key, kind)
	file, err := os.Open(filepath.Join(s.Dir.ResultParts(), name))
	if err != nil {
		return nil, err
	}
	sealed, err := storage.NewSealReader(file, s.Key.Subkey(partsLabel), name)
	if err != nil {
		_ = file.Close() // it was only read
		return nil, err
	}
	return struct {
		io.Reader
		io.Closer
	}{sealed, file}, nil
}

// DiscardParts implements worker.Results.
func (s *Store) DiscardParts(key protocol.Key) {
	s.sizes.Lock()
	files := s.parts[key]
	delete(s.parts, key)
	s.sizes.Unlock()
	if files == nil {
		return
	}
	for _, name := range files.names {
		s.removePart(name)
	}
}

func (s *Store) removePart(name string) {
	if err := ignoreMissing(os.Remove(filepath.Join(s.Dir.ResultParts(), name))); err != nil {
		s.Log.Warn("could not remove a file of a stored result; the next start tries again", "error", err)
	}
}

// scanParts counts the parts of some results, and removes all other files, which a crash has left.
func (s *Store) scanParts(results []worker.Stored) {
	wanted := map[string]bool{}
	for _, stored := range results {
		var spec fsm.Spec
		_ = fsm.Unmarshal(stored.Spec, &spec) // the worker gives up such a result
		for _, kind := range stored.Parts {
			name := partName(stored.Key(), kind)
			wanted[name] = true
			if info, err := os.Stat(filepath.Join(s.Dir.ResultParts(), name)); err == nil {
				s.count(stored.Key(), fsm.NamespaceName(spec.Shape.Namespace), name, info.Size())
			}
		}
	}
	entries, _ := os.ReadDir(s.Dir.ResultParts()) // it is made with the first part
	for _, entry := range entries {
		if !wanted[entry.Name()] {
			s.removePart(entry.Name())
		}
	}
}
