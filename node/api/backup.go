package api

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"net/textproto"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/node/internal/backups"
	"holdfast/node/internal/blobs"
	"holdfast/node/internal/pipeline"
)

// backupRoutes serves backups with content; see package client/backup.
type backupRoutes struct {
	*server
	slots      chan struct{} // one for each chunk in memory
	previewing chan struct{} // a preview holds a second state in memory
}

func init() {
	addRoutes(func(s *server) {
		b := &backupRoutes{s, make(chan struct{}, transferSlots), make(chan struct{}, 1)}
		const chunkPath = "/v1/backup/chunks/{owner}/{digest}"
		unavailable := []string{client.CodeUnavailable}
		register(s, operation{
			id: "preview-restore", access: forAdmin, method: http.MethodPost, path: "/v1/snapshot/preview", tag: "cluster", long: true,
			summary:     "Show what restoring a snapshot would change",
			description: "Takes a portable snapshot and lists what a restore would remove, revert, run again and add. Changes nothing.",
			consumes:    []string{octets}, maxBody: s.limits.MaxSnapshotBody, problems: unavailable,
		}, b.previewRestore)
		register(s, operation{
			id: "save-backup", access: forAdmin, method: http.MethodGet, path: "/v1/backup", tag: "cluster", mutation: true, long: true,
			summary: "Save a portable snapshot and the list of its chunks",
			description: "The response has two parts: the snapshot, which holds the keyring and so every secret in plaintext, " +
				"and one JSON line for each chunk of stored content that it lists. This request is audited.",
			produces: "multipart/mixed", problems: unavailable,
		}, b.saveBackup)
		register(s, operation{
			id: "get-backup-chunk", access: forAdmin, method: http.MethodGet, path: chunkPath, tag: "cluster", long: true, rate: pipeline.RateNone,
			summary: "Download a chunk for a backup", description: "Returns the content of one chunk of any namespace, in plaintext.",
			produces: octets, problems: []string{client.CodeNotFound, client.CodeUnavailable},
		}, b.getChunk)
		register(s, operation{
			id: "complete-backup", access: forAdmin, method: http.MethodPost, path: "/v1/backup/complete", tag: "cluster", mutation: true,
			summary: "Record a backup with content", description: "Sets the time of the last backup that holds all content.", status: http.StatusNoContent,
		}, b.complete)
		// These two can only put back what the state lists, so they need no second factor for each chunk.
		register(s, operation{
			id: "find-missing-chunks", access: forOperator, method: http.MethodPost, path: "/v1/backup/missing", tag: "cluster", rate: pipeline.RateNone,
			summary: "Find out which chunks to restore", description: "Returns those of the given chunks that the cluster lists but does not hold.",
			body: client.StoredChunkList{}, maxBody: 1 << 20, problems: unavailable,
		}, b.findMissing)
		register(s, operation{
			id: "restore-chunk", access: forOperator, method: http.MethodPut, path: chunkPath, tag: "cluster", mutation: true, long: true, rate: pipeline.RateNone,
			summary: "Restore the content of a chunk", description: "Accepts only the content of a chunk that the cluster lists. Tasks that waited for it then start.",
			status: http.StatusNoContent, consumes: []string{octets}, maxBody: blob.MaxChunkBytes,
			problems: []string{client.CodeStorageFull, client.CodeNotFound, client.CodeConflict, client.CodeUnavailable},
		}, b.restoreChunk)
	})
}

