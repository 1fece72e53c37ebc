package workdir

import (
	"context"
	"errors"
	"fmt"
	"io"

	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/worker"
)

// This file has the outputs of a result that its worker keeps on disk through a restart.

// PartKind names the outputs in a stored result. The part is their archive, or empty if there is none.
const PartKind = "outputs"

// spool works on a copy of o, because the upload runs beside it.
func (o outputFiles) spool(w io.Writer, exit *worker.Exit) error {
	archive := o.archive(succeeded(exit))
	if archive == nil {
		return nil
	}
	if err := archive(w); err != nil {
		return err
	}
	o.noteOmissions(exit)
	return nil
}

func archivePart(archive []byte) worker.Part {
	return worker.Part{Kind: PartKind, Spool: func(w io.Writer, _ *worker.Exit) error { return blob.Bytes(archive)(w) }}
}

func storedArchive(open func() (io.ReadCloser, error)) blob.Source {
	return func(w io.Writer) error {
		part, err := open()
		if err != nil {
			return err
		}
		defer part.Close()
		_, err = io.Copy(w, part)
		return err
	}
}

// Resume is the attempt.Resumer of PartKind.
func Resume(ctx context.Context, a *attempt.Attempt, open func() (io.ReadCloser, error), exit *worker.Exit) {
	if isEmpty(open) {
		return
	}
	if a.Spec.OutputTo != nil && succeeded(exit) {
		files, err := unpack(ctx, a, open)
		if err == nil {
			files.store(ctx, a, exit)
			return
		}
		addNote(exit, fmt.Sprintf("the upload of the outputs failed after their node restarted: %v", err))
		withholdSuccess(a, err, exit) // the cluster keeps them, like those of any failure
	}
	if err := storeOrKeep(ctx, a, storedArchive(open)); err != nil {
		failToStore(a, err, exit)
	}
}

func isEmpty(open func() (io.ReadCloser, error)) bool {
	part, err := open()
	if err != nil {
		return false // the next read says why
	}
	defer part.Close()
	_, err = io.ReadFull(part, make([]byte, 1))
	return errors.Is(err, io.EOF)
}

// unpack puts an archive into a working directory again, because a bucket takes files.
func unpack(ctx context.Context, a *attempt.Attempt, open func() (io.ReadCloser, error)) (*outputFiles, error) {
	part, err := open()
	if err != nil {
		return nil, err
	}
	defer part.Close()
	volume, err := newVolume(ctx, a)
	if err != nil {
		return nil, err
	}
	a.Defer(func() { volume.Close() })
	dir := volume.Root()
	if _, err := blob.Extract(dir, part, blob.ExtractOptions{AnyName: true, AnyLink: true}); err != nil {
		return nil, err
	}
	files, _ := findOutputs(dir, a.Spec, Bytes(a.Spec)) // the exit has what was missing
	return files, nil
}

func succeeded(exit *worker.Exit) bool { return exit.Reason == fsm.EndExit && exit.Code == 0 }
