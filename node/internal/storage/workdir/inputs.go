package workdir

import (
	"archive/tar"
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
	"strings"
	"time"

	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/lifetime"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/storage/archive"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/storage/urlinput"
)

// InputSource gives tasks inputs that their specs do not list.
type InputSource struct {
	// Applies runs on the worker for every attempt. True gives it a working directory.
	Applies func(*fsm.Spec) bool
	// Listed runs on a server, maybe repeatedly, and must keep its order. It may be nil.
	Listed func(context.Context, *feature.Host, *attempt.Task) ([]Input, error)
	// Awaited, if set, returns the blobs and outputs that Listed needs and that the spec does
	// not hold. A restored task waits for them. It must not read the blob store.
	Awaited func(*feature.Host, *attempt.Task) []fsm.Input
	// Snapshot, if set, runs on a server and names a saved working directory to restore
	// first, or "". If it is complete, the other inputs are left out.
	Snapshot func(*feature.Host, *attempt.Task) (digest string, complete bool)
}

// Input is an input with what a spec keeps elsewhere.
type Input struct {
	fsm.Input
	ModTime int64    // of a plain file, in Unix nanoseconds; 0 is none
	Chunks  []string // if set, the content, because only these are held
	Data    []byte   // if set, the content itself
	Piece   int      // if set, Data is this piece of the key table, from 1
}

func plainInputs(inputs ...fsm.Input) []Input {
	list := make([]Input, len(inputs))
	for i, in := range inputs {
		list[i].Input = in
	}
	return list
}

// DefinedInputs is a source that UseInputs can take.
type DefinedInputs struct {
	name   string
	source *InputSource
}

func (d DefinedInputs) String() string { return d.name }

var (
	definedInputs []DefinedInputs
	inputSources  []InputSource
)

// DefineInputs declares a source during package initialization. It has no effect until it is listed in
// node/features.go, which a test checks. The feature's tables must refer to what it returns: see fsm.Table.Refs.
func DefineInputs(name string, source InputSource) DefinedInputs {
	defined := DefinedInputs{name, &source}
	definedInputs = append(definedInputs, defined)
	return defined
}

// AllInputs returns every source that has been defined.
func AllInputs() []DefinedInputs { return slices.Clone(definedInputs) }

// UseInputs sets the sources during package initialization, in the order in which they fill a working directory.
func UseInputs(list []DefinedInputs) {
	for _, defined := range list {
		inputSources = append(inputSources, *defined.source)
	}
}

// stdinName stands for standard input in a list of inputs.
const stdinName = ""

// partsPerPage keeps a page within a message, even if its last blob is the largest.
const partsPerPage = 1000

type resolvedInput struct {
	Input    fsm.Input      `cbor:"1,keyasint"`
	Manifest blobs.Manifest `cbor:"2,keyasint"`
	Snapshot bool           `cbor:"3,keyasint,omitempty"`
	ModTime  int64          `cbor:"40,keyasint,omitempty"`  // of a plain file
	Data     []byte         `cbor:"41,keyasint,omitempty"`  // instead of Manifest, which would open a whole segment to the worker
	Skipped  string         `cbor:"42,keyasint,omitempty"`  // what the task whose outputs these are left out of them
	Lifetime lifetime.ID    `cbor:"205,keyasint,omitempty"` // of the namespace, for an input that names a URL

	// For outputs that are in a bucket, the content is their record.
	Objects *fsm.Remote `cbor:"230,keyasint,omitempty"`
	Ticket  string      `cbor:"231,keyasint,omitempty"` // see sourceRef

	Piece int `cbor:"340,keyasint,omitempty"` // as in Input

	isCheckpoint bool // set by the worker
}

type inputPage struct {
	Inputs         []resolvedInput `cbor:"1,keyasint"`
	More           bool            `cbor:"2,keyasint"`
	MaxSharedBytes int64           `cbor:"120,keyasint,omitempty"` // see client.InputTally
}

// listInputs returns a page of an attempt's inputs, from the one with the given index.
var listInputs = attempt.DefineLookup("blobs.inputs", func(ctx context.Context, h *feature.Host, task *attempt.Task, skip uint) (inputPage, error) {
	page, err := resolvePage(ctx, h, task, skip)
	return page, blobs.AttemptError(err)
})

