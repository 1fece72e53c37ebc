package bucketoutput

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	s3 "holdfast/internal/bucket"
	"holdfast/internal/stall"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/lib/outbound"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/lib/share"
	"holdfast/node/internal/lib/transfer"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/storage/urlinput"
)

// This file is the worker's part of an upload.

const (
	// minPartBytes is that of all parts but the last, unless the file needs larger ones. Some services want them equal.
	minPartBytes = 16 << 20
	// maxBatchBytes lets several large files go side by side. A larger one has a batch of its own.
	maxBatchBytes = 256 << 20
	// A file of up to earlySumBytes is read before its upload begins, which saves the call for its link.
	earlySumBytes = 1 << 20

	parallelParts = 8   // of one batch
	nodeParts     = 128 // of all attempts; each takes a connection, but is read from its file

	// maxBeginnings bounds how often a batch is sent, if its uploads keep vanishing.
	maxBeginnings = 5

	stallTimeout = time.Minute
	// outageKeep is the least time for which a worker keeps outputs while their bucket fails.
	outageKeep = time.Hour
)

// sender is a node's means to send parts.
type sender struct {
	transport *outbound.FollowingTransport
	parts     *share.Pool
}

// Sender is the feature that workers need.
var Sender = feature.DefineEverywhere(func(h *feature.Host) (*sender, error) {
	s := &sender{urlinput.NewTransport(h), share.NewPool("uploads to buckets", nodeParts)}
	h.Go(func(ctx context.Context) {
		<-ctx.Done()
		s.transport.CloseIdleConnections()
	})
	return s, nil
})

// Persist repeats a step for as long as its error may pass and the outputs are kept. Such an error
// is a *Fault, or one of the cluster's store. It is called from several goroutines.
type Persist func(ctx context.Context, step func() error) error

type uploader struct {
	*sender
	attempt  *attempt.Attempt
	persist  Persist
	pacer    *s3.Pacer
	progress transfer.Progress
	findings findings
	notes    []string
}

func newUploader(a *attempt.Attempt, persist Persist) *uploader {
	s := Sender.Of(a.Host)
	return &uploader{sender: s, attempt: a, persist: persist, pacer: s3.NewPacer(s.transport)}
}

// Store writes an attempt's outputs to the bucket of its spec, and records that. It changes no
// object if a name is in the way, or cannot be an object's. The notes are for the task's user.
func Store(ctx context.Context, a *attempt.Attempt, files *Files, persist Persist) (notes []string, _ error) {
	u := newUploader(a, persist)
	manifest, err := u.upload(ctx, files)
	if err != nil {
		return nil, err
	}
	if note := files.Note(); note != "" {
		u.notes = append(u.notes, note)
	}
	return u.notes, u.record(ctx, files, manifest)
}

func (u *uploader) record(ctx context.Context, files *Files, manifest []byte) error {
	a := u.attempt
	added, err := files.addedBytes(manifest)
	if err != nil {
		return err
	}
	return u.keepTrying(ctx, func() error {
		digest, err := blobs.Feature.Of(a.Host).SaveLive(ctx, a, recordOf(manifest, files.own))
		if errors.Is(err, blob.ErrUnsafe) {
			return err
		}
		if err == nil {
			_, err = recordStep.Call(ctx, a, recordRequest{digest, added})
		}
		if err != nil {
			return fmt.Errorf("the objects are complete, but the cluster cannot store their manifest: %w", blobs.TransferFailure(err))
		}
		return nil
	})
}

// upload writes the objects and then their manifest, which it returns.
func (u *uploader) upload(ctx context.Context, files *Files) (manifest []byte, _ error) {
	candidates, err := u.candidatesOf(files)
	if err != nil {
		return nil, err
	}
	hide := u.show(func() string { return "checking which objects exist" })
	err = u.check(ctx, candidates)
	hide()
	if err != nil {
		return nil, err
	}
	var outputs, unchanged []object
	var manifestKind objectKind
	for _, c := range candidates {
		switch {
		case c.spared:
			*c.etag, manifestKind = c.equals, kindSharingManifest
		case c.missing:
			unchanged = append(unchanged, c.object)
			u.progress.Total += c.size
		case c.isObject && c.open != nil:
			outputs = append(outputs, c.object)
			u.progress.Total += c.size
		}
	}
	defer u.show(u.progress.String)()
	if err := u.sendAll(ctx, outputs, ""); err != nil {
		return nil, err
	}
	if err := u.sendAll(ctx, unchanged, kindUnchangedInput); err != nil {
		return nil, err
	}
	text := encodeManifest(files.entries)
	if !files.hasOwn {
		open := func() (content, error) { return inMemory{bytes.NewReader(text)}, nil }
		if err := u.sendAll(ctx, []object{{ManifestName, int64(len(text)), open, new(string)}}, manifestKind); err != nil {
			return nil, err
		}
	}
	return text, u.finish(ctx, files.objects(), !files.hasOwn)
}

