package blob

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"hash"
	"io"
	"os"
	"time"
)

const (
	// MaxBytes is the size of the largest blob.
	MaxBytes int64 = MaxChunks * MaxChunkBytes

	tarBlockBytes = 512

	// freshTime spares temporary files a write to disk. Nobody can rely on so new a stamp anyway.
	freshTime = time.Second
)

// Outline is what the metadata of a source's files say about it.
type Outline struct {
	Size int64
	// Stamp differs once any of the files has changed, unless that was within one tick of
	// its file system's clock after ChangedAt. It is empty if this system cannot tell.
	Stamp     string
	ChangedAt time.Time // of the file that changed last
}

// Survey outlines a source. For one from File or Pack, it reads the content of no file.
func Survey(ctx context.Context, src Source) (Outline, error) {
	s := &survey{ctx: ctx, stamp: sha256.New()}
	if err := src(s); err != nil {
		return Outline{}, err
	}
	if !s.unsure {
		s.outline.Stamp = hex.EncodeToString(s.stamp.Sum(nil))
	}
	return s.outline, nil
}

// survey is a writer that takes a file's metadata in place of its content.
type survey struct {
	ctx     context.Context
	outline Outline
	stamp   hash.Hash
	unsure  bool
}

func (s *survey) Write(p []byte) (int, error) {
	s.outline.Size += int64(len(p))
	s.stamp.Write(p)
	return len(p), s.ctx.Err()
}

// addFile counts a file that takes size bytes of the source.
func (s *survey) addFile(f *os.File, size int64) error {
	s.outline.Size += size
	version, changedAt := fileVersion(f)
	if time.Since(changedAt) > freshTime {
		exposeMappedWrites(f)
	}
	s.unsure = s.unsure || version == ""
	s.stamp.Write([]byte(version))
	if changedAt.After(s.outline.ChangedAt) {
		s.outline.ChangedAt = changedAt
	}
	return s.ctx.Err()
}

// File returns a Source for a regular file.
func File(path string) Source {
	return func(w io.Writer) error {
		f, err := os.Open(path)
		if err != nil {
			return err
		}
		defer f.Close()
		s, surveying := w.(*survey)
		if !surveying {
			_, err = io.Copy(w, f)
			return err
		}
		info, err := f.Stat()
		if err != nil {
			return err
		}
		return s.addFile(f, info.Size())
	}
}