func takeTurn(ctx context.Context, slots chan struct{}) (release func(), err error) {
	select {
	case slots <- struct{}{}:
		return func() { <-slots }, nil
	case <-time.After(transferWait):
		return nil, newProblem(client.CodeOverloaded, "other backups or restores are in progress: try again shortly")
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (b *backupRoutes) body(c *call) io.Reader {
	return http.MaxBytesReader(c.w, readCloser{&idleReader{c: c, idle: b.limits.StreamIdle, now: b.cfg.Now}}, c.op.maxBody)
}

func (b *backupRoutes) previewRestore(ctx context.Context, c *call, _ *struct{}) (*reply[client.RestorePreview], error) {
	release, err := takeTurn(ctx, b.previewing)
	if err != nil {
		return nil, err
	}
	defer release()
	fresh, err := b.barrier(ctx, ReadParams{})
	if err != nil {
		return nil, err
	}
	changes, savedAt, err := b.host.State.PreviewRestore(b.body(c))
	if err != nil {
		return nil, newProblem(client.CodeInvalid, "%v", err)
	}
	preview := client.RestorePreview{SavedAt: time.Unix(0, savedAt).UTC(), Changes: []client.RestoreChange{}}
	for _, change := range changes {
		preview.Changes = append(preview.Changes, client.RestoreChange(change))
	}
	return &reply[client.RestorePreview]{fresh, preview}, nil
}

func (b *backupRoutes) saveBackup(ctx context.Context, c *call, _ *struct{}) (*written, error) {
	if _, err := b.barrier(ctx, ReadParams{}); err != nil {
		return nil, err
	}
	out := bufio.NewWriterSize(c.w, 64<<10) // keeps the first error
	parts := multipart.NewWriter(out)
	c.w.begin("multipart/mixed; boundary=" + parts.Boundary())
	part, err := parts.CreatePart(textproto.MIMEHeader{"Content-Type": {octets}})
	if err != nil {
		return nil, err
	}
	chunks, err := backups.Feature.Of(b.host).SaveState(ctx, part)
	if err == nil {
		part, err = parts.CreatePart(textproto.MIMEHeader{"Content-Type": {"application/x-ndjson"}})
	}
	if err != nil {
		return nil, fmt.Errorf("save the state: %w", err)
	}
	lines := json.NewEncoder(part)
	for _, chunk := range chunks {
		_ = lines.Encode(chunk)
	}
	return nil, errors.Join(parts.Close(), out.Flush())
}

func (b *backupRoutes) complete(ctx context.Context, _ *call, _ *keyedInput) (*written, error) {
	backups.Feature.Of(b.host).RecordContent(ctx)
	return nil, nil
}

type chunkInput struct {
	Owner  string `path:"owner" doc:"The chunk's namespace"`
	Digest string `path:"digest" doc:"SHA-256 of the content, in lower-case hex"`
}

func (b *backupRoutes) getChunk(ctx context.Context, c *call, in *chunkInput) (*written, error) {
	release, err := takeTurn(ctx, b.slots)
	if err != nil {
		return nil, err
	}
	defer release()
	data, err := blobs.Feature.Of(b.host).ReadChunk(ctx, in.Owner, in.Digest)
	if err == nil {
		c.w.begin(octets)
		_, err = c.w.Write(data)
	}
	return nil, err
}

func (b *backupRoutes) findMissing(ctx context.Context, _ *call, in *bodyInput) (*reply[client.StoredChunkList], error) {
	var list client.StoredChunkList
	if p := decode(in.RawBody, &list); p != nil {
		return nil, p
	}
	missing, err := blobs.Feature.Of(b.host).Lacking(ctx, list.Chunks)
	return &reply[client.StoredChunkList]{Body: client.StoredChunkList{Chunks: append([]client.StoredChunk{}, missing...)}}, err
}

func (b *backupRoutes) restoreChunk(ctx context.Context, c *call, in *chunkInput) (*written, error) {
	c.target = fmt.Sprintf("%.64s/%.64s", in.Owner, in.Digest)
	release, err := takeTurn(ctx, b.slots)
	if err != nil {
		return nil, err
	}
	defer release()
	data, err := io.ReadAll(b.body(c))
	if large, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return nil, newProblem(client.CodeTooLarge, "a chunk has at most %d bytes", large.Limit)
	} else if err != nil {
		return nil, newProblem(client.CodeUnavailable, "the upload was interrupted: %v", err)
	}
	_ = c.w.rc.SetReadDeadline(time.Time{})
	return nil, blobs.Feature.Of(b.host).RestoreChunk(ctx, in.Owner, in.Digest, data)
}