// show says how far the upload is, until hide is called.
func (u *uploader) show(progress func() string) (hide func()) {
	return u.attempt.Show(func(s *attempt.Status) {
		if s.Waiting == "" {
			s.Wait(client.WaitStoring, "", fmt.Sprintf("uploading its outputs to %s: %s", u.attempt.Spec.OutputTo.URL, progress()))
		}
	})
}

// finish lets the next task have the directory, and notes what has become of earlier results.
func (u *uploader) finish(ctx context.Context, objects []object, hasManifest bool) error {
	if u.findings.Replaced.Count > 0 {
		u.notes = append(u.notes, fmt.Sprintf("its outputs have replaced other results in the bucket: %s", u.findings.Replaced))
	}
	if !u.findings.Claimed {
		return nil
	}
	req := finishRequest{Search: hasManifest && u.findings.Used}
	for i := 0; req.Search && i < len(objects); i++ {
		req.Written = append(req.Written, nameHash(objects[i].name))
	}
	note, err := take(ctx, u, finishStep, req)
	if note != "" {
		u.notes = append(u.notes, note)
	}
	return err
}

type inMemory struct{ *bytes.Reader }

func (inMemory) Close() error { return nil }

// call asks a server once, or for as long as a failover takes.
func call[Req, Resp any](ctx context.Context, a *attempt.Attempt, step *attempt.Method[Req, reply[Resp]], req Req) (Resp, error) {
	r, err := step.Call(ctx, a, req)
	refusal, refused := errors.AsType[*rpc.Error](err)
	switch {
	case refused && (refusal.Code == rpc.CodeForbidden || refusal.Code == rpc.CodeInvalid):
		return r.Value, refusal
	case err != nil:
		return r.Value, blobs.TransferFailure(err)
	case r.Fault != nil:
		return r.Value, r.Fault
	}
	return r.Value, nil
}

// take is call until it succeeds.
func take[Req, Resp any](ctx context.Context, u *uploader, step *attempt.Method[Req, reply[Resp]], req Req) (Resp, error) {
	var resp Resp
	err := u.keepTrying(ctx, func() (err error) {
		resp, err = call(ctx, u.attempt, step, req)
		return err
	})
	return resp, err
}

// keepTrying is Persist with more time for an outage. It returns s3.ErrUploadGone at once.
func (u *uploader) keepTrying(ctx context.Context, step func() error) error {
	extended := false
	return u.persist(ctx, func() error {
		err := step()
		fault, isFault := errors.AsType[*Fault](err)
		if isFault && fault.Kind == faultGone {
			return s3.ErrUploadGone
		}
		storeFails := blobs.Temporary(err) || errors.As(err, new(*worker.SpecError)) // as on a full disk
		outage := isFault && fault.Kind == faultOutage || storeFails
		if isFault && fault.Kind == faultBusy { // the other task's time is bounded
			u.attempt.KeepFor(claimWait)
		}
		if outage && !extended && ctx.Err() == nil {
			extended = true
			u.attempt.KeepFor(outageKeep)
		}
		return err
	})
}

// batchesOf groups objects so that every lane has work.
func batchesOf(objects []object) (batches [][]object) {
	most := min(max(len(objects)/fsm.UploadLanes, parallelParts), fsm.MaxBatchUploads)
	for len(objects) > 0 {
		count, size := 1, objects[0].size
		for count < min(len(objects), most) && size+objects[count].size <= maxBatchBytes {
			size += objects[count].size
			count++
		}
		batches = append(batches, objects[:count])
		objects = objects[count:]
	}
	return batches
}

