package api

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/archive"
	"holdfast/node/internal/blobs"
	"holdfast/node/internal/pipeline"
	"holdfast/node/internal/share"
)

const (
	blobType = "application/octet-stream"
	// A transfer holds about three chunks in memory.
	transferSlots = 32

	transferWait     = 5 * time.Second // for a slot
	chunkBodyTimeout = 5 * time.Minute
)

// blobRoutes serves the blob store.
type blobRoutes struct {
	*server
	transfers *share.Pool
}

func init() {
	codes[client.CodeStorageFull] = problemType{http.StatusInsufficientStorage, "Not enough storage"}
	addRoutes(func(s *server) {
		b := &blobRoutes{server: s, transfers: share.NewPool("file transfers", transferSlots)}
		writes := []string{client.CodeStorageFull, client.CodeNotFound, client.CodeConflict, client.CodeUnavailable}
		reads := []string{client.CodeNotFound, client.CodeUnavailable}
		register(s, operation{
			id: "start-upload", access: forSubmitter, method: http.MethodPost, path: "/v1/uploads", tag: "storage", namespaced: true,
			summary: "Find out which chunks to upload", mutation: true, rate: pipeline.RateFiles, body: client.UploadRequest{}, maxBody: 4 << 20, problems: writes,
			description: "Announces blobs by their chunks, and returns the missing chunks with tickets for them.",
		}, b.startUpload)
		register(s, operation{
			id: "put-blob", access: forSubmitter, method: http.MethodPut, path: "/v1/blobs/{digest}", tag: "storage", namespaced: true,
			summary: "Upload a chunk, which is a blob of up to 4 MB", mutation: true, long: true, rate: pipeline.RateNone,
			consumes: []string{blobType}, maxBody: blob.MaxChunkBytes, problems: writes,
			description: "The digest is the content's hex SHA-256. One chunk is enough for a small file.",
		}, b.putBlob)
		register(s, operation{
			id: "compose-blob", access: forSubmitter, method: http.MethodPost, path: "/v1/blobs", tag: "storage", namespaced: true,
			summary: "Join uploaded chunks into one blob", mutation: true, rate: pipeline.RateNone, body: client.ChunkList{}, maxBody: 2 << 20, problems: writes,
			description: "Every chunk must already be stored in the namespace.",
		}, b.composeBlob)
		register(s, operation{
			id: "get-blob", access: forViewer, method: http.MethodGet, path: "/v1/blobs/{digest}", tag: "storage", namespaced: true,
			summary: "Download a blob", long: true, rate: pipeline.RateNone, produces: blobType, problems: reads,
			description: "The download starts at offset. Every chunk is verified as it is read.",
		}, b.getBlob)
		register(s, operation{
			id: "list-outputs", access: forViewer, method: http.MethodGet, path: "/v1/outputs", tag: "storage", namespaced: true,
			summary: "Find the archives of tasks' declared outputs", rate: pipeline.RateNone, problems: reads,
			description: "For tasks=t1,t2, returns the tar of each one's outputs as a digest and a ticket.",
		}, b.listOutputs)
		register(s, operation{
			id: "get-storage", access: forViewer, method: http.MethodGet, path: "/v1/storage", tag: "storage", namespaced: true,
			summary: "Show storage use and quota", problems: reads,
			description: "The figures are those of the request's namespace.",
		}, b.getStorage)
		register(s, operation{
			id: "prune-storage", access: forOperator, method: http.MethodPost, path: "/v1/storage/prune", tag: "storage", namespaced: true,
			summary: "Delete old outputs, logs and unused uploads", mutation: true, rate: pipeline.RateFiles, body: client.PruneRequest{}, problems: reads,
			description: "Deletes what nothing needs and is older than older_than.",
		}, b.pruneStorage)
	})
}

func (b *blobRoutes) store() *blobs.Store { return blobs.Feature.Of(b.host) }

func (s *server) countFileOperation(ctx context.Context, c *call) error {
	allowance, err := s.pipe.Admit(ctx, c.Caller, pipeline.RateFiles)
	setRateHeaders(c.w.Header(), allowance)
	return err
}

// admit counts a request without a ticket as a file operation, and takes a slot.
func (b *blobRoutes) admit(ctx context.Context, c *call, digest, ticket string) (release func(), err error) {
	if !fsm.ValidDigest(digest) {
		return nil, newProblem(client.CodeInvalid, "a digest is 64 lower-case hex digits")
	}
	c.target = digest
	if !b.store().ValidTicket(ticket, c.Principal, digest) {
		if err := b.countFileOperation(ctx, c); err != nil {
			return nil, err
		}
	}
	release, err = b.transfers.Take(ctx, share.Claim{Namespace: c.Namespace}, transferWait)
	if err != nil {
		return nil, asOverloaded(err)
	}
	return release, nil
}

