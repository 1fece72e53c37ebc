package clusterapi

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"net/textproto"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/api/internal/core"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/work/workspace"
)

const (
	chunkSlots = 32
	slotWait   = 5 * time.Second
)

// backupRoutes serves backups with content; see package internal/backup.
type backupRoutes struct {
	*Routes
	slots      chan struct{} // one for each chunk in memory
	previewing chan struct{} // a preview holds a second state in memory
}

func (s *Routes) registerBackups(server *core.Server) {
	b := &backupRoutes{s, make(chan struct{}, chunkSlots), make(chan struct{}, 1)}
	const chunkPath = "/v1/backup/chunks/{owner}/{digest}"
	unavailable := []string{client.CodeUnavailable}
	core.Register(server, core.Operation{
		ID: "preview-restore", Access: core.ForAdmin, Method: http.MethodPost, Path: "/v1/snapshot/preview", Tag: "cluster", Long: true,
		Summary:     "Show what restoring a snapshot would change",
		Description: "Takes a portable snapshot and lists what a restore would remove and add, or why it would be refused. Changes nothing.",
		Consumes:    []string{core.Octets}, MaxBody: s.limits.MaxSnapshotBody, Problems: unavailable,
	}, b.previewRestore)
	core.Register(server, core.Operation{
		ID: "save-backup", Access: core.ForAdmin, Method: http.MethodGet, Path: "/v1/backup", Tag: "cluster", Mutation: true, Long: true,
		Summary: "Save a portable snapshot and the list of its chunks",
		Description: "The response has two parts: the snapshot, which holds the keyring and so every secret in plaintext, " +
			"and one JSON line for each chunk of stored content that it lists. This request is audited.",
		Produces: "multipart/mixed", Problems: unavailable,
	}, b.saveBackup)
	core.Register(server, core.Operation{
		ID: "get-backup-chunk", Access: core.ForAdmin, Method: http.MethodGet, Path: chunkPath, Tag: "cluster", Long: true, Rate: pipeline.RateNone,
		Summary: "Download a chunk for a backup", Description: "Returns the content of one chunk of any namespace, in plaintext.",
		Produces: core.Octets, Problems: []string{client.CodeNotFound, client.CodeUnavailable},
	}, b.getChunk)
	core.Register(server, core.Operation{
		ID: "complete-backup", Access: core.ForAdmin, Method: http.MethodPost, Path: "/v1/backup/complete", Tag: "cluster", Mutation: true,
		Summary: "Record a backup with content", Description: "Sets the time of the last backup that holds all content.", Status: http.StatusNoContent,
	}, b.complete)
	// These two can only put back what the state lists, so they need no second factor for each chunk.
	core.Register(server, core.Operation{
		ID: "find-missing-chunks", Access: core.ForOperator, Method: http.MethodPost, Path: "/v1/backup/missing", Tag: "cluster", Rate: pipeline.RateNone,
		Summary: "Find out which chunks to restore", Description: "Returns those of the given chunks that the cluster lists but does not hold.",
		Body: client.StoredChunkList{}, MaxBody: 1 << 20, Problems: unavailable,
	}, b.findMissing)
	core.Register(server, core.Operation{
		ID: "restore-chunk", Access: core.ForOperator, Method: http.MethodPut, Path: chunkPath, Tag: "cluster", Mutation: true, Long: true, Rate: pipeline.RateNone,
		Summary: "Restore the content of a chunk", Description: "Accepts only the content of a chunk that the cluster lists. Tasks that waited for it then start.",
		Status: http.StatusNoContent, Consumes: []string{core.Octets}, MaxBody: blob.MaxChunkBytes,
		Problems: []string{client.CodeStorageFull, client.CodeNotFound, client.CodeConflict, client.CodeUnavailable},
	}, b.restoreChunk)
	b.registerPartialRestore(server)
}

