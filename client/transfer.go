package client

import (
	"context"
	"encoding/json"
	"net/http"
	"net/url"
	"sync"

	"golang.org/x/sync/errgroup"

	"holdfast/client/blob"
)

const (
	// HeaderSmallInputs marks the start of an upload of a command's inputs. If
	// UploadRequest.Small holds, it does not count as a file operation.
	HeaderSmallInputs = "Holdfast-Small-Inputs"

	maxSmallUploadBytes  = 4 << 20
	maxSmallUploadChunks = 64

	// chunksPerPlan keeps an UploadRequest within the API's bounds on its list and its size.
	chunksPerPlan = blob.MaxChunks
	// parallelBlobs hides the round trips of many small files. It is half of what a node allows one principal.
	parallelBlobs = 4
)

// Small reports whether an upload is small enough to be part of the command that needs it.
func (r *UploadRequest) Small() bool {
	var bytes int64
	chunks := 0
	for _, list := range r.Blobs {
		_, size := blob.Sum(list.Chunks)
		bytes += size
		chunks += len(list.Chunks)
	}
	return bytes <= maxSmallUploadBytes && chunks <= maxSmallUploadChunks
}

// transfer is one upload of several blobs.
type transfer struct {
	client    *Client
	progress  TransferProgress
	sources   []blob.Source
	forInputs bool
	// check, if set, can refuse the upload when the blobs are known and before content is sent.
	check func(*InputLimits) error

	blobs []Blob // for each source
	plan  UploadPlan

	mu          sync.Mutex
	done, total int64
}

func (t *transfer) advance(n int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.done += n
	if t.progress != nil {
		t.progress(t.done, t.total)
	}
}

func (t *transfer) run(ctx context.Context) error {
	t.total = -1
	lists := make([]ChunkList, len(t.sources))
	for i, src := range t.sources {
		chunks, err := blob.Scan(ctx, src, t.advance)
		if err != nil {
			return err
		}
		lists[i].Chunks = chunks
	}
	return t.store(ctx, lists)
}

// store uploads the sources, given the chunks of each.
func (t *transfer) store(ctx context.Context, lists []ChunkList) error {
	for _, list := range lists {
		digest, size := blob.Sum(list.Chunks)
		t.blobs = append(t.blobs, Blob{Digest: digest, Size: size})
	}
	for first := 0; first < len(lists); {
		end := first + planLength(lists[first:])
		if err := t.start(ctx, UploadRequest{Blobs: lists[first:end]}); err != nil {
			return err
		}
		if first == 0 && t.check != nil && t.plan.InputLimits != nil {
			if err := t.check(t.plan.InputLimits); err != nil {
				return err
			}
		}
		if err := t.send(ctx, t.sources[first:end], lists[first:end]); err != nil {
			return err
		}
		if first == 0 {
			t.client.uploadTicket.Store(t.plan.Tickets[t.blobs[0].Digest])
		}
		first = end
	}
	return nil
}

// planLength returns how many of the lists one request can announce, which is at least one.
func planLength(lists []ChunkList) int {
	chunks := 0
	for i, list := range lists {
		chunks += len(list.Chunks)
		if i > 0 && chunks > chunksPerPlan {
			return i
		}
	}
	return len(lists)
}

func (t *transfer) start(ctx context.Context, req UploadRequest) error {
	header, err := writeHeader(nil)
	if err != nil {
		return err
	}
	header.Set("Content-Type", "application/json")
	if t.forInputs && req.Small() {
		header.Set(HeaderSmallInputs, "true")
	}
	body, err := json.Marshal(req)
	if err != nil {
		return err
	}
	t.plan = UploadPlan{}
	return t.client.unary(ctx, "upload", request{method: http.MethodPost, path: "/v1/uploads", header: header}, body, &t.plan, t.client.cfg.Timeout)
}

// send uploads the chunks that the plan lacks: first the files of one chunk, several at a
// time, and then the others, which overlap their own chunks and may contain those.
func (t *transfer) send(ctx context.Context, sources []blob.Source, lists []ChunkList) error {
	ctx = movingChunks(ctx)
	missing := t.missingChunks(lists)
	small, smallCtx := errgroup.WithContext(ctx)
	small.SetLimit(parallelBlobs)
	for i, list := range lists {
		digest := list.Chunks[0].Digest
		if len(list.Chunks) > 1 || !missing[digest] {
			continue
		}
		delete(missing, digest)
		small.Go(func() error {
			if err := smallCtx.Err(); err != nil {
				return err
			}
			return blob.Send(smallCtx, sources[i], list.Chunks, map[string]bool{digest: true}, t.put)
		})
	}
	if err := small.Wait(); err != nil {
		return err
	}
	for i, list := range lists {
		if len(list.Chunks) == 1 {
			continue
		}
		if err := blob.Send(ctx, sources[i], list.Chunks, missing, t.put); err != nil {
			return err
		}
		digest, _ := blob.Sum(list.Chunks)
		list.Ticket = t.plan.Tickets[digest]
		if err := t.client.mutate(ctx, "upload", http.MethodPost, "/v1/blobs", list, nil, nil); err != nil {
			return err
		}
	}
	return nil
}

// missingChunks returns the plan's missing digests as a set, and restarts the progress with their size.
func (t *transfer) missingChunks(lists []ChunkList) map[string]bool {
	sizes := map[string]int64{}
	for _, list := range lists {
		for _, chunk := range list.Chunks {
			sizes[chunk.Digest] = chunk.Size
		}
	}
	t.done = 0
	t.total = 0
	missing := map[string]bool{}
	for _, digest := range t.plan.Missing {
		missing[digest] = true
		t.total += sizes[digest]
	}
	t.advance(0)
	return missing
}

func (t *transfer) put(ctx context.Context, chunk blob.Chunk, data []byte) error {
	err := t.client.unary(ctx, "upload", request{
		method: http.MethodPut, path: "/v1/blobs/" + chunk.Digest, query: url.Values{"ticket": {t.plan.Tickets[chunk.Digest]}},
		header: http.Header{"Content-Type": {"application/octet-stream"}},
	}, data, nil, max(t.client.cfg.Timeout, chunkTimeout))
	if err == nil {
		t.advance(chunk.Size)
	}
	return err
}