// announcesSmallInputs reports whether a request asks to be counted as a part of its command.
func announcesSmallInputs(c *call) bool {
	return c.op.id == "start-upload" && c.r.Header.Get(client.HeaderSmallInputs) == "true"
}

func (b *blobRoutes) startUpload(ctx context.Context, c *call, in *bodyInput) (*reply[client.UploadPlan], error) {
	var req client.UploadRequest
	if p := decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	if announcesSmallInputs(c) && !req.Small() {
		if err := b.countFileOperation(ctx, c); err != nil {
			return nil, err
		}
	}
	if err := b.host.State.RequireLevel(fsm.Blobs.Level, "uploading files").Err(); err != nil {
		return nil, err
	}
	var lists [][]blob.Chunk
	var digests []string
	for _, list := range req.Blobs {
		digest, _ := blob.Sum(list.Chunks)
		lists, digests = append(lists, list.Chunks), append(digests, digest)
	}
	missing, err := b.store().Missing(ctx, c.Namespace, lists...)
	if err != nil {
		return nil, err
	}
	c.target = fmt.Sprintf("%d blobs, %d new chunks", len(lists), len(missing))
	plan := client.UploadPlan{Digests: digests, Missing: missing, Tickets: map[string]string{}, InputLimits: b.inputLimits()}
	plan.ModTimes = b.host.State.RequireLevel(3, "").Code == fsm.OK
	for _, digest := range slices.Concat(digests, missing) {
		if plan.Tickets[digest], err = b.store().Ticket(ctx, c.Principal, digest); err != nil {
			return nil, err
		}
	}
	return &reply[client.UploadPlan]{Body: plan}, nil
}

type putBlobInput struct {
	Digest string `path:"digest" doc:"SHA-256 of the body, in lower-case hex"`
	Ticket string `query:"ticket" doc:"From start-upload; without it the request counts as a file operation"`
}

var chunkBuffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

func (b *blobRoutes) putBlob(ctx context.Context, c *call, in *putBlobInput) (*reply[client.Blob], error) {
	release, err := b.admit(ctx, c, in.Digest, in.Ticket)
	if err != nil {
		return nil, err
	}
	defer release()
	buf := chunkBuffers.Get().(*bytes.Buffer)
	defer chunkBuffers.Put(buf)
	buf.Reset()
	buf.Grow(int(c.r.ContentLength) + bytes.MinRead)
	_ = c.w.rc.SetReadDeadline(c.w.now().Add(chunkBodyTimeout)) // HTTP/3 has its own timeouts
	n, err := buf.ReadFrom(io.LimitReader(c.r.Body, blob.MaxChunkBytes+1))
	if err != nil {
		return nil, newProblem(client.CodeUnavailable, "the upload was interrupted: %v", err)
	}
	if n > blob.MaxChunkBytes {
		return nil, newProblem(client.CodeTooLarge, "a chunk has at most %d bytes: split the content", blob.MaxChunkBytes)
	}
	_ = c.w.rc.SetReadDeadline(time.Time{})
	err = b.store().PutChunk(ctx, c.Namespace, in.Digest, buf.Bytes())
	return &reply[client.Blob]{Body: client.Blob{Digest: in.Digest, Size: n}}, err
}

func (b *blobRoutes) composeBlob(ctx context.Context, c *call, in *bodyInput) (*reply[client.Blob], error) {
	var list client.ChunkList
	if p := decode(in.RawBody, &list); p != nil {
		return nil, p
	}
	digest, _ := blob.Sum(list.Chunks)
	release, err := b.admit(ctx, c, digest, list.Ticket)
	if err != nil {
		return nil, err
	}
	defer release()
	made, err := b.store().Compose(ctx, c.Namespace, list.Chunks)
	return &reply[client.Blob]{Body: client.Blob{Digest: made.Digest, Size: made.Size}}, err
}

type getBlobInput struct {
	Digest string `path:"digest"`
	Ticket string `query:"ticket" doc:"From list-outputs; without it the request counts as a file operation"`
	Offset int64  `query:"offset" minimum:"0" doc:"Bytes to skip"`
}

func (b *blobRoutes) getBlob(ctx context.Context, c *call, in *getBlobInput) (*written, error) {
	release, err := b.admit(ctx, c, in.Digest, in.Ticket)
	if err != nil {
		return nil, err
	}
	defer release()
	r, err := archive.Feature.Of(b.host).OpenDownload(ctx, c.Namespace, in.Digest, in.Offset)
	if err != nil {
		return nil, err
	}
	c.w.begin(blobType)
	// After a bad chunk, flushing lets the client resume there and learn the reason.
	return nil, cmp.Or(send(c.w, r, false), c.w.Flush())
}

