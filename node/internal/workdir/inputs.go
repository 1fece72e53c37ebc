package workdir

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"time"

	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/archive"
	"holdfast/node/internal/attempt"
	"holdfast/node/internal/blobs"
	"holdfast/node/internal/feature"
	"holdfast/node/rpc"
)

// InputSource gives tasks inputs that their specs do not list.
type InputSource struct {
	// Applies runs on the worker for every attempt. True gives it a working directory.
	Applies func(*fsm.Spec) bool
	// Inputs runs on a server, maybe repeatedly, and must keep its order. It may be nil.
	Inputs func(*feature.Host, *attempt.Task) ([]fsm.Input, error)
	// Snapshot, if set, runs on a server and names a saved working directory to restore
	// first, or "". If it is complete, the other inputs are left out.
	Snapshot func(*feature.Host, *attempt.Task) (digest string, complete bool)
}

var inputSources []InputSource

// AddInputs registers a source during package initialization. The feature must
// blobs.Hold what the source returns.
func AddInputs(source InputSource) { inputSources = append(inputSources, source) }

// stdinName stands for standard input in a list of inputs.
const stdinName = ""

// partsPerPage keeps a page within a message, even if its last blob is the largest.
const partsPerPage = 1000

type resolvedInput struct {
	Input    fsm.Input      `cbor:"1,keyasint"`
	Manifest blobs.Manifest `cbor:"2,keyasint"`
	Snapshot bool           `cbor:"3,keyasint,omitempty"`
	ModTime  int64          `cbor:"40,keyasint,omitempty"` // of a plain file
	Data     []byte         `cbor:"41,keyasint,omitempty"` // instead of Manifest, which would open a whole segment to the worker
}

type inputPage struct {
	Inputs []resolvedInput `cbor:"1,keyasint"`
	More   bool            `cbor:"2,keyasint"`
}

// listInputs returns a page of an attempt's inputs, from the one with the given index.
var listInputs = attempt.DefineMethod("blobs.inputs", func(ctx context.Context, h *feature.Host, task *attempt.Task, skip uint) (inputPage, error) {
	page, err := resolvePage(ctx, h, task, skip)
	return page, blobs.AttemptError(err)
}).Bulk(time.Minute)

// allInputs returns what an attempt's working directory starts with, in order, and the
// digest of the snapshot among them.
func allInputs(h *feature.Host, task *attempt.Task) (inputs []fsm.Input, snapshot string, err error) {
	inputs = slices.Clone(task.Spec.Inputs)
	if task.Spec.StdinBlob != "" {
		inputs = append(inputs, fsm.Input{Name: stdinName, Blob: task.Spec.StdinBlob})
	}
	for _, source := range inputSources {
		if !source.Applies(&task.Spec) {
			continue
		}
		if source.Snapshot != nil && !task.Spec.Durable { // a durable workspace restores its own
			var complete bool
			snapshot, complete = source.Snapshot(h, task)
			if complete {
				inputs = nil
				break
			}
		}
		if source.Inputs != nil {
			more, err := source.Inputs(h, task)
			if err != nil {
				return nil, "", err
			}
			inputs = append(inputs, more...)
		}
	}
	if snapshot != "" {
		inputs = slices.Insert(inputs, 0, fsm.Input{Name: ".", Blob: snapshot, Archive: true})
	}
	return inputs, snapshot, nil
}

func resolvePage(ctx context.Context, h *feature.Host, task *attempt.Task, skip uint) (page inputPage, err error) {
	inputs, snapshot, err := allInputs(h, task)
	if err != nil {
		return page, err
	}
	parts := 0
	for _, in := range inputs[min(skip, uint(len(inputs))):] {
		if parts >= partsPerPage {
			page.More = true
			break
		}
		resolved, err := resolve(ctx, h, task, in)
		if err != nil {
			return page, err
		}
		resolved.Snapshot = resolved.Input.Blob == snapshot
		page.Inputs = append(page.Inputs, resolved)
		parts += max(1, len(resolved.Manifest.Parts)) + len(resolved.Data)>>10
	}
	return page, nil
}

// resolve finds the content of one input.
func resolve(ctx context.Context, h *feature.Host, task *attempt.Task, in fsm.Input) (resolved resolvedInput, err error) {
	if in.Task != 0 {
		outputs, err := archive.Feature.Of(h).FindOutputs(ctx, task.Namespace(), in.Task)
		if err != nil {
			return resolved, err
		}
		if outputs == nil {
			return resolved, rpc.Errorf(rpc.CodeInvalid, "task %s has no stored outputs: it declared none, has not finished, or they have expired", in.Task)
		}
		in.Blob = outputs.Digest
		in.Archive = true
		if outputs.Data != nil {
			return resolvedInput{Input: in, Data: outputs.Data}, nil
		}
	}
	resolved.Input = in
	if i := slices.Index(task.Spec.Inputs, in); i >= 0 && i < len(task.Spec.InputTimes) {
		resolved.ModTime = task.Spec.InputTimes[i]
	}
	resolved.Manifest, err = blobs.Feature.Of(h).Manifest(ctx, task.Namespace(), in.Blob)
	return resolved, err
}

// PlaceInputs writes an attempt's inputs into root. With replace, they may overwrite files.
func PlaceInputs(ctx context.Context, a *attempt.Attempt, root *os.Root, replace bool) error {
	store := blobs.Feature.Of(a.Host)
	for done := uint(0); ; {
		page, err := listInputs.Call(ctx, a, done)
		if err != nil {
			return blobs.TransferFailure(err)
		}
		for _, in := range page.Inputs {
			content := io.MultiReader(bytes.NewReader(in.Data), store.Fetch(ctx, a, in.Manifest))
			if err := place(a, root, in, replace, content); err != nil {
				return fmt.Errorf("input %.100q: %w", cmp.Or(in.Input.Name, "stdin"), err)
			}
			done++
			replace = replace || in.Snapshot
		}
		if !page.More {
			return nil
		}
	}
}

// place writes one input. It may replace files only if they were restored from a snapshot.
func place(a *attempt.Attempt, root *os.Root, resolved resolvedInput, replace bool, content io.Reader) error {
	in := resolved.Input
	if in.Archive {
		name := cmp.Or(in.Name, ".")
		if err := blob.MakeDirs(root, name); err != nil {
			return err
		}
		dir, err := root.OpenRoot(name)
		if err != nil {
			return err
		}
		defer dir.Close()
		_, err = blob.Extract(dir, content, blob.ExtractOptions{MaxBytes: Bytes(a.Spec), AnyLink: true, Snapshot: resolved.Snapshot, Replace: replace})
		if errors.Is(err, blob.ErrDoesNotFit) {
			return fmt.Errorf("%w: if the size is right, raise --disk", err)
		}
		return err
	}
	if in.Name != stdinName {
		write := blob.WriteFile
		if replace {
			write = blob.ReplaceFile
		}
		if err := write(root, in.Name, fs.FileMode(cmp.Or(in.Mode, 0o644)), content); err != nil || resolved.ModTime == 0 {
			return err
		}
		return root.Chtimes(in.Name, time.Time{}, time.Unix(0, resolved.ModTime))
	}
	name := rand.Text()
	if err := blob.WriteFile(root, name, 0o444, content); err != nil {
		return err
	}
	f, err := root.Open(name)
	if err != nil {
		return err
	}
	a.Defer(func() { f.Close() })
	a.Sandbox.StdinFile = f
	return root.Remove(name)
}
