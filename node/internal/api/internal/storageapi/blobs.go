package storageapi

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
	"holdfast/node/internal/api/internal/core"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/lib/display"
	"holdfast/node/internal/lib/share"
	"holdfast/node/internal/storage/bucketoutput"
	"holdfast/node/internal/work/taskspec"
)

const (
	// A transfer holds about three chunks in memory.
	transferSlots = 32

	transferWait  = 5 * time.Second // for a slot
	chunkBodyIdle = time.Minute     // without a byte
)

// blobRoutes serves the blob store.
type blobRoutes struct {
	*Routes
	transfers *share.Pool
}

func (s *Routes) registerBlobs(server *core.Server) {
	b := &blobRoutes{Routes: s, transfers: share.NewPool("file transfers", transferSlots)}
	writes := []string{client.CodeStorageFull, client.CodeNotFound, client.CodeConflict, client.CodeUnavailable}
	reads := []string{client.CodeNotFound, client.CodeUnavailable}
	core.Register(server, core.Operation{
		ID: "start-upload", Access: core.ForSubmitter, Method: http.MethodPost, Path: "/v1/uploads", Tag: "storage", Namespaced: true,
		Summary: "Find out which chunks to upload", Mutation: true, Rate: pipeline.RateFiles, Body: client.UploadRequest{}, MaxBody: 4 << 20, Problems: writes,
		Description: "Announces blobs by their chunks, and returns the missing chunks with tickets for them.",
		FollowsUp:   announcesSmallInputs, // startUpload checks that they are small
	}, b.startUpload)
	core.Register(server, core.Operation{
		ID: "put-blob", Access: core.ForSubmitter, Method: http.MethodPut, Path: "/v1/blobs/{digest}", Tag: "storage", Namespaced: true,
		Summary: "Upload a chunk, which is a blob of up to 4 MB", Mutation: true, Long: true, Rate: pipeline.RateNone,
		Consumes: []string{core.Octets}, MaxBody: blob.MaxChunkBytes, Problems: writes,
		Description: "The digest is the content's hex SHA-256. One chunk is enough for a small file.",
	}, b.putBlob)
	core.Register(server, core.Operation{
		ID: "compose-blob", Access: core.ForSubmitter, Method: http.MethodPost, Path: "/v1/blobs", Tag: "storage", Namespaced: true,
		Summary: "Join uploaded chunks into one blob", Mutation: true, Rate: pipeline.RateNone, Body: client.ChunkList{}, MaxBody: 2 << 20, Problems: writes,
		Description: "Every chunk must already be stored in the namespace.",
	}, b.composeBlob)
	core.Register(server, core.Operation{
		ID: "get-blob", Access: core.ForViewer, Method: http.MethodGet, Path: "/v1/blobs/{digest}", Tag: "storage", Namespaced: true,
		Summary: "Download a blob", Long: true, Rate: pipeline.RateNone, Produces: core.Octets, Problems: append(reads, client.CodeSourceFailed),
		Description: "The download starts at offset, or is one file of a tar. Every chunk is verified as it is read.",
	}, b.getBlob)
	b.registerArchives(server)
	b.registerSmallBlobs(server)
	core.Register(server, core.Operation{
		ID: "list-outputs", Access: core.ForViewer, Method: http.MethodGet, Path: "/v1/outputs", Tag: "storage", Namespaced: true,
		Summary: "Find the archives of tasks' declared outputs", Rate: pipeline.RateNone, Problems: reads,
		Description: "For tasks=t1,t2, returns the tar of each one's outputs as a digest and a ticket.",
	}, b.listOutputs)
	core.Register(server, core.Operation{
		ID: "get-storage", Access: core.ForViewer, Method: http.MethodGet, Path: "/v1/storage", Tag: "storage", Namespaced: true,
		Summary: "Show storage use and quota", Problems: reads,
		Description: "The figures are those of the request's namespace.",
	}, b.getStorage)
	core.Register(server, core.Operation{
		ID: "prune-storage", Access: core.ForOperator, Method: http.MethodPost, Path: "/v1/storage/prune", Tag: "storage", Namespaced: true,
		Summary: "Delete old outputs, logs and unused uploads", Mutation: true, Rate: pipeline.RateFiles, Body: client.PruneRequest{},
		Problems:    []string{client.CodeNotFound, client.CodeUnavailable, client.CodeConflict},
		Description: "Deletes what nothing needs and is older than older_than.",
	}, b.pruneStorage)
}

