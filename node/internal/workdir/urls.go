package workdir

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"syscall"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/attempt"
	"holdfast/node/internal/blobs"
	"holdfast/node/internal/feature"
	"holdfast/node/internal/lifetime"
	"holdfast/node/internal/urlinput"
	"holdfast/node/internal/workcopy/copystore"
	"holdfast/node/rpc"
)

type signRequest struct {
	URL   string   `cbor:"1,keyasint"`
	Names []string `cbor:"2,keyasint"`
}

// signLinks gives a worker links to objects of one of its attempt's inputs, and to no others.
var signLinks = attempt.DefineMethod("inputs.sign", func(ctx context.Context, h *feature.Host, task *attempt.Task, req signRequest) ([]string, error) {
	inputs, _, err := allInputs(ctx, h, task)
	if err != nil {
		return nil, blobs.AttemptError(err)
	}
	i := slices.IndexFunc(inputs, func(in Input) bool { return in.Remote != nil && in.Remote.URL == req.URL })
	if i < 0 {
		return nil, rpc.Errorf(rpc.CodeInvalid, "task %s has no such input", task.ID)
	}
	reader := urlinput.Reader{Namespace: task.Namespace(), Principal: task.Owner, Purpose: fmt.Sprintf("task %s, attempt %d", task.ID, task.Attempt)}
	return urlinput.Feature.Of(h).Sign(ctx, reader, inputs[i].Remote, req.Names)
}).Bulk(time.Minute)

// download writes an input that names a URL. reserve may be nil.
func download(ctx context.Context, a *attempt.Attempt, root *os.Root, in resolvedInput, replace bool, reserve func(int64) error) error {
	target := urlinput.Target{Input: in.Input, Root: root, Replace: replace, Reserve: reserve}
	if in.ModTime != 0 {
		target.ModTime = time.Unix(0, in.ModTime)
	}
	if in.Input.Blob != "" {
		target.Listing = blobs.Feature.Of(a.Host).Fetch(ctx, a, in.Manifest)
	}
	target.Sign = func(ctx context.Context, names []string) ([]string, error) {
		return signLinks.Call(ctx, a, signRequest{in.Input.Remote.URL, names})
	}
	return urlinput.Download(ctx, a, target)
}

// downloadLayer is l.share for an input that names a URL. The layer's key has all that the
// submitter was permitted, so that a cached layer opens nothing more, also to a later namespace of the same name.
func (l *layers) downloadLayer(ctx context.Context, a *attempt.Attempt, in resolvedInput, wait bool) (dir string, _ error) {
	defer a.Show(func(s *attempt.Status) {
		s.Wait(client.WaitFetching, "", fmt.Sprintf("its input %.100q waits for disk space, or for another task's download of it", in.Input.Name))
	})()
	remote, namespace := in.Input.Remote, fsm.NamespaceName(a.Spec.Shape.Namespace)
	owner := cmp.Or(in.Lifetime, lifetime.Unknown(namespace))
	return l.shareInput(ctx, a, copystore.Input{
		Namespace: namespace, Lifetime: owner, Size: remote.Size,
		Key:    fmt.Sprintf("%s %#v %o %d %s", owner, *remote, in.Input.Mode, in.ModTime, in.Input.Name),
		Unpack: func(dir *os.Root, reserve func(int64) error) error { return download(ctx, a, dir, in, false, reserve) },
	}, wait)
}

// copyDownload copies an input that names a URL and is not shared, such as a small one. It
// goes through a layer if it can, so that the node's later tasks need not download it again.
func (l *layers) copyDownload(ctx context.Context, a *attempt.Attempt, root *os.Root, in resolvedInput, replace bool) error {
	if l.share == nil {
		return download(ctx, a, root, in, replace, nil)
	}
	dir, err := l.downloadLayer(ctx, a, in, false)
	if errors.Is(err, copystore.ErrNoLayers) || errors.Is(err, syscall.ENOSPC) {
		return download(ctx, a, root, in, replace, nil)
	}
	if err != nil {
		return err
	}
	layer, err := os.OpenRoot(dir)
	if err != nil {
		return err
	}
	defer layer.Close()
	r, w := io.Pipe()
	packed := make(chan error, 1)
	go func() {
		err := blob.Pack(layer, blob.PackOptions{Paths: []string{in.Input.Name}, Times: true, AnyName: true})(w)
		w.CloseWithError(err)
		packed <- err
	}()
	_, err = blob.Extract(root, r, blob.ExtractOptions{AnyName: true, Replace: replace})
	r.Close()
	return cmp.Or(err, <-packed)
}