func takeTurn(ctx context.Context, slots chan struct{}) (release func(), err error) {
	select {
	case slots <- struct{}{}:
		return func() { <-slots }, nil
	case <-time.After(slotWait):
		return nil, problem.New(client.CodeOverloaded, "other backups or restores are in progress: try again shortly")
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (b *backupRoutes) body(c *core.Call) io.Reader {
	return http.MaxBytesReader(c.W, io.NopCloser(c.IdleBody(b.limits.StreamIdle)), c.Op.MaxBody)
}

func (b *backupRoutes) previewRestore(ctx context.Context, c *core.Call, _ *struct{}) (*core.Reply[client.RestorePreview], error) {
	release, err := takeTurn(ctx, b.previewing)
	if err != nil {
		return nil, err
	}
	defer release()
	fresh, err := b.Barrier(ctx, core.ReadParams{})
	if err != nil {
		return nil, err
	}
	outcome, err := b.state.PreviewRestore(b.body(c))
	preview := client.RestorePreview{SavedAt: time.Unix(0, outcome.SavedAt).UTC(), Changes: []client.RestoreChange{}, Repeated: outcome.Repeated}
	if inUse, ok := errors.AsType[*fsm.InUseError](err); ok {
		preview.Refusal = inUse.Error()
	} else if err != nil {
		return nil, problem.New(client.CodeInvalid, "%v", err)
	}
	for _, change := range outcome.Changes {
		preview.Changes = append(preview.Changes, client.RestoreChange(change))
	}
	return &core.Reply[client.RestorePreview]{Freshness: fresh, Body: preview}, nil
}

type saveBackupInput struct {
	WithoutQuorum bool `query:"without_quorum" doc:"If there is no leader, save this server's own state, which may lack the latest changes"`
}

// awaitState waits for the state to back up. It returns a notice if that may be out of date.
func (b *backupRoutes) awaitState(ctx context.Context, withoutQuorum bool) (notice string, err error) {
	if !withoutQuorum {
		_, err := b.Barrier(ctx, core.ReadParams{})
		return "", err
	}
	election, cancel := context.WithTimeout(ctx, core.ElectionWait)
	defer cancel()
	if _, err := b.Barrier(election, core.ReadParams{}); err == nil {
		return "", nil
	}
	last, err := b.backups.AwaitOwnState(ctx)
	if err != nil {
		return "", problem.New(client.CodeUnavailable, "%v", err)
	}
	return fmt.Sprintf("This server reaches no quorum, so the backup lacks anything that was written after %s.", last.UTC().Format(time.RFC3339)), nil
}

func (b *backupRoutes) saveBackup(ctx context.Context, c *core.Call, in *saveBackupInput) (*core.Written, error) {
	outdated, err := b.awaitState(ctx, in.WithoutQuorum)
	if err != nil {
		return nil, err
	}
	if notice := strings.TrimSpace(outdated + " " + workspace.BackupNotice(b.state)); notice != "" {
		c.W.Header().Set(client.NoticeHeader, notice)
	}
	out := bufio.NewWriterSize(c.W, 64<<10) // keeps the first error
	parts := multipart.NewWriter(out)
	c.W.Begin("multipart/mixed; boundary=" + parts.Boundary())
	part, err := parts.CreatePart(textproto.MIMEHeader{"Content-Type": {core.Octets}})
	if err != nil {
		return nil, err
	}
	chunks, err := b.backups.SaveOwnState(part)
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

func (b *backupRoutes) complete(ctx context.Context, _ *core.Call, _ *core.KeyedInput) (*core.Written, error) {
	b.backups.RecordContent(ctx)
	return nil, nil
}

type chunkInput struct {
	Owner  string `path:"owner" doc:"The chunk's namespace"`
	Digest string `path:"digest" doc:"SHA-256 of the content, in lower-case hex"`
}

type getChunkInput struct {
	Owner         string `path:"owner" doc:"The chunk's namespace"`
	Digest        string `path:"digest" doc:"SHA-256 of the content, in lower-case hex"`
	WithoutQuorum bool   `query:"without_quorum" doc:"Report a chunk as not found if no running server holds it"`
}

func (b *backupRoutes) getChunk(ctx context.Context, c *core.Call, in *getChunkInput) (*core.Written, error) {
	release, err := takeTurn(ctx, b.slots)
	if err != nil {
		return nil, err
	}
	defer release()
	read := b.blobs.ReadChunk
	if in.WithoutQuorum {
		read = b.blobs.ReadSurvivingChunk
	}
	data, err := read(ctx, in.Owner, in.Digest)
	if err == nil {
		c.W.Begin(core.Octets)
		err = core.Send(c.W, bytes.NewReader(data), false) // in pieces, each with its own deadline
	}
	return nil, err
}

func (b *backupRoutes) findMissing(ctx context.Context, _ *core.Call, in *core.BodyInput) (*core.Reply[client.StoredChunkList], error) {
	var list client.StoredChunkList
	if p := core.Decode(in.RawBody, &list); p != nil {
		return nil, p
	}
	missing, err := b.blobs.Lacking(ctx, list.Chunks)
	return &core.Reply[client.StoredChunkList]{Body: client.StoredChunkList{Chunks: append([]client.StoredChunk{}, missing...)}}, err
}

func (b *backupRoutes) restoreChunk(ctx context.Context, c *core.Call, in *chunkInput) (*core.Written, error) {
	return b.receiveChunk(ctx, c, in, b.blobs.RestoreChunk)
}

func (b *backupRoutes) receiveChunk(ctx context.Context, c *core.Call, in *chunkInput, store func(ctx context.Context, namespace, digest string, data []byte) error) (*core.Written, error) {
	c.Target = fmt.Sprintf("%.64s/%.12s", in.Owner, in.Digest)
	release, err := takeTurn(ctx, b.slots)
	if err != nil {
		return nil, err
	}
	defer release()
	data, err := io.ReadAll(b.body(c))
	if large, ok := errors.AsType[*http.MaxBytesError](err); ok {
		return nil, problem.New(client.CodeTooLarge, "a chunk has at most %d bytes", large.Limit)
	} else if err != nil {
		return nil, problem.New(client.CodeUnavailable, "the upload was interrupted: %v", err)
	}
	_ = c.W.Controller.SetReadDeadline(time.Time{})
	return nil, store(ctx, in.Owner, in.Digest, data)
}
