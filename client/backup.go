package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/multipart"
	"net/http"
	"net/url"
	"slices"
	"time"

	"holdfast/client/blob"
	"holdfast/internal/stall"
)

const chunksPerRequest = 1000

// StoredChunk is a piece of the content of inputs, outputs, logs, images and saves.
type StoredChunk struct {
	Namespace string `json:"namespace"`
	Digest    string `json:"digest"`
	Size      int64  `json:"size"`
}

func (s StoredChunk) path() string {
	return "/v1/backup/chunks/" + url.PathEscape(s.Namespace) + "/" + url.PathEscape(s.Digest)
}

// StoredChunkList is a list of chunks.
type StoredChunkList struct {
	Chunks []StoredChunk `json:"chunks" maxItems:"1000"`
}

// RestorePreview says what restoring a snapshot would change.
type RestorePreview struct {
	SavedAt time.Time       `json:"saved_at" doc:"The time of the snapshot's last write"`
	Changes []RestoreChange `json:"changes"`

	Refusal  string `json:"refusal,omitempty" doc:"Why a whole restore would be refused: the cluster has made the snapshot, or is not new"`
	Repeated bool   `json:"repeated,omitempty" doc:"The cluster was restored from this snapshot, so a restore would change nothing"`
}

// RestoreChange counts the things of one kind on which a restore has one effect.
type RestoreChange struct {
	Kind   string   `json:"kind" doc:"Such as workspaces or users"`
	Effect string   `json:"effect" enum:"removed,added"`
	Count  int      `json:"count"`
	Names  []string `json:"names,omitempty" doc:"Of the first 100, or 1,000 users, API tokens or role bindings"`
}

// PreviewRestore returns what SnapshotRestore would change, and changes nothing.
func (c *Client) PreviewRestore(ctx context.Context, r io.ReadSeeker) (*RestorePreview, error) {
	var preview RestorePreview
	return &preview, c.try(ctx, "preview a restore", func(ctx context.Context, addr string) error {
		if _, err := r.Seek(0, io.SeekStart); err != nil {
			return &permanentError{err}
		}
		body := &lentReader{r: r}
		defer body.takeBack()
		return c.exchange(ctx, addr, request{
			method: http.MethodPost, path: "/v1/snapshot/preview",
			header: http.Header{"Content-Type": {"application/octet-stream"}}, body: body, length: -1,
		}, &preview)
	})
}

// SaveState is SnapshotSave that also returns the chunks which the snapshot lists.
// Package backup makes whole backups with it.
func (c *Client) SaveState(ctx context.Context, w io.Writer) (chunks []StoredChunk, err error) {
	return c.saveState(ctx, w, nil)
}

// Survivor is a source for package backup that also works when the cluster has lost its quorum.
// It then has the state of the server that responds, which may lack the latest changes, and the
// chunks that the running servers hold.
type Survivor struct{ c *Client }

// WithoutQuorum returns that source.
func (c *Client) WithoutQuorum() Survivor { return Survivor{c} }

func withoutQuorum() url.Values { return url.Values{"without_quorum": {"true"}} }

// SaveState is like [Client.SaveState]. Without a quorum, a notice says how recent the state is.
func (s Survivor) SaveState(ctx context.Context, w io.Writer) ([]StoredChunk, error) {
	return s.c.saveState(ctx, w, withoutQuorum())
}

// ReadChunk is like [Client.ReadChunk], but a chunk that no running server holds counts as lost.
func (s Survivor) ReadChunk(ctx context.Context, chunk StoredChunk) ([]byte, error) {
	return s.c.readChunk(ctx, chunk, withoutQuorum())
}

func (c *Client) saveState(ctx context.Context, w io.Writer, query url.Values) (chunks []StoredChunk, err error) {
	err = c.try(ctx, "save the state", func(ctx context.Context, addr string) error {
		resp, err := c.open(ctx, addr, request{method: http.MethodGet, path: "/v1/backup", query: query})
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		_, params, _ := mime.ParseMediaType(resp.Header.Get("Content-Type")) // without a boundary, reading fails
		if chunks, err = readState(multipart.NewReader(resp.Body, params["boundary"]), w); err != nil {
			return &permanentError{err} // w may hold a part
		}
		// Closing before the end would fail the server's last write, and it would record a failure.
		_, _ = io.CopyN(io.Discard, resp.Body, maxAnswer)
		return nil
	})
	return chunks, err
}

func readState(parts *multipart.Reader, w io.Writer) (chunks []StoredChunk, err error) {
	part, err := parts.NextPart()
	if err == nil {
		_, err = io.Copy(w, part)
	}
	if err == nil {
		part, err = parts.NextPart()
	}
	if err != nil {
		return nil, err
	}
	for lines := json.NewDecoder(part); ; {
		var chunk StoredChunk
		if err := lines.Decode(&chunk); errors.Is(err, io.EOF) { // a cut part gives io.ErrUnexpectedEOF
			return chunks, nil
		} else if err != nil {
			return nil, err
		}
		chunks = append(chunks, chunk)
	}
}

// ReadChunk returns the content of a chunk. The error has CodeNotFound if the
// chunk was deleted or is lost.
func (c *Client) ReadChunk(ctx context.Context, chunk StoredChunk) (data []byte, err error) {
	return c.readChunk(ctx, chunk, nil)
}

func (c *Client) readChunk(ctx context.Context, chunk StoredChunk, query url.Values) (data []byte, err error) {
	err = c.try(movingChunks(ctx), "read a chunk", func(ctx context.Context, addr string) error {
		ctx, cancel := limitAttempt(ctx, max(c.cfg.Timeout, chunkTimeout))
		defer cancel()
		resp, err := c.open(ctx, addr, request{method: http.MethodGet, path: chunk.path(), query: query})
		if err != nil {
			return err
		}
		defer resp.Body.Close()
		if data, err = io.ReadAll(io.LimitReader(stall.Reader(ctx, resp.Body), blob.MaxChunkBytes)); err == nil && blob.ChunkOf(data).Digest != chunk.Digest {
			err = fmt.Errorf("the response does not match the digest %s", chunk.Digest)
		}
		return err
	})
	return data, err
}

// MissingChunks returns those of some chunks that the cluster lists but does not hold.
func (c *Client) MissingChunks(ctx context.Context, chunks []StoredChunk) (missing []StoredChunk, err error) {
	for batch := range slices.Chunk(chunks, chunksPerRequest) {
		list, err := mutateAs[StoredChunkList](ctx, c, "find missing chunks", http.MethodPost, "/v1/backup/missing", StoredChunkList{batch}, nil)
		if err != nil {
			return nil, err
		}
		missing = append(missing, list.Chunks...)
	}
	return missing, nil
}

// RestoreChunk gives the cluster the content of a chunk that it lists.
func (c *Client) RestoreChunk(ctx context.Context, chunk StoredChunk, data []byte) error {
	r := request{method: http.MethodPut, path: chunk.path(), header: http.Header{"Content-Type": {"application/octet-stream"}}}
	return c.unary(movingChunks(ctx), "restore a chunk", r, data, nil, max(c.cfg.Timeout, chunkTimeout))
}

// RecordBackup notes that a backup with content is complete; see BackupStatus.
func (c *Client) RecordBackup(ctx context.Context) error {
	return c.mutate(ctx, "record a backup", http.MethodPost, "/v1/backup/complete", nil, nil, nil)
}
