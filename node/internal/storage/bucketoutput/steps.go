package bucketoutput

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"mime"
	"path"
	"slices"
	"sync"
	"time"

	"holdfast/fsm"
	s3 "holdfast/internal/bucket"
	"holdfast/internal/stall"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/storage/urlinput"
)

// This file has the steps of an upload that a server takes for a worker.

const (
	linkLifetime = 15 * time.Minute // a worker asks for another when a request fails

	maxCheckedNames = 1000 // of one call
	// fewNames are looked up one by one. A listing costs about as much as that many.
	fewNames = 8
)

// Fault is why the bucket does not take the outputs now.
type Fault struct {
	Kind faultKind `cbor:"1,keyasint"`
	Text string    `cbor:"2,keyasint"`
}

func (f *Fault) Error() string { return f.Text }

type faultKind uint8

const (
	faultOutage   faultKind = iota + 1 // the bucket is away, or refuses the key
	faultConflict                      // only a change to the objects, or to the node, can end it
	faultGone                          // the batch must begin again
	faultBusy                          // another task has claimed the directory
)

// conflictCodes are those with which services refuse one object rather than all.
var conflictCodes = []string{
	"KeyTooLongError", "EntityTooLarge", "InvalidObjectName", "XMinioInvalidObjectName", "XMinioObjectExistsAsDirectory",
	"ExistingObjectIsDirectory", "ExistingObjectIsFile",
}

func faultOf(err error, url string, access fsm.RemoteAccess) *Fault {
	if known, ok := errors.AsType[*Fault](err); ok || err == nil {
		return known
	}
	fault := &Fault{faultOutage, fmt.Sprintf("%.200s: %s", url, explain(err, access))}
	switch {
	case errors.Is(err, s3.ErrUploadGone):
		fault.Kind = faultGone
	case slices.Contains(conflictCodes, s3.CodeOf(err)):
		fault.Kind, fault.Text = faultConflict, fmt.Sprintf("%.200s: the bucket refuses an object: %.200v", url, err)
	case urlinput.IsFinal(err):
		fault.Kind = faultConflict
	}
	return fault
}

// ItemDirFunc returns the name of the directory of an array's task, or "" for any other task.
type ItemDirFunc func(context.Context, *feature.Host, *attempt.Task) (string, error)

var itemDir ItemDirFunc = func(context.Context, *feature.Host, *attempt.Task) (string, error) { return "", nil }

// NameItems registers, during package initialization, how the tasks of arrays are told apart.
func NameItems(name ItemDirFunc) { itemDir = name }

// dirOf returns the URL below which a task's outputs go.
func dirOf(ctx context.Context, h *feature.Host, task *attempt.Task) (string, error) {
	if task.Spec.OutputTo == nil {
		return "", rpc.Errorf(rpc.CodeInvalid, "task %s has no output_to", task.ID)
	}
	item, err := itemDir(ctx, h, task)
	if item != "" {
		item += "/"
	}
	return task.Spec.OutputTo.URL + item, blobs.AttemptError(err)
}

// ReaderFor says in events for whom a bucket's key is used.
func ReaderFor(task *attempt.Task) urlinput.Reader {
	return urlinput.Reader{Namespace: task.Namespace(), Principal: task.Owner, Purpose: fmt.Sprintf("task %s, attempt %d", task.ID, task.Attempt)}
}

// destination is the directory of a running attempt.
type destination struct {
	*directory
	task   *attempt.Task
	writer func() writer
}

// reply carries a Fault as a value, because the worker decides for how long to wait it out.
type reply[T any] struct {
	Value T      `cbor:"1,keyasint,omitempty"`
	Fault *Fault `cbor:"2,keyasint,omitempty"`
}

// defineStep declares a call. An *rpc.Error of its handler is one of the call, and any other becomes a Fault.
func defineStep[Req, Resp any](name string, handle func(*destination, context.Context, Req) (Resp, error)) *attempt.Method[Req, reply[Resp]] {
	return attempt.DefineMethod("bucket."+name, func(ctx context.Context, h *feature.Host, task *attempt.Task, req Req) (r reply[Resp], _ error) {
		defer stall.Pause(ctx)() // each request has its own timeout
		url, err := dirOf(ctx, h, task)
		if err != nil {
			return r, err
		}
		if why := whyHeld(h, task); why != "" { // the setting may have changed since Hook
			return reply[Resp]{Fault: &Fault{faultOutage, why}}, nil
		}
		access := task.Spec.OutputTo.Access
		d, err := Feature.Of(h).open(ReaderFor(task), access, url)
		if err != nil { // the secret may be set again
			return reply[Resp]{Fault: &Fault{faultOutage, err.Error()}}, nil
		}
		me := sync.OnceValue(func() writer { return writerOf(ctx, h, task) })
		r.Value, err = handle(&destination{d, task, me}, ctx, req)
		if errors.As(err, new(*rpc.Error)) {
			return r, err
		}
		r.Fault = faultOf(err, url, access)
		return r, nil
	}).Bulk(time.Minute)
}

