package backup

import (
	"context"
	"errors"
	"flag"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/internal/sealed"
)

var update = flag.Bool("update", false, "write the golden repository if there is none")

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

var testKey = must(sealed.ParseKey("hfkey_" + strings.Repeat("A", 43)))

// cluster is a Source and a Target whose state is the list of its chunks.
type cluster struct {
	mu     sync.Mutex
	listed []string
	lost   map[string]bool
	onRead func(content string) error
}

func chunkOf(content string) client.StoredChunk {
	return client.StoredChunk{Namespace: "default", Digest: blob.ChunkOf([]byte(content)).Digest, Size: int64(len(content))}
}

func (c *cluster) SaveState(_ context.Context, w io.Writer) (chunks []client.StoredChunk, err error) {
	for _, content := range c.listed {
		chunks = append(chunks, chunkOf(content))
	}
	_, err = io.WriteString(w, strings.Join(c.listed, " "))
	return chunks, err
}

func (c *cluster) ReadChunk(_ context.Context, chunk client.StoredChunk) ([]byte, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, content := range c.listed {
		if chunkOf(content) == chunk && !c.lost[content] {
			if c.onRead != nil {
				return []byte(content), c.onRead(content)
			}
			return []byte(content), nil
		}
	}
	return nil, errGone
}

var errGone = &client.Problem{Type: client.ProblemPrefix + client.CodeNotFound, Status: 404}

func (c *cluster) MissingChunks(context.Context, []client.StoredChunk) (missing []client.StoredChunk, _ error) {
	for content := range c.lost {
		missing = append(missing, chunkOf(content))
	}
	return missing, nil
}

func (c *cluster) RestoreChunk(_ context.Context, _ client.StoredChunk, data []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.lost, string(data))
	return nil
}

func create(t *testing.T, dir string, c *cluster, opt Options) *Created {
	return must(Create(t.Context(), Directory(dir, nil), testKey, c, opt))
}

// load returns a backup with its state and its unusable chunks.
func load(t *testing.T, dir, name string) (b *Backup, state string, bad []client.StoredChunk) {
	b = must(must(Open(t.Context(), Directory(dir, nil), testKey)).Load(t.Context(), name))
	t.Cleanup(b.Close)
	must(b.State.Seek(0, io.SeekStart))
	return b, string(must(io.ReadAll(b.State))), must(b.Verify(t.Context(), nil))
}

func chunkFiles(dir string) []string {
	return must(filepath.Glob(filepath.Join(dir, "chunks", "*", "*")))
}

func TestIncrementalBackupsAndRetention(t *testing.T) {
	dir := t.TempDir()
	other := create(t, dir, &cluster{listed: []string{"other"}}, Options{Series: "b"})
	first := create(t, dir, &cluster{listed: []string{"old", "shared"}}, Options{Series: "a"})
	stranger := filepath.Join(dir, "backups", "mine.hfsnap")
	must(0, os.WriteFile(stranger, nil, 0o600))
	second := create(t, dir, &cluster{listed: []string{"shared", "newer"}}, Options{Series: "a", Keep: 1})
	if second.CopiedBytes != 5 || !slices.Equal(second.Deleted, []string{first.Name}) || len(chunkFiles(dir)) != 3 {
		t.Errorf("%+v left %d chunks", second, len(chunkFiles(dir)))
	}
	must(os.Stat(stranger))
	incomplete := create(t, dir, &cluster{listed: []string{"lost"}, lost: map[string]bool{"lost": true}}, Options{Series: "a", Keep: 1})
	if incomplete.Missing != 1 || len(incomplete.Deleted) > 0 {
		t.Errorf("an incomplete backup displaced the last complete one: %+v", incomplete)
	}
	for name, want := range map[string]string{other.Name: "other", second.Name: "shared newer"} {
		if _, state, bad := load(t, dir, name); state != want || len(bad) > 0 {
			t.Errorf("%s: state %q, unusable %v", name, state, bad)
		}
	}
}

// guards P15
func TestDamageIsFoundAndRepaired(t *testing.T) {
	dir, c := t.TempDir(), &cluster{listed: []string{"a", "b", "c", "d"}}
	create(t, dir, c, Options{})
	files := chunkFiles(dir)
	must(0, errors.Join(os.Truncate(files[0], 75), os.Rename(files[1], files[2])))
	b, _, bad := load(t, dir, "")
	target := &cluster{lost: map[string]bool{"a": true, "b": true, "c": true, "d": true}}
	sent, skipped, err := b.RestoreContent(t.Context(), target, nil)
	if len(bad) != 3 || err != nil || sent != 1 || len(skipped) != 3 || len(target.lost) != 3 {
		t.Fatalf("unusable %v; sent %d, skipped %v: %v", bad, sent, skipped, err)
	}
	create(t, dir, c, Options{Recheck: true})
	if _, _, bad := load(t, dir, b.Name); len(bad) > 0 {
		t.Errorf("after a recheck: %v", bad)
	}
}

func TestChunkDeletedDuringABackup(t *testing.T) {
	dir, c := t.TempDir(), &cluster{listed: []string{"superseded"}}
	c.onRead = func(content string) error {
		if c.listed = []string{"current"}; content == "superseded" {
			return errGone
		}
		return nil
	}
	create(t, dir, c, Options{})
	if b, state, bad := load(t, dir, ""); state != "current" || b.Missing+len(bad) > 0 {
		t.Errorf("state %q of %+v lacks %v", state, b.Info, bad)
	}
}

func TestFailedBackupLeavesTheOthers(t *testing.T) {
	dir, c := t.TempDir(), &cluster{listed: []string{"a"}}
	first := create(t, dir, c, Options{})
	try := func(loc Location, key sealed.Secret) error {
		_, err := Create(t.Context(), loc, key, c, Options{Keep: 1})
		return err
	}
	c.listed = []string{"b"}
	if err := try(Directory(dir, func(int64) error { return syscall.ENOSPC }), testKey); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("on a full disk: %v", err)
	}
	if err := try(Directory(dir, nil), must(sealed.ParseKey(sealed.NewKey()))); !errors.Is(err, sealed.ErrSecret) {
		t.Errorf("with another key: %v", err)
	}
	c.onRead = func(string) error { return try(Directory(dir, nil), testKey) }
	if err := try(Directory(dir, nil), testKey); !errors.Is(err, ErrBusy) {
		t.Errorf("beside another writer: %v", err)
	}
	if b, _, bad := load(t, dir, ""); b.Name != first.Name || len(bad) > 0 {
		t.Errorf("the newest backup is %s and lacks %v", b.Name, bad)
	}

	crashed, then := filepath.Join(dir, "locks", "crashed"), time.Now().Add(-2*lockLife)
	must(0, errors.Join(os.WriteFile(crashed, nil, 0o600), os.Chtimes(crashed, then, then)))
	c.onRead = nil
	create(t, dir, c, Options{})
	must(0, os.Remove(filepath.Join(dir, keyFile)))
	if err := try(Directory(dir, nil), testKey); err == nil || !strings.Contains(err.Error(), "put that file back") {
		t.Errorf("without the key file: %v", err)
	}
}

// guards P11
func TestGoldenRepository(t *testing.T) {
	const dir = "testdata/v1"
	if _, err := os.Stat(dir); *update && err != nil {
		create(t, dir, &cluster{listed: []string{"one", "two"}}, Options{Series: "golden"})
	}
	if b, state, bad := load(t, dir, ""); state != "one two" || b.Chunks != 2 || len(bad) > 0 {
		t.Errorf("state %q of %+v lacks %v", state, b.Info, bad)
	}
}
