package images

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/safetar"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/storage/workdir"
	"holdfast/sandbox"
)

// Hook gives an attempt its image.
var Hook attempt.Hook = prepare

// pullPlan is what a node needs to fetch an image that is not in its cache.
type pullPlan struct {
	CacheBytes int64          `cbor:"1,keyasint"`
	MaxBytes   int64          `cbor:"2,keyasint"`
	Access     access         `cbor:"3,keyasint"`
	Bundle     blobs.Manifest `cbor:"4,keyasint"`
	Variants   []variant      `cbor:"5,keyasint"` // of Bundle

	Documents map[string][]byte `cbor:"71,keyasint,omitempty"` // see documentsOf
	NoLogin   string            `cbor:"73,keyasint,omitempty"` // why a credential helper gave no Access
}

var planPull = attempt.DefineMethod("images.plan", func(ctx context.Context, h *feature.Host, task *attempt.Task, _ struct{}) (pullPlan, error) {
	return Feature.Of(h).plan(ctx, task.Owner, &task.Spec)
})

// plan runs on a server.
func (s *Service) plan(ctx context.Context, owner string, spec *fsm.Spec) (plan pullPlan, err error) {
	h, image, namespace := s.host, spec.Image, namespaceOf(spec)
	plan.CacheBytes, plan.MaxBytes = cacheBytes(h.State), maxBytes(h.State)
	switch {
	case image == nil:
		err = rpc.Errorf(rpc.CodeForbidden, "the task has no image")
	case image.Blob == "":
		plan.Access, err = s.accessTo(namespace, image)
		if failed, ok := errors.AsType[*helperError](err); ok {
			plan.NoLogin = failed.text
			return plan, nil
		}
		if err == nil {
			s.recordSecretUse(owner, namespace, image)
			plan.Documents = s.documentsOf(ctx, namespace, image, plan.Access)
		}
	default:
		if plan.Variants, err = s.readBundle(ctx, namespace, image.Blob); err == nil {
			plan.Bundle, err = blobs.Feature.Of(h).Manifest(ctx, namespace, image.Blob)
		}
	}
	return plan, blobs.AttemptError(err)
}

func namespaceOf(spec *fsm.Spec) string { return fsm.NamespaceName(spec.Shape.Namespace) }

// final reports whether every other attempt would meet the error too.
func final(err error) bool {
	e, ok := errors.AsType[*pipeline.Error](err)
	return ok && e.Code == client.CodeInvalid
}

func prepare(ctx context.Context, a *attempt.Attempt) error {
	if a.Spec.NodePrograms {
		return prepareNodePrograms(ctx, a)
	}
	image := a.Spec.Image
	if image == nil {
		return nil
	}
	s := Feature.Of(a.Host)
	hide := s.showPull(a)
	e, err := s.acquire(ctx, s.pullFor(a))
	hide()
	if err == nil {
		a.Hold(e, func() { s.cache.release(e) })
		err = s.checkShare(ctx, a, e)
	}
	if err == nil && a.Spec.Writable {
		err = makeWritable(a, e)
	}
	if err != nil {
		return startError(image, err)
	}
	a.Sandbox.RootFS = e.rootFS()
	e.Config.applyTo(a)
	if notice := RememberedNotice(image); notice != "" && !a.Spec.Durable { // a workspace has a notice of its own
		a.OnFinish(func(_ context.Context, exit *worker.Exit) {
			exit.Message = strings.TrimPrefix(exit.Message+"; "+notice, "; ")
		})
	}
	return nil
}

// startError fails the attempt if every other one would meet the error too.
func startError(image *fsm.Image, err error) error {
	if err = fmt.Errorf("image %s: %w", image.Name, err); final(err) {
		return &worker.SpecError{Err: err}
	}
	return err
}

func (v *variant) applyTo(a *attempt.Attempt) {
	if len(a.Sandbox.Command) == 0 {
		a.Sandbox.Command = slices.Clone(v.Cmd)
	}
	if !a.Spec.NoEntrypoint {
		a.Sandbox.Command = slices.Concat(v.Entrypoint, a.Sandbox.Command)
	}
	if a.Sandbox.WorkDir == "" && v.WorkingDir != "" {
		a.Sandbox.WorkDir = path.Join("/", v.WorkingDir)
	}
	for _, variable := range v.Env {
		if name, value, ok := strings.Cut(variable, "="); ok && name != "" && !strings.HasPrefix(name, "HOLDFAST_") {
			setDefaultEnv(a, name, value)
		}
	}
}

// setDefaultEnv sets a variable unless the spec does.
func setDefaultEnv(a *attempt.Attempt, name, value string) {
	if !slices.ContainsFunc(a.Spec.Env, func(own string) bool { return strings.HasPrefix(own, name+"=") }) {
		a.SetEnv(name, value)
	}
}

func objectsOf(parts []blobs.Part) (objects []string) {
	for _, part := range parts {
		objects = append(objects, part.Object)
	}
	return objects
}

// useBundle reads the layers from an imported image.
func (u *unpacking) useBundle(bundle blobs.Manifest, fetch func(blobs.Manifest) io.Reader) {
	partsOf := func(l layer) []blobs.Part { return bundle.Parts[l.Chunks[0]:l.Chunks[1]] }
	u.open = func(l layer) (io.ReadCloser, error) {
		m := bundle
		m.Parts = partsOf(l)
		return io.NopCloser(fetch(m)), nil
	}
	u.origin = func(l layer) (string, []string) { return keyOf(chunksOf(partsOf(l))), objectsOf(partsOf(l)) }
}

// useDownloads reads the layers from files that have been checked against their digests.
func (u *unpacking) useDownloads(files map[string]*os.File) {
	u.open = func(l layer) (io.ReadCloser, error) {
		return io.NopCloser(io.NewSectionReader(files[l.Source], 0, math.MaxInt64)), nil
	}
	u.origin = func(l layer) (string, []string) { return l.Source, nil }
}

// prepareRoot adds what a sandbox needs to an unpacked image.
func prepareRoot(root *os.Root, u *unpacker, spec *fsm.Spec, config variant) error {
	if spec.ForBuild() {
		return sandbox.PrepareBuild(root)
	}
	for _, dir := range append([]string{config.WorkingDir}, config.Volumes...) {
		if dir, err := safetar.LayerName(dir); err == nil {
			_ = u.makeDirs(dir) // it may lie behind an absolute link; the sandbox reports a missing one
		}
	}
	if u.keepOwners {
		return sandbox.PrepareGuest(root, workdir.Path)
	}
	if spec.Writable {
		return sandbox.PrepareWritable(root, workdir.Path)
	}
	return sandbox.PrepareRootFS(root, workdir.Path, "/scratch")
}