func (s *Routes) countFileOperation(ctx context.Context, c *core.Call) error {
	return s.countAs(ctx, c, pipeline.RateFiles)
}

func (s *Routes) countAs(ctx context.Context, c *core.Call, class pipeline.RateClass) error {
	allowance, err := s.pipe.Admit(ctx, c.Caller, class)
	core.SetRateHeaders(c.W.Header(), allowance)
	return err
}

// admit counts a request without a ticket as a file operation, and takes a slot.
func (b *blobRoutes) admit(ctx context.Context, c *core.Call, digest, ticket string) (release func(), err error) {
	if !fsm.ValidDigest(digest) {
		return nil, problem.New(client.CodeInvalid, "a digest is 64 lower-case hex digits")
	}
	c.Target = digest[:12] // with all of it, readers of the audit log could download the blob
	if !b.blobs.ValidTicket(ticket, c.Principal, digest) {
		if err := b.countFileOperation(ctx, c); err != nil {
			return nil, err
		}
	}
	release, err = b.transfers.Take(ctx, share.Claim{Namespace: c.Namespace}, transferWait)
	if err != nil {
		return nil, problem.Overloaded(err)
	}
	return release, nil
}

// announcesSmallInputs reports whether a request asks to be counted as a part of its command.
func announcesSmallInputs(c *core.Call) bool {
	return c.R.Header.Get(client.HeaderSmallInputs) == "true"
}

func (b *blobRoutes) startUpload(ctx context.Context, c *core.Call, in *core.BodyInput) (*core.Reply[client.UploadPlan], error) {
	var req client.UploadRequest
	if p := core.Decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	if announcesSmallInputs(c) && !req.Small() {
		if err := b.countFileOperation(ctx, c); err != nil {
			return nil, err
		}
	}
	var lists [][]blob.Chunk
	var digests []string
	for _, list := range req.Blobs {
		digest, _ := blob.Sum(list.Chunks)
		lists, digests = append(lists, list.Chunks), append(digests, digest)
	}
	missing, err := b.blobs.Missing(ctx, c.Namespace, lists...)
	if err != nil {
		return nil, err
	}
	c.Target = fmt.Sprintf("%d blobs, %d new chunks", len(lists), len(missing))
	plan := client.UploadPlan{Digests: digests, Missing: missing, Tickets: map[string]string{}, InputLimits: b.specs.InputLimits()}
	for _, digest := range slices.Concat(digests, missing) {
		if plan.Tickets[digest], err = b.blobs.Ticket(ctx, c.Principal, digest); err != nil {
			return nil, err
		}
	}
	return &core.Reply[client.UploadPlan]{Body: plan}, nil
}

type putBlobInput struct {
	Digest string `path:"digest" doc:"SHA-256 of the body, in lower-case hex"`
	Ticket string `query:"ticket" doc:"From start-upload; without it the request counts as a file operation"`
}

var chunkBuffers = sync.Pool{New: func() any { return new(bytes.Buffer) }}

func (b *blobRoutes) putBlob(ctx context.Context, c *core.Call, in *putBlobInput) (*core.Reply[client.Blob], error) {
	release, err := b.admit(ctx, c, in.Digest, in.Ticket)
	if err != nil {
		return nil, err
	}
	defer release()
	buf := chunkBuffers.Get().(*bytes.Buffer)
	defer chunkBuffers.Put(buf)
	buf.Reset()
	buf.Grow(int(c.R.ContentLength) + bytes.MinRead)
	body := c.IdleBody(chunkBodyIdle)
	n, err := buf.ReadFrom(io.LimitReader(body, blob.MaxChunkBytes+1))
	if err != nil {
		return nil, problem.New(client.CodeUnavailable, "the upload was interrupted: %v", err)
	}
	if n > blob.MaxChunkBytes {
		return nil, problem.New(client.CodeTooLarge, "a chunk has at most %d bytes: split the content", blob.MaxChunkBytes)
	}
	body.Done()
	err = b.blobs.PutChunk(ctx, c.Namespace, in.Digest, buf.Bytes())
	return &core.Reply[client.Blob]{Body: client.Blob{Digest: in.Digest, Size: n}}, err
}