// allInputs returns what an attempt's working directory starts with, in order, and the
// digest of the snapshot among them.
func allInputs(ctx context.Context, h *feature.Host, task *attempt.Task) (inputs []Input, snapshot string, err error) {
	inputs = plainInputs(task.Spec.Inputs...)
	for i := range min(len(inputs), len(task.Spec.InputTimes)) {
		inputs[i].ModTime = task.Spec.InputTimes[i]
	}
	if task.Spec.StdinBlob != "" {
		inputs = append(inputs, Input{Input: fsm.Input{Name: stdinName, Blob: task.Spec.StdinBlob}})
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
		if source.Listed != nil {
			more, err := source.Listed(ctx, h, task)
			if err != nil {
				return nil, "", err
			}
			inputs = append(inputs, more...)
		}
	}
	if snapshot != "" {
		inputs = slices.Insert(inputs, 0, Input{Input: fsm.Input{Name: ".", Blob: snapshot, Archive: true}})
	}
	return inputs, snapshot, nil
}

func resolvePage(ctx context.Context, h *feature.Host, task *attempt.Task, skip uint) (page inputPage, err error) {
	inputs, snapshot, err := allInputs(ctx, h, task)
	if err != nil {
		return page, err
	}
	page.MaxSharedBytes = blobs.MaxDisk(h.State)
	parts := 0
	for _, in := range inputs[min(skip, uint(len(inputs))):] {
		if parts >= partsPerPage {
			page.More = true
			break
		}
		resolved, err := resolve(ctx, h, task, in)
		if err == nil && len(inputs) <= smallInputsAhead { // the worker fetches more side by side
			err = includePacked(ctx, h, task, &resolved)
		}
		if err != nil {
			return page, err
		}
		resolved.Snapshot = snapshot != "" && resolved.Input.Blob == snapshot
		page.Inputs = append(page.Inputs, resolved)
		parts += max(1, len(resolved.Manifest.Parts)) + len(resolved.Data)>>10
		if in.Remote != nil {
			parts += len(in.Remote.URL) >> 10
		}
		if resolved.Objects != nil {
			parts++
		}
	}
	return page, nil
}

// resolve finds the content of one input.
func resolve(ctx context.Context, h *feature.Host, task *attempt.Task, in Input) (resolved resolvedInput, err error) {
	if in.Task != 0 {
		outputs, err := archive.Feature.Of(h).FindOutputs(ctx, task.Namespace(), in.Task)
		if err != nil {
			return resolved, err
		}
		if outputs == nil {
			return resolved, rpc.Errorf(rpc.CodeInvalid, "task %s has no stored outputs: it declared none, has not finished, or they have expired or were temporary", in.Task)
		}
		in.Blob = outputs.Digest
		in.Archive = true
		in.Data = outputs.Data
		_, resolved.Skipped, _ = strings.Cut(outputs.Message, skippedNote)
		if outputs.Objects != nil {
			if err := resolveObjects(ctx, h, task, in.Task, outputs.Objects, &resolved); err != nil {
				return resolved, err
			}
		}
	}
	resolved.Input = in.Input
	resolved.ModTime = in.ModTime
	if in.Data != nil {
		resolved.Data = in.Data
		resolved.Piece = in.Piece
		return resolved, nil
	}
	if in.Remote != nil {
		resolved.Lifetime = lifetime.Of(h.State, task.Namespace())
		if err := urlinput.PermitRead(urlinput.OwnersReadRule(h, task), in.Remote); err != nil { // a stored array's items are not admitted again
			return resolved, failIfForbidden(err)
		}
		err := urlinput.Feature.Of(h).Authorize(task.Namespace(), in.Remote)
		if err != nil || in.Blob == "" {
			return resolved, err
		}
	}
	if len(in.Chunks) == 0 {
		in.Chunks = []string{in.Blob}
	}
	for _, digest := range in.Chunks {
		m, err := blobs.Feature.Of(h).Manifest(ctx, task.Namespace(), digest)
		if err != nil {
			return resolved, err
		}
		resolved.Manifest.Parts = append(resolved.Manifest.Parts, m.Parts...)
		resolved.Manifest.Size += m.Size
		resolved.Manifest.CacheBytes = m.CacheBytes
	}
	return resolved, nil
}

// PlaceInputs copies an attempt's inputs into root. With replace, they may overwrite files.
func PlaceInputs(ctx context.Context, a *attempt.Attempt, share ShareFunc, root *os.Root, replace bool) error {
	return placeInputs(ctx, a, root, replace, &layers{share: share, copyAll: true})
}