type listOutputsInput struct {
	ReadParams
	Tasks  []string `query:"tasks" maxItems:"500" doc:"Task IDs, separated by commas; those without stored outputs are omitted"`
	Ticket string   `query:"ticket" doc:"For a single task, the ticket of one of its inputs"`
}

// continuesUpload reports whether a request is for the results of a counted upload.
func (b *blobRoutes) continuesUpload(c *call, in *listOutputsInput) bool {
	if len(in.Tasks) != 1 {
		return false
	}
	id, _ := fsm.ParseTaskID(in.Tasks[0])
	var spec fsm.Spec
	if task, ok := b.visibleTask(c, id); !ok || fsm.Unmarshal(task.SpecBytes, &spec) != nil {
		return false
	}
	return b.ticketIsForInput(c, in.Ticket, &spec)
}

func (s *server) ticketIsForInput(c *call, ticket string, spec *fsm.Spec) bool {
	valid := func(digest string) bool {
		return digest != "" && blobs.Feature.Of(s.host).ValidTicket(ticket, c.Principal, digest)
	}
	return valid(spec.StdinBlob) || slices.ContainsFunc(spec.Inputs, func(in fsm.Input) bool { return valid(in.Blob) })
}

// jobTicket counts the download of all of a job's outputs as one file operation,
// unless the given ticket shows that it was counted: it is for the job or an input.
func (s *server) jobTicket(ctx context.Context, c *call, j *fsm.Job, given string) (string, error) {
	if err := s.pipe.Check(c.Caller, "list-outputs", pipeline.Resource{Namespace: j.Plan.Namespace}); err != nil {
		return "", err
	}
	store := blobs.Feature.Of(s.host)
	if store.ValidTicket(given, c.Principal, j.ID.String()) ||
		slices.ContainsFunc(j.Plan.Steps, func(step fsm.StepPlan) bool { return s.ticketIsForInput(c, given, step.Template()) }) {
		return given, nil
	}
	if err := s.countFileOperation(ctx, c); err != nil {
		return "", err
	}
	return store.Ticket(ctx, c.Principal, j.ID.String())
}

// storedOutputs returns a task's archive with a ticket to download it, or nil.
func (s *server) storedOutputs(ctx context.Context, c *call, namespace string, id fsm.TaskID) (*client.Blob, error) {
	store := blobs.Feature.Of(s.host)
	found, err := archive.Feature.Of(s.host).FindOutputs(ctx, namespace, id)
	if found == nil {
		return nil, err
	}
	ticket, err := store.Ticket(ctx, c.Principal, found.Digest)
	return &client.Blob{Namespace: namespace, Digest: found.Digest, Size: found.Size, Ticket: ticket}, err
}

func (b *blobRoutes) listOutputs(ctx context.Context, c *call, in *listOutputsInput) (*reply[client.OutputList], error) {
	fresh, err := b.barrier(ctx, in.ReadParams)
	if err == nil && !b.continuesUpload(c, in) {
		err = b.countFileOperation(ctx, c)
	}
	if err != nil {
		return nil, err
	}
	list := client.OutputList{Outputs: map[string]client.Blob{}}
	for _, name := range in.Tasks {
		id, err := fsm.ParseTaskID(name)
		if err != nil {
			return nil, invalidAt("query.tasks", "%s", err)
		}
		namespace := c.Namespace
		if task, err := b.findTask(ctx, c, id); err != nil {
			return nil, err
		} else if task != nil {
			namespace = namespaceOf(task)
		}
		if found, err := b.storedOutputs(ctx, c, namespace, id); err != nil {
			return nil, err
		} else if found != nil {
			list.Outputs[name] = *found
		}
	}
	return &reply[client.OutputList]{fresh, list}, nil
}

func (b *blobRoutes) getStorage(ctx context.Context, c *call, in *readInput) (*reply[client.StorageUsage], error) {
	fresh, err := b.barrier(ctx, in.ReadParams)
	return &reply[client.StorageUsage]{fresh, b.store().Usage(c.Namespace)}, err
}

func (b *blobRoutes) pruneStorage(ctx context.Context, c *call, in *bodyInput) (*reply[client.StorageUsage], error) {
	var req client.PruneRequest
	if p := decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	if req.OlderThan <= 0 {
		return nil, invalidAt("body.older_than", "must be a positive duration, such as 24h")
	}
	c.target = c.Namespace
	err := b.store().Prune(ctx, c.Namespace, time.Duration(req.OlderThan))
	return &reply[client.StorageUsage]{Body: b.store().Usage(c.Namespace)}, err
}
