package backup

import (
	"bufio"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/klauspost/compress/s2"
	"golang.org/x/sync/errgroup"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/internal/bucket"
	"holdfast/internal/sealed"
)

const (
	keyFile       = "repository.sealed"
	formatVersion = 1
	timeLayout    = "20060102T150405.000Z"
	parallel      = 8 // chunks in flight; each takes three times its size in memory
)

// ErrNoBackup means that a location has no backup, or none of the given name.
var ErrNoBackup = errors.New("no backup")

// Info describes a backup.
type Info struct {
	Version      int       `json:"version"`
	Name         string    `json:"name"` // the time, a hyphen and Options.Series
	CreatedAt    time.Time `json:"created_at"`
	StateSHA256  string    `json:"state_sha256"`
	Chunks       int       `json:"chunks"`
	ContentBytes int64     `json:"content_bytes"`
	Missing      int       `json:"missing"` // chunks that the cluster could not supply

	Repaired int `json:"repaired,omitempty"` // chunks that were damaged or gone in the location, and were copied again
}

// header is the first line of an index.
type header struct {
	Info
	checkState
}

// Progress is told how many of total bytes have been dealt with. Calls never overlap.
type Progress func(done, total int64)

// Repository is a location that has been opened with its secret.
type Repository struct {
	loc     Location
	secret  sealed.Secret
	key     sealed.Secret
	nameKey []byte
}

// Open opens a location to which Create has written.
func Open(ctx context.Context, loc Location, secret sealed.Secret) (*Repository, error) {
	r := &Repository{loc: loc, secret: secret}
	err := r.read(ctx, keyFile, secret, func(in io.Reader) (err error) {
		if r.nameKey, err = io.ReadAll(in); err == nil {
			r.key, err = sealed.ParseKey(string(r.nameKey))
		}
		return err
	})
	if errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("%s has %w: it lacks the file %s", loc, ErrNoBackup, keyFile)
	} else if err != nil {
		return nil, fmt.Errorf("open %s, whose backups all have one key or passphrase: %w", loc, err)
	}
	return r, nil
}

func (r *Repository) read(ctx context.Context, name string, key sealed.Secret, use func(io.Reader) error) error {
	f, err := r.loc.get(ctx, name)
	if err != nil {
		return err
	}
	defer f.Close()
	in, err := sealed.NewReader(f, key)
	if err != nil {
		return err
	}
	return use(in)
}

func (r *Repository) write(ctx context.Context, name string, key sealed.Secret, fill func(io.Writer) error) error {
	return r.loc.put(ctx, name, func(f io.Writer) error {
		w, err := sealed.NewWriter(f, key)
		if err != nil {
			return err
		}
		if err := fill(w); err != nil {
			return err
		}
		return w.Close()
	})
}

func stateFile(name string) string { return "backups/" + name + ".hfsnap" }
func indexFile(name string) string { return "backups/" + name + ".index" }

// chunkFile does not reveal the digest, by which known content could be recognized.
func (r *Repository) chunkFile(c client.StoredChunk) string {
	mac := hmac.New(sha256.New, r.nameKey)
	mac.Write([]byte(c.Digest))
	sum := mac.Sum(nil)
	return fmt.Sprintf("chunks/%x/%x", sum[:1], sum[:20])
}

var errDigest = errors.New("the content does not match its digest")

func (r *Repository) readChunk(ctx context.Context, c client.StoredChunk) (data []byte, err error) {
	err = r.read(ctx, r.chunkFile(c), r.key, func(in io.Reader) error {
		block, err := io.ReadAll(io.LimitReader(in, 2*blob.MaxChunkBytes))
		if err != nil {
			return err
		}
		if n, err := s2.DecodedLen(block); err != nil || int64(n) != c.Size {
			return errDigest
		}
		if data, err = s2.Decode(nil, block); err != nil || blob.ChunkOf(data).Digest != c.Digest {
			return errDigest
		}
		return nil
	})
	return data, err
}

// unusable tells a file that is absent, archived or damaged from a location that cannot be read.
func unusable(err error) bool {
	return slices.ContainsFunc([]error{fs.ErrNotExist, bucket.ErrArchived, errDigest, errOtherState, sealed.ErrDamaged, sealed.ErrTruncated, sealed.ErrFormat, sealed.ErrSecret, sealed.ErrKind},
		func(kind error) bool { return errors.Is(err, kind) })
}

// Names returns the names of the backups at a location, oldest first. It needs no secret.
func Names(ctx context.Context, loc Location) (names []string, err error) {
	files, err := loc.list(ctx, "backups")
	for file := range files {
		if name, ok := strings.CutSuffix(strings.TrimPrefix(file, "backups/"), ".index"); ok {
			if _, _, ok := ParseName(name); ok {
				names = append(names, name)
			}
		}
	}
	slices.Sort(names)
	return names, err
}

// ParseName returns the time and the series of a backup.
func ParseName(name string) (at time.Time, series string, ok bool) {
	stamp, series, _ := strings.Cut(name, "-")
	at, err := time.Parse(timeLayout, stamp)
	return at, series, err == nil
}

// Stat describes a backup.
func (r *Repository) Stat(ctx context.Context, name string) (Info, error) {
	h, err := r.readIndex(ctx, name, nil)
	return h.Info, err
}

// readIndex also passes each chunk to each, unless that is nil.
func (r *Repository) readIndex(ctx context.Context, name string, each func(client.StoredChunk)) (info header, err error) {
	err = r.read(ctx, indexFile(name), r.key, func(in io.Reader) error {
		lines := json.NewDecoder(in)
		switch err := lines.Decode(&info); {
		case err != nil:
			return err
		case info.Version != formatVersion:
			return fmt.Errorf("it has format %d: upgrade holdfast", info.Version)
		case info.Name != name:
			return fmt.Errorf("it was renamed from %s", info.Name)
		}
		for i := 0; each != nil && i < info.Chunks; i++ {
			var c client.StoredChunk
			if err := lines.Decode(&c); err != nil {
				return err
			}
			each(c)
		}
		return nil
	})
	if err != nil {
		return info, fmt.Errorf("read the index of backup %s: %w", name, err)
	}
	return info, nil
}

func (r *Repository) writeIndex(ctx context.Context, info header, chunks []client.StoredChunk) error {
	return r.write(ctx, indexFile(info.Name), r.key, func(w io.Writer) error {
		buffered := bufio.NewWriter(w) // keeps the first error
		lines := json.NewEncoder(buffered)
		err := lines.Encode(info)
		for _, c := range chunks {
			_ = lines.Encode(c)
		}
		return errors.Join(err, buffered.Flush())
	})
}

// eachChunk works on chunks in parallel, and returns those for which do reports false.
func eachChunk(ctx context.Context, chunks []client.StoredChunk, progress Progress, do func(context.Context, client.StoredChunk) (bool, error)) (failed []client.StoredChunk, err error) {
	var mu sync.Mutex
	done, total := int64(0), sizeOf(chunks)
	group, working := errgroup.WithContext(ctx)
	group.SetLimit(parallel)
	for _, c := range chunks {
		if working.Err() != nil {
			break
		}
		group.Go(func() error {
			ok, err := do(working, c)
			mu.Lock()
			defer mu.Unlock()
			if !ok {
				failed = append(failed, c)
			}
			if done += c.Size; progress != nil {
				progress(done, total)
			}
			return err
		})
	}
	if err = group.Wait(); err == nil {
		err = ctx.Err()
	}
	return failed, err
}

func sizeOf(chunks []client.StoredChunk) (n int64) {
	for _, c := range chunks {
		n += c.Size
	}
	return n
}