// placeInputs adds the large inputs to shared, if that can share, and copies the others into root.
func placeInputs(ctx context.Context, a *attempt.Attempt, root *os.Root, replace bool, shared *layers) error {
	shared.copies = newObjectCopies(ctx)
	shared.keys = cmp.Or(shared.keys, plainKeyTable(root))
	err := placePages(ctx, a, root, replace, shared)
	if err := shared.copies.finish(err); err != nil {
		return err
	}
	return shared.checkOverlaps(root)
}

func inputError(root *os.Root, in resolvedInput, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("input %.100q: %w", cmp.Or(in.Input.Name, "stdin"), blameFileCount(root, err))
}

func placePages(ctx context.Context, a *attempt.Attempt, root *os.Root, replace bool, shared *layers) error {
	var gaps inputGaps
	open := func(ctx context.Context, m blobs.Manifest) io.Reader {
		return blobs.Feature.Of(a.Host).Fetch(ctx, a, m)
	}
	for done := uint(0); ; {
		page, err := listInputs.Call(ctx, a, done)
		if err != nil {
			return blobs.TransferFailure(err)
		}
		if !shared.copyAll {
			shared.tally.MaxSharedBytes = page.MaxSharedBytes
		}
		for in, err := range readAhead(ctx, page.Inputs, open) {
			if err == nil {
				err = shared.place(ctx, a, root, in, replace)
			}
			if err != nil {
				return inputError(root, in, err)
			}
			gaps.add(in)
			done++
			replace = replace || in.Snapshot
		}
		if !page.More {
			gaps.noteOnFinish(a)
			return nil
		}
	}
}

// place shares one input, or copies it into root.
func (l *layers) place(ctx context.Context, a *attempt.Attempt, root *os.Root, in resolvedInput, replace bool) error {
	if in.Piece > 0 {
		return l.keys.addPiece(in)
	}
	isShared, err := l.add(ctx, a, in)
	switch {
	case err != nil || isShared:
		return err
	case in.Input.Remote != nil:
		return l.copyDownload(ctx, a, root, in, replace)
	case in.Objects != nil:
		return l.copies.start(a, root, in, replace)
	}
	return l.credentials.copyInput(ctx, a, root, in, replace)
}

// copyInput writes one input. It may replace files only if they were restored from a snapshot.
// done, if set, is told of each entry of an archive.
func copyInput(ctx context.Context, a *attempt.Attempt, root *os.Root, in resolvedInput, replace bool, done func(*tar.Header)) error {
	content := io.MultiReader(bytes.NewReader(in.Data), blobs.Feature.Of(a.Host).Fetch(ctx, a, in.Manifest))
	switch {
	case in.Input.Archive:
		o := blob.ExtractOptions{MaxBytes: Bytes(a.Spec), Snapshot: in.Snapshot, Replace: replace, Done: done}
		if in.isCheckpoint {
			selectOwnPart(&o, a.Spec.Shape.Gang)
		}
		err := placeArchive(root, in, content, o)
		if errors.Is(err, blob.ErrDoesNotFit) {
			return fmt.Errorf("%w: if the size is right, raise --disk", err)
		}
		return err
	case in.Input.Name == stdinName:
		return placeStdin(a, root, content)
	}
	return placeFile(root, in, replace, content)
}

func placeArchive(root *os.Root, in resolvedInput, content io.Reader, o blob.ExtractOptions) error {
	name := cmp.Or(in.Input.Name, ".")
	if err := blob.MakeDirs(root, name); err != nil {
		return err
	}
	dir, err := root.OpenRoot(name)
	if err != nil {
		return err
	}
	defer dir.Close()
	o.AnyLink = true
	o.AnyName = true
	_, err = blob.Extract(dir, content, o)
	return err
}

func placeFile(root *os.Root, in resolvedInput, replace bool, content io.Reader) error {
	write := blob.WriteFile
	if replace {
		write = blob.ReplaceFile
	}
	if err := write(root, in.Input.Name, fs.FileMode(cmp.Or(in.Input.Mode, 0o644)), content); err != nil || in.ModTime == 0 {
		return err
	}
	return root.Chtimes(in.Input.Name, time.Time{}, time.Unix(0, in.ModTime))
}

func placeStdin(a *attempt.Attempt, root *os.Root, content io.Reader) error {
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

// withholdStdin gives the command the wrong end of a pipe, which it cannot read.
func withholdStdin(a *attempt.Attempt) error {
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	a.Defer(func() { w.Close() })
	a.Sandbox.StdinFile = w
	return r.Close()
}
