package workdir

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/internal/stall"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/lifetime"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/lib/transfer"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/storage/bucketoutput"
	"holdfast/node/internal/storage/urlinput"
	"holdfast/node/internal/storage/workcopy/copystore"
)

// This file provides the inputs that are another task's outputs in a bucket.

// sourceRef names such an input in a request.
type sourceRef struct {
	Task fsm.TaskID `cbor:"1,keyasint"`
	// Ticket shows that it is one, without listing what may be all the tasks of an array.
	Ticket string `cbor:"2,keyasint,omitempty"`
}

func ticketHolder(task *attempt.Task) string {
	return fmt.Sprintf("attempt:%s/%s/%d", task.Namespace(), task.ID, task.Attempt)
}

// resolveObjects adds to an input what its worker needs beside the record.
func resolveObjects(ctx context.Context, h *feature.Host, task *attempt.Task, source fsm.TaskID, objects *fsm.Remote, in *resolvedInput) (err error) {
	if err := urlinput.Feature.Of(h).Authorize(task.Namespace(), objects); err != nil {
		return err
	}
	if err := permitSource(ctx, h, task, source); err != nil {
		return err
	}
	in.Objects, in.Lifetime = objects, lifetime.Of(h.State, task.Namespace())
	in.Ticket, err = blobs.Feature.Of(h).Ticket(ctx, ticketHolder(task), source.String())
	return err
}

// permitSource asks the policy whether a task's owner may read the objects of another task.
func permitSource(ctx context.Context, h *feature.Host, task *attempt.Task, source fsm.TaskID) error {
	rule := urlinput.OwnersReadRule(h, task)
	if rule == nil {
		return nil
	}
	result, err := bucketoutput.Feature.Of(h).Find(ctx, bucketoutput.ReaderFor(task), source)
	if result == nil {
		return err
	}
	return failIfForbidden(result.PermitRead(ctx, rule))
}

// failIfForbidden turns a refusal by the policy into an error that fails the attempt.
func failIfForbidden(err error) error {
	if p, ok := errors.AsType[*problem.Error](err); ok && p.Code() == client.CodeGrantDenied {
		return rpc.Errorf(rpc.CodeInvalid, "%s", p.Detail)
	}
	return err
}

// findSource returns the outputs of one of an attempt's inputs, and no others.
func findSource(ctx context.Context, h *feature.Host, task *attempt.Task, ref sourceRef) (*bucketoutput.Result, error) {
	if !blobs.Feature.Of(h).ValidTicket(ref.Ticket, ticketHolder(task), ref.Task.String()) { // it may have expired
		inputs, _, err := allInputs(ctx, h, task)
		if err != nil {
			return nil, blobs.AttemptError(err)
		}
		if !slices.ContainsFunc(inputs, func(in Input) bool { return in.Task == ref.Task }) {
			return nil, rpc.Errorf(rpc.CodeInvalid, "task %s has no such input", task.ID)
		}
	}
	result, err := bucketoutput.Feature.Of(h).Find(ctx, bucketoutput.ReaderFor(task), ref.Task)
	if result == nil && err == nil {
		return nil, rpc.Errorf(rpc.CodeInvalid, "task %s has no outputs in a bucket", ref.Task)
	}
	return result, blobs.AttemptError(err)
}

type signObjectsRequest struct {
	Source sourceRef `cbor:"1,keyasint"`
	Names  []string  `cbor:"2,keyasint"`
}

var signObjects = attempt.DefineMethod("inputs.sign_objects", func(ctx context.Context, h *feature.Host, task *attempt.Task, req signObjectsRequest) ([]string, error) {
	result, err := findSource(ctx, h, task, req.Source)
	if err != nil {
		return nil, err
	}
	links, err := result.Sign(ctx, urlinput.OwnersReadRule(h, task), req.Names)
	return links, failIfForbidden(err)
}).Bulk(time.Minute)