var (
	checkStep    = defineStep("check", (*destination).check)
	beginStep    = defineStep("begin", (*destination).begin)
	signStep     = defineStep("sign", (*destination).sign)
	completeStep = defineStep("complete", (*destination).complete)
	readStep     = defineStep("read", (*destination).signRead)
	finishStep   = defineStep("finish", (*destination).finish)
)

func (d *destination) checkNames(names []string, most int) error {
	if len(names) > most {
		return rpc.Errorf(rpc.CodeInvalid, "%d names are too many for one call", len(names))
	}
	for _, name := range names {
		if err := checkName(d.url, name); err != nil {
			return rpc.Errorf(rpc.CodeInvalid, "%v", err)
		}
	}
	return nil
}

// batchRef names a batch in a request. Its ID is empty until it has begun.
type batchRef struct {
	Lane uint8  `cbor:"1,keyasint,omitempty"`
	ID   string `cbor:"2,keyasint,omitempty"`
}

type beginRequest struct {
	Batch batchRef   `cbor:"1,keyasint"`
	Names []string   `cbor:"2,keyasint"`
	MD5s  [][]byte   `cbor:"3,keyasint,omitempty"` // of the first parts
	Kind  objectKind `cbor:"4,keyasint,omitempty"` // of all
}

type begun struct {
	ID    string   `cbor:"1,keyasint"`
	Links []string `cbor:"2,keyasint"` // to the first part of each upload
}

func (d *destination) newBatch(ref batchRef) fsm.UploadBatch {
	return fsm.UploadBatch{
		Namespace: d.namespace, Dir: d.url, Task: d.task.ID, Attempt: d.task.Attempt, Lane: ref.Lane, ID: ref.ID, Access: d.task.Spec.OutputTo.Access,
	}
}

// begin starts an upload for each name, in place of the lane's batch if it has one.
func (d *destination) begin(ctx context.Context, req beginRequest) (begun, error) {
	if err := d.checkNames(req.Names, fsm.MaxBatchUploads); err != nil {
		return begun{}, err
	}
	batch := d.newBatch(batchRef{req.Batch.Lane, rand.Text()})
	for old := range fsm.UploadBatches.Scan(d.host.State, fsm.UploadsInto(d.namespace, d.url), "") {
		if old.Key() != batch.Key() && !d.host.State.Abandoned(&old) {
			continue
		}
		if err := d.abort(ctx, old); err != nil {
			return begun{}, err
		}
	}
	batch.Names, batch.Strays = req.Names, true
	if err := d.propose(ctx, fsm.CmdRecordUploads, fsm.RecordUploads{Batch: batch}); err != nil {
		return begun{}, err
	}
	uploads, repeated := make([]string, len(req.Names)), make([]bool, len(req.Names))
	err := d.forEach(ctx, len(uploads), requestTimeout, func(ctx context.Context, i int) (err error) {
		name := req.Names[i]
		uploads[i], repeated[i], err = d.bucket.BeginUpload(ctx, d.prefix+name, mime.TypeByExtension(path.Ext(name)), d.metadata(batch.ID, name, req.Kind))
		return err
	})
	batch.Uploads, batch.Strays = uploads, slices.Contains(repeated, true)
	if err == nil {
		err = d.propose(ctx, fsm.CmdRecordUploads, fsm.RecordUploads{Batch: batch})
	}
	if err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
		defer cancel()
		_ = d.abortKnown(ctx, &batch) // whoever removes the batch looks for the rest
		return begun{}, err
	}
	links, sums := make([]string, len(uploads)), make([][]byte, len(uploads))
	copy(sums, req.MD5s)
	for i, upload := range uploads {
		if links[i], err = d.bucket.SignPartWithMD5(ctx, d.prefix+req.Names[i], upload, 1, sums[i], linkLifetime); err != nil {
			return begun{}, err
		}
	}
	return begun{batch.ID, links}, nil
}

// findBatch reports false if a batch has been completed or aborted.
func (d *destination) findBatch(ctx context.Context, ref batchRef) (fsm.UploadBatch, bool, error) {
	get := func() (fsm.UploadBatch, bool) {
		batch, _ := fsm.UploadBatches.Get(d.host.State, d.newBatch(ref).Key())
		return batch, batch.ID == ref.ID && len(batch.Uploads) > 0 && !batch.Void
	}
	if batch, open := get(); open {
		return batch, true, nil
	}
	if err := d.host.Barrier(ctx); err != nil { // another server may just have begun it
		return fsm.UploadBatch{}, false, rpc.Errorf(rpc.CodeUnavailable, "%v", err)
	}
	batch, open := get()
	return batch, open, nil
}

