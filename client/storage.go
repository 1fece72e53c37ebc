package client

import (
	"context"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"holdfast/client/blob"
)

// CodeStorageFull means that the namespace's storage quota or the servers' disks
// have no space for the content.
const CodeStorageFull = "storage_full"

const outputsPerRequest = 500

// Blob is content in the cluster's store.
type Blob struct {
	Digest    string `json:"digest"`
	Size      int64  `json:"size"`
	Namespace string `json:"namespace,omitempty"`
	Ticket    string `json:"ticket,omitempty" doc:"Shows that the transfer was already counted against the rate limit"`
}

// ChunkList describes a blob by its chunks.
type ChunkList struct {
	Chunks []blob.Chunk `json:"chunks" maxItems:"15000"`
	Ticket string       `json:"ticket,omitempty" doc:"For compose-blob, from start-upload"`
}

// UploadRequest announces the blobs of one transfer.
type UploadRequest struct {
	Blobs []ChunkList `json:"blobs" maxItems:"15000"`
}

// UploadPlan says what remains to be sent.
type UploadPlan struct {
	Digests []string          `json:"digests,omitempty" doc:"Digest of each announced blob"`
	Missing []string          `json:"missing,omitempty" doc:"Digests of the chunks to upload"`
	Tickets map[string]string `json:"tickets" doc:"By digest; they exempt the rest of the transfer from the rate limit"`

	InputLimits *InputLimits `json:"input_limits,omitempty" doc:"Tell whether a task's inputs will fit, before they are sent"`
}

// OutputList maps task IDs to tar archives of their declared outputs.
type OutputList struct {
	Outputs map[string]Blob `json:"outputs"`

	Manifests map[string]Blob `json:"manifests,omitempty" doc:"For outputs in a bucket, a small tar that has their manifest instead of their content"`
}

// StorageUsage is a namespace's use of the blob store.
type StorageUsage struct {
	Namespace  string `json:"namespace"`
	Backend    string `json:"backend" enum:"embedded,s3" doc:"Where new content is stored"`
	UsedBytes  int64  `json:"used_bytes"`
	QuotaBytes int64  `json:"quota_bytes" doc:"0 is no limit"`
}

// PruneRequest selects what PruneStorage deletes.
type PruneRequest struct {
	OlderThan Duration `json:"older_than"`
}

// TransferProgress is told how many of total bytes have been sent. While the
// content is still being hashed, total is -1. Calls never overlap.
type TransferProgress func(done, total int64)

// Upload stores blobs, sending only the chunks that the namespace lacks. So calling
// it again resumes an interrupted upload. It counts as one file operation.
// progress may be nil.
func (c *Client) Upload(ctx context.Context, progress TransferProgress, sources ...blob.Source) ([]Blob, error) {
	t := transfer{client: c, progress: progress, sources: sources}
	if err := t.run(ctx); err != nil {
		return nil, err
	}
	return t.blobs, nil
}

// OpenBlob downloads a blob. The reader resumes after a broken connection.
func (c *Client) OpenBlob(ctx context.Context, b Blob) (io.ReadCloser, error) {
	ctx, cancel := context.WithCancel(movingChunks(ctx))
	r := &outputReader{c: c, ctx: ctx, cancel: cancel, blob: &b}
	if err := r.open(); err != nil {
		cancel()
		return nil, err
	}
	return r, nil
}

func (b *Blob) request(offset int64) request {
	q := url.Values{"offset": {strconv.FormatInt(offset, 10)}, "ticket": {b.Ticket}}
	if b.Namespace != "" {
		q.Set("namespace", b.Namespace)
	}
	return request{method: http.MethodGet, path: "/v1/blobs/" + url.PathEscape(b.Digest), query: q}
}

// Outputs returns, by task ID, the tar archives of those tasks that have stored
// outputs. Read one with OpenBlob, and blob.Extract with AnyName. Every 500 tasks count as one
// file operation, including their downloads. A single task whose inputs were this
// client's latest upload does not count again.
func (c *Client) Outputs(ctx context.Context, tasks ...string) (map[string]Blob, error) {
	ticket, _ := c.uploadTicket.Load().(string)
	all := map[string]Blob{}
	for batch := range slices.Chunk(tasks, outputsPerRequest) {
		list, err := getAs[OutputList](ctx, c, "list outputs", "/v1/outputs", url.Values{"tasks": {strings.Join(batch, ",")}, "ticket": {ticket}})
		if err != nil {
			return nil, err
		}
		maps.Copy(all, list.Outputs)
	}
	return all, nil
}

// OutputsOrManifest is Outputs for one task, but never leads to content in a bucket. For such
// outputs, the tar has their manifest.
func (c *Client) OutputsOrManifest(ctx context.Context, task string) (archive Blob, found bool, _ error) {
	ticket, _ := c.uploadTicket.Load().(string)
	list, err := getAs[OutputList](ctx, c, "list outputs", "/v1/outputs", url.Values{"tasks": {task}, "ticket": {ticket}})
	if err != nil {
		return Blob{}, false, err
	}
	if archive, found = list.Manifests[task]; !found {
		archive, found = list.Outputs[task]
	}
	return archive, found, nil
}

// Storage returns the namespace's storage use and quota.
func (c *Client) Storage(ctx context.Context) (*StorageUsage, error) {
	return getAs[StorageUsage](ctx, c, "get storage use", "/v1/storage", nil)
}

// PruneStorage deletes the namespace's stored outputs, logs and uploads above an
// age, except those that are still needed.
func (c *Client) PruneStorage(ctx context.Context, olderThan time.Duration) (*StorageUsage, error) {
	return mutateAs[StorageUsage](ctx, c, "prune storage", http.MethodPost, "/v1/storage/prune", PruneRequest{Duration(olderThan)}, nil)
}