// verifyObjects refuses an input that has changed. If the bucket cannot tell, a download would wait for it.
var verifyObjects = attempt.DefineMethod("inputs.verify_objects", func(ctx context.Context, h *feature.Host, task *attempt.Task, ref sourceRef) (none struct{}, _ error) {
	defer stall.Pause(ctx)() // each request has its own timeout
	result, err := findSource(ctx, h, task, ref)
	if err != nil {
		return none, err
	}
	err = new(bucketoutput.Verifier).Verify(ctx, result)
	if changed, ok := errors.AsType[*bucketoutput.ChangedError](err); ok {
		return none, rpc.Errorf(rpc.CodeInvalid, "%v", bucketoutput.ChangedInput(ref.Task, changed))
	}
	return none, nil
}).Bulk(time.Minute)

func (in resolvedInput) source() sourceRef { return sourceRef{in.Input.Task, in.Ticket} }

// prepareObjects creates an input's directories and links. reserve may be nil.
func prepareObjects(ctx context.Context, a *attempt.Attempt, root *os.Root, in resolvedInput, replace bool, reserve func(int64) error) (*bucketoutput.Download, error) {
	d := &bucketoutput.Download{Target: urlinput.Target{Root: root, Replace: replace, Reserve: reserve}}
	d.Name, d.Task = cmp.Or(in.Input.Name, "."), in.Input.Task
	d.Sign = func(ctx context.Context, names []string) ([]string, error) {
		return signObjects.Call(ctx, a, signObjectsRequest{in.source(), names})
	}
	record := io.MultiReader(bytes.NewReader(in.Data), blobs.Feature.Of(a.Host).Fetch(ctx, a, in.Manifest))
	return d, d.Prepare(in.Objects, record, func(others io.Reader) error {
		return placeArchive(root, in, others, blob.ExtractOptions{MaxBytes: Bytes(a.Spec), Replace: replace})
	})
}

// objectsLayer is l.share for such an input.
func (l *layers) objectsLayer(ctx context.Context, a *attempt.Attempt, in resolvedInput, wait bool) (dir string, _ error) {
	if _, err := verifyObjects.Call(ctx, a, in.source()); err != nil { // the node's copy would hide a change
		return "", blobs.TransferFailure(err)
	}
	return l.shareInput(ctx, a, copystore.Input{
		Namespace: fsm.NamespaceName(a.Spec.Shape.Namespace), Lifetime: in.Lifetime, Size: in.Objects.Size,
		Key: fmt.Sprintf("%s outputs %q %s %s", in.Lifetime, in.Objects.URL, in.Objects.Version, in.Input.Name),
		Unpack: func(dir *os.Root, reserve func(int64) error) error {
			d, err := prepareObjects(ctx, a, dir, in, false, reserve)
			if err != nil {
				return err
			}
			return d.Run(ctx, a)
		},
	}, wait)
}

// objectCopies downloads the inputs that are not shared. It takes several at a time, because a
// task may gather the small results of a whole array.
type objectCopies struct {
	ctx    context.Context // ends with the first error
	cancel context.CancelFunc
	group  *errgroup.Group
}

func newObjectCopies(ctx context.Context) *objectCopies {
	c := new(objectCopies)
	ctx, c.cancel = context.WithCancel(ctx)
	c.group, c.ctx = errgroup.WithContext(ctx)
	c.group.SetLimit(smallInputsAhead)
	return c
}

// start may return before the files have arrived.
func (c *objectCopies) start(a *attempt.Attempt, root *os.Root, in resolvedInput, replace bool) error {
	if err := c.ctx.Err(); err != nil {
		return err
	}
	d, err := prepareObjects(c.ctx, a, root, in, replace, nil)
	if err != nil {
		return err
	}
	largeManifest := int64(len(in.Data))+in.Manifest.Size > 2*transfer.SmallBytes
	if replace || largeManifest { // the order matters, or the memory
		return d.Run(c.ctx, a)
	}
	c.group.Go(func() error { return inputError(root, in, d.Run(c.ctx, a)) })
	return nil
}

// finish waits for the copies, or ends them after an error. It returns the error that came first.
func (c *objectCopies) finish(err error) error {
	defer c.cancel()
	if err == nil || c.ctx.Err() != nil {
		return cmp.Or(c.group.Wait(), err)
	}
	c.cancel()
	_ = c.group.Wait() // they were only cancelled
	return err
}