func (b *blobRoutes) composeBlob(ctx context.Context, c *core.Call, in *core.BodyInput) (*core.Reply[client.Blob], error) {
	var list client.ChunkList
	if p := core.Decode(in.RawBody, &list); p != nil {
		return nil, p
	}
	digest, _ := blob.Sum(list.Chunks)
	release, err := b.admit(ctx, c, digest, list.Ticket)
	if err != nil {
		return nil, err
	}
	defer release()
	guard := taskspec.GuardDigests(b.state, b.pipe, c.Caller)
	for _, chunk := range list.Chunks { // a small version is a single chunk
		if err := guard.Check(chunk.Digest); err != nil {
			return nil, err
		}
	}
	made, err := b.blobs.Compose(ctx, c.Namespace, list.Chunks)
	return &core.Reply[client.Blob]{Body: client.Blob{Digest: made.Digest, Size: made.Size}}, err
}

type getBlobInput struct {
	BlobPath
	Offset int64 `query:"offset" minimum:"0" doc:"Bytes to skip"`
	Entry  int   `query:"entry" minimum:"0" doc:"Send only this file of a tar, as list-blob-entries numbers it"`
}

// open admits a download.
func (b *blobRoutes) open(ctx context.Context, c *core.Call, path BlobPath, offset int64) (content io.Reader, release func(), err error) {
	release, err = b.admit(ctx, c, path.Digest, path.Ticket)
	if err != nil {
		return nil, nil, err
	}
	err = taskspec.GuardDigests(b.state, b.pipe, c.Caller).For(c.Op.ID).Check(path.Digest)
	if err == nil {
		content, err = b.archive.OpenDownload(ctx, c.Namespace, path.Digest, offset)
	}
	if err != nil {
		release()
		return nil, nil, err
	}
	return content, release, nil
}

func (b *blobRoutes) getBlob(ctx context.Context, c *core.Call, in *getBlobInput) (*core.Written, error) {
	if in.Entry > 0 && in.Offset > 0 {
		return nil, problem.InvalidAt("query.offset", "cannot be combined with entry")
	}
	if bucketoutput.IsDigest(in.Digest) {
		return nil, b.sendObjects(ctx, c, in)
	}
	r, release, err := b.open(ctx, c, in.BlobPath, in.Offset)
	if err != nil {
		return nil, err
	}
	defer release()
	if in.Entry > 0 {
		return nil, sendEntry(c.W, r, in.Entry)
	}
	c.W.Begin(core.Octets)
	// After a bad chunk, flushing lets the client resume there and learn the reason.
	return nil, cmp.Or(core.Send(c.W, r, false), c.W.Flush())
}

type listOutputsInput struct {
	core.ReadParams
	Tasks  []string `query:"tasks" maxItems:"500" doc:"Task IDs, separated by commas; those without stored outputs are omitted"`
	Ticket string   `query:"ticket" doc:"For a single task, the ticket of one of its inputs"`
}

// rateOfListing counts the results of a caller's own task, or of a counted upload, as a part of that.
func (b *blobRoutes) rateOfListing(ctx context.Context, c *core.Call, in *listOutputsInput) pipeline.RateClass {
	if len(in.Tasks) != 1 {
		return pipeline.RateFiles
	}
	id, _ := fsm.ParseTaskID(in.Tasks[0])
	task, _ := b.FindTask(ctx, c, id) // the listing reports an error
	var spec fsm.Spec
	switch {
	case task == nil || fsm.Unmarshal(task.SpecBytes, &spec) != nil:
		return pipeline.RateFiles
	case b.ticketIsForInput(c, in.Ticket, &spec):
		return pipeline.RateNone
	case task.Owner == c.Principal:
		return pipeline.RateFollowUp
	}
	return pipeline.RateFiles
}

func (s *Routes) ticketIsForInput(c *core.Call, ticket string, spec *fsm.Spec) bool {
	valid := func(digest string) bool {
		return digest != "" && s.blobs.ValidTicket(ticket, c.Principal, digest)
	}
	return valid(spec.StdinBlob) || slices.ContainsFunc(spec.Inputs, func(in fsm.Input) bool { return valid(in.Blob) })
}