func (u *uploader) sendAll(ctx context.Context, objects []object, kind objectKind) error {
	batches := batchesOf(objects)
	var taken atomic.Int64
	lanes, ctx := errgroup.WithContext(ctx)
	for lane := range uint8(min(len(batches), fsm.UploadLanes)) {
		lanes.Go(func() error {
			for i := taken.Add(1) - 1; i < int64(len(batches)); i = taken.Add(1) - 1 {
				if err := u.sendBatch(ctx, lane, batches[i], kind); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return lanes.Wait()
}

// sendBatch begins again if the bucket has lost an upload.
func (u *uploader) sendBatch(ctx context.Context, lane uint8, objects []object, kind objectKind) (err error) {
	for range maxBeginnings {
		b := &openBatch{uploader: u, ref: batchRef{Lane: lane}, kind: kind}
		err = b.send(ctx, objects)
		if !errors.Is(err, s3.ErrUploadGone) {
			break
		}
		u.progress.Add(-b.sentBytes.Load())
	}
	return err
}

// openBatch is one try to send some objects.
type openBatch struct {
	*uploader
	ref       batchRef
	kind      objectKind
	sentBytes atomic.Int64
}

// partBytes returns the size of a file's parts.
func partBytes(size int64) int64 {
	const unit = 1 << 20
	return max(minPartBytes, (size/s3.MaxParts/unit+1)*unit)
}

func (b *openBatch) send(ctx context.Context, objects []object) error {
	req := completeRequest{Parts: make([][]string, len(objects))}
	sums := make([][]byte, len(objects))
	for i, o := range objects {
		req.Names = append(req.Names, o.name)
		if o.size > earlySumBytes {
			continue
		}
		var err error
		if sums[i], err = o.checksum(0, o.size); err != nil {
			return err
		}
	}
	began, err := take(ctx, b.uploader, beginStep, beginRequest{b.ref, req.Names, sums, b.kind})
	if err != nil {
		return err
	}
	b.ref.ID = began.ID
	req.Batch = b.ref
	sending, partCtx := errgroup.WithContext(ctx)
	sending.SetLimit(parallelParts)
	for i, o := range objects {
		step := partBytes(o.size)
		etags := make([]string, max(1, (o.size+step-1)/step))
		req.Parts[i] = etags
		for n := 0; n < len(etags) && partCtx.Err() == nil; n++ {
			p := part{object: o, request: signRequest{b.ref, uint(i), n + 1, sums[i]}, offset: int64(n) * step}
			p.length = min(step, o.size-p.offset)
			if sums[i] != nil {
				p.link = began.Links[i]
			}
			sending.Go(func() (err error) {
				etags[n], err = b.sendPart(partCtx, p)
				return err
			})
		}
	}
	if err := cmp.Or(sending.Wait(), ctx.Err()); err != nil {
		return err
	}
	etags, err := take(ctx, b.uploader, completeStep, req)
	for i := 0; err == nil && i < len(objects); i++ {
		*objects[i].etag = etags[i]
	}
	return err
}

type part struct {
	object
	request        signRequest
	offset, length int64
	link           string // "" if it needs a new one
}

func (b *openBatch) sendPart(ctx context.Context, p part) (string, error) {
	var etag string
	err := b.keepTrying(ctx, func() (err error) {
		etag, err = b.tryPart(ctx, p)
		p.link = "" // it or its key may have expired
		return err
	})
	if err == nil {
		b.sentBytes.Add(p.length)
	}
	return etag, err
}

func (b *openBatch) tryPart(ctx context.Context, p part) (etag string, _ error) {
	to := b.attempt.Spec.OutputTo
	release, err := b.parts.Take(ctx, share.Claim{Namespace: fsm.NamespaceName(b.attempt.Spec.Shape.Namespace)}, outageKeep)
	if err != nil {
		return "", faultOf(err, to.URL, to.Access)
	}
	defer release()
	file, err := p.open()
	if err != nil {
		return "", err
	}
	defer file.Close()
	if p.request.MD5 == nil {
		if p.request.MD5, err = p.checksum(p.offset, p.length); err != nil {
			return "", err
		}
	}
	if p.link == "" {
		if p.link, err = call(ctx, b.attempt, signStep, p.request); err != nil {
			return "", err
		}
	}
	etag, err = b.put(ctx, p.link, io.NewSectionReader(file, p.offset, p.length), p.request.MD5)
	if err != nil {
		return "", faultOf(err, to.URL, to.Access)
	}
	return etag, nil
}

func (u *uploader) put(ctx context.Context, link string, body *io.SectionReader, sum []byte) (etag string, _ error) {
	ctx, cancel := stall.Watch(ctx, stallTimeout)
	defer cancel()
	sent := &partProgress{whole: &u.progress}
	defer sent.settle(0)
	etag, err := s3.SendPart(ctx, u.pacer, link, body.Size(), sum, func() io.Reader {
		return stall.Reader(ctx, &countingReader{Reader: io.NewSectionReader(body, 0, body.Size()), part: sent})
	})
	switch {
	case err != nil:
		return "", stall.Explain(ctx, err)
	case !validETag(etag):
		return "", errors.New("the bucket gives a part no valid ETag")
	}
	sent.settle(body.Size())
	return etag, nil
}