type signRequest struct {
	Batch  batchRef `cbor:"1,keyasint"`
	Upload uint     `cbor:"2,keyasint,omitempty"` // its position in the batch
	Part   int      `cbor:"3,keyasint"`
	MD5    []byte   `cbor:"4,keyasint,omitempty"`
}

func (d *destination) sign(ctx context.Context, req signRequest) (string, error) {
	batch, open, err := d.findBatch(ctx, req.Batch)
	switch {
	case err != nil:
		return "", err
	case !open:
		return "", s3.ErrUploadGone
	case req.Upload >= uint(len(batch.Uploads)) || req.Part < 1 || req.Part > s3.MaxParts:
		return "", rpc.Errorf(rpc.CodeInvalid, "the batch has no such part")
	}
	return d.bucket.SignPartWithMD5(ctx, d.prefix+batch.Names[req.Upload], batch.Uploads[req.Upload], req.Part, req.MD5, linkLifetime)
}

type completeRequest struct {
	Batch batchRef   `cbor:"1,keyasint"`
	Names []string   `cbor:"2,keyasint"` // for a repeated call, when the batch is gone
	Parts [][]string `cbor:"3,keyasint"` // the ETags of each upload's
}

// complete makes the objects of a batch, and returns their ETags. It can be repeated.
func (d *destination) complete(ctx context.Context, req completeRequest) ([]string, error) {
	if err := d.checkNames(req.Names, fsm.MaxBatchUploads); err != nil {
		return nil, err
	}
	batch, open, err := d.findBatch(ctx, req.Batch)
	if err != nil {
		return nil, err
	}
	if req.Batch.ID == "" || len(req.Parts) != len(req.Names) || open && !slices.Equal(req.Names, batch.Names) {
		return nil, rpc.Errorf(rpc.CodeInvalid, "these are not the uploads of the batch")
	}
	etags, withdraw := make([]string, len(req.Names)), &withdrawals{directory: d.directory}
	err = d.forEach(ctx, len(etags), completionTimeout, func(ctx context.Context, i int) (err error) {
		upload := ""
		if open {
			upload = batch.Uploads[i]
		}
		etags[i], err = d.completeOne(ctx, withdraw, req.Batch.ID, req.Names[i], upload, req.Parts[i])
		if err == nil && !validETag(etags[i]) {
			return &Fault{faultConflict, fmt.Sprintf("the bucket gives %.200q no valid ETag", d.url+req.Names[i])}
		}
		return err
	})
	if err == nil && open {
		err = d.forget(ctx, &batch)
	}
	return etags, err
}

// completeOne recognizes an object that an earlier request has completed. upload is "" if its batch is gone.
func (d *destination) completeOne(ctx context.Context, withdraw *withdrawals, batch, name, upload string, parts []string) (etag string, _ error) {
	lookUp := func() (found, error) {
		ctx, cancel := context.WithTimeout(ctx, requestTimeout)
		defer cancel()
		return d.lookUp(ctx, name)
	}
	old, err := lookUp()
	switch {
	case err != nil:
		return "", err
	case old.batch == batch:
		return old.etag, nil
	case upload == "":
		return "", s3.ErrUploadGone
	}
	if err := d.judge(name, old).conflict; err != nil {
		return "", err
	}
	if err := withdraw.before(ctx, name, old); err != nil {
		return "", err
	}
	etag, err = d.bucket.CompleteUpload(ctx, d.prefix+name, upload, parts)
	mayBeComplete := errors.Is(err, s3.ErrUploadGone) || err == nil && etag == "" // the library repeats a request whose response is lost
	if !mayBeComplete {
		return etag, err
	}
	now, err := lookUp()
	if err == nil && now.batch != batch {
		err = s3.ErrUploadGone
	}
	return now.etag, err
}

type recordRequest struct {
	Digest     string `cbor:"1,keyasint"`           // of the stored record
	AddedBytes int64  `cbor:"2,keyasint,omitempty"` // see Files.addedBytes
}

// recordStep makes a record the attempt's outputs.
var recordStep = attempt.DefineMethod("bucket.record", func(ctx context.Context, h *feature.Host, task *attempt.Task, req recordRequest) (none struct{}, _ error) {
	url, err := dirOf(ctx, h, task)
	if err != nil {
		return none, err
	}
	store := blobs.Feature.Of(h)
	record, err := store.Stat(ctx, task.Namespace(), req.Digest)
	if err != nil {
		return none, blobs.AttemptError(err)
	}
	objects := &fsm.Remote{
		URL: url, Version: req.Digest, Size: max(0, record.Size+req.AddedBytes), Ranges: true, Access: []fsm.RemoteAccess{task.Spec.OutputTo.Access},
	}
	files := fsm.TaskFiles{Namespace: task.Namespace(), Task: task.ID, Attempt: task.Attempt, Outputs: req.Digest, Objects: objects}
	return none, blobs.AttemptError(store.SetTaskFiles(ctx, files))
}).Bulk(time.Minute)