// JobTicket counts the download of all of a job's outputs as one file operation,
// unless the given ticket shows that it was counted: it is for the job or an input.
func (s *Routes) JobTicket(ctx context.Context, c *core.Call, j *fsm.Job, given string) (string, error) {
	if err := s.pipe.Check(c.Caller, "list-outputs", pipeline.Resource{Namespace: j.Plan.Namespace}); err != nil {
		return "", err
	}
	store := s.blobs
	if store.ValidTicket(given, c.Principal, j.ID.String()) ||
		slices.ContainsFunc(j.Plan.Steps, func(step fsm.StepPlan) bool { return s.ticketIsForInput(c, given, step.Template()) }) {
		return given, nil
	}
	if err := s.countFileOperation(ctx, c); err != nil {
		return "", err
	}
	return store.Ticket(ctx, c.Principal, j.ID.String())
}

// StoredOutputs returns a task's archive with a ticket to download it, or nil.
func (s *Routes) StoredOutputs(ctx context.Context, c *core.Call, namespace string, id fsm.TaskID) (*client.Blob, error) {
	outputs, _, err := s.outputsAndRecord(ctx, c, namespace, id)
	return outputs, err
}

// outputsAndRecord is StoredOutputs. For outputs in a bucket, it also returns what the cluster has of them.
func (s *Routes) outputsAndRecord(ctx context.Context, c *core.Call, namespace string, id fsm.TaskID) (outputs, record *client.Blob, _ error) {
	withTicket := func(digest string, size int64) (*client.Blob, error) {
		ticket, err := s.blobs.Ticket(ctx, c.Principal, digest)
		return &client.Blob{Namespace: namespace, Digest: digest, Size: size, Ticket: ticket}, err
	}
	found, err := s.archive.FindOutputs(ctx, namespace, id)
	if found == nil {
		return nil, nil, err
	}
	stored, err := withTicket(found.Digest, found.Size)
	if err != nil || found.Objects == nil {
		return stored, nil, err
	}
	outputs, err = withTicket(bucketoutput.DigestOf(id, found.Objects), found.Objects.Size)
	return outputs, stored, err
}

func (b *blobRoutes) listOutputs(ctx context.Context, c *core.Call, in *listOutputsInput) (*core.Reply[client.OutputList], error) {
	fresh, err := b.Barrier(ctx, in.ReadParams)
	if err == nil {
		err = b.countAs(ctx, c, b.rateOfListing(ctx, c, in))
	}
	if err != nil {
		return nil, err
	}
	list := client.OutputList{Outputs: map[string]client.Blob{}, Manifests: map[string]client.Blob{}}
	for _, name := range in.Tasks {
		id, err := fsm.ParseTaskID(name)
		if err != nil {
			return nil, problem.InvalidAt("query.tasks", "%s", err)
		}
		namespace := c.Namespace
		if task, err := b.FindTask(ctx, c, id); err != nil {
			return nil, err
		} else if task != nil {
			namespace = display.NamespaceOf(task)
			b.pipe.NoteRead(c.Caller, c.Op.ID, core.TaskResource(task))
		}
		found, record, err := b.outputsAndRecord(ctx, c, namespace, id)
		if err != nil {
			return nil, err
		}
		if found != nil {
			list.Outputs[name] = *found
		}
		if record != nil {
			list.Manifests[name] = *record
		}
	}
	return &core.Reply[client.OutputList]{Freshness: fresh, Body: list}, nil
}

func (b *blobRoutes) getStorage(ctx context.Context, c *core.Call, in *core.ReadInput) (*core.Reply[client.StorageUsage], error) {
	fresh, err := b.Barrier(ctx, in.ReadParams)
	return &core.Reply[client.StorageUsage]{Freshness: fresh, Body: b.blobs.Usage(c.Namespace)}, err
}

func (b *blobRoutes) pruneStorage(ctx context.Context, c *core.Call, in *core.BodyInput) (*core.Reply[client.StorageUsage], error) {
	var req client.PruneRequest
	if p := core.Decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	if req.OlderThan <= 0 {
		return nil, problem.InvalidAt("body.older_than", "must be a positive duration, such as 24h")
	}
	c.Target = c.Namespace
	err := b.blobs.Prune(ctx, c.Namespace, time.Duration(req.OlderThan))
	return &core.Reply[client.StorageUsage]{Body: b.blobs.Usage(c.Namespace)}, err
}
