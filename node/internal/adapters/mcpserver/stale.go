package mcpserver

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/storage/workcopy/savefile"
	"holdfast/node/internal/work/taskspec"
)

// This file warns of declared outputs that have files before the command runs, as after a trial in its source.

const (
	// staleOutputsLabel names such outputs of a task, for people.
	staleOutputsLabel = "holdfast.stale-outputs"
	maxLabelBytes     = 256

	// staleCheckTimeout bounds what a very large save adds to a call.
	staleCheckTimeout = 5 * time.Second
	// minSeekBytes is about a chunk. It is cheaper to read through less than to open the save again.
	minSeekBytes = 4 << 20

	freshAdvice = "Unless that is intended, use submit_task with fresh_outputs and only the paths that the command writes"
)

// sourceSave returns the digest of the files that a plan starts from, or "".
func (c *call) sourceSave(ctx context.Context, p plan) string {
	switch {
	case fsm.ValidDigest(p.Spec.FilesFrom):
		return p.Spec.FilesFrom
	case p.FromSave != "":
		save, _ := fsm.WorkspaceSaves.Get(c.host.State, requestOf(ctx).Caller.Namespace+"/"+p.FromSave)
		return save.Blob
	case fsm.ValidDigest(p.From):
		return p.From
	}
	return ""
}

// findStaleOutputs returns no names to a caller who may not look. unchecked is a note that it could not tell.
// Pass both on only once the API has let the caller start from the save.
func (c *call) findStaleOutputs(ctx context.Context, p plan, outputs []string) (names, unchecked string) {
	caller, digest := requestOf(ctx).Caller, c.sourceSave(ctx, p)
	if digest == "" || len(outputs) == 0 || len(outputs) > maxOutputs {
		return "", ""
	}
	if c.host.Pipeline.Check(caller, "read-workspace-file", pipeline.Resource{}) != nil {
		return "", ""
	}
	ctx, cancel := context.WithTimeout(ctx, staleCheckTimeout)
	defer cancel()
	openAt := func(offset int64) (io.Reader, error) {
		return blobs.Feature.Of(c.host).Open(ctx, caller.Namespace, digest, offset)
	}
	stale, err := savefile.OutputsWithFiles(func() io.Reader {
		return &seekingReader{ctx: ctx, open: openAt}
	}, outputs)
	if err != nil { // its text may have a digest
		return "", "its source could not be checked for earlier files in the outputs, which would pass for results. " + freshAdvice
	}
	names, cut := firstBytes(strings.Join(stale, ", "), maxLabelBytes-len("..."))
	if cut {
		names += "..."
	}
	return names, ""
}

// prepareOutputs applies fresh_outputs to a task's spec, or labels its stale outputs. It returns a note for the first response.
func (c *call) prepareOutputs(ctx context.Context, p plan, spec *client.TaskSpec, fresh bool) (note string, _ error) {
	if i := slices.IndexFunc(spec.Outputs, taskspec.IsEverything); fresh && i >= 0 {
		return "", fmt.Errorf("nothing was run, because fresh_outputs would remove every file with the output %q: name only what the command writes", spec.Outputs[i])
	}
	if fresh {
		spec.FreshOutputs = spec.FilesFrom != "" && len(spec.Outputs) > 0 // otherwise there is nothing to remove
		return "", nil
	}
	names, unchecked := c.findStaleOutputs(ctx, p, spec.Outputs)
	if names != "" {
		setLabel(spec, staleOutputsLabel, names)
	}
	return unchecked, nil
}

func staleOutputsNote(names string) string {
	return fmt.Sprintf("its source already has files in output %s, which each run keeps as its own results. %s", names, freshAdvice)
}

// labelNotes returns what the labels of a task or a sweep have to say of its results.
func labelNotes(labels map[string]string) []string {
	notes := omittedVolumeNotes(labels)
	if names := labels[staleOutputsLabel]; names != "" {
		notes = slices.Insert(notes, 0, staleOutputsNote(names))
	}
	return notes
}

// seekingReader lets a tar.Reader skip large files without loading them. It only seeks forward from where it is.
type seekingReader struct {
	ctx     context.Context
	open    func(offset int64) (io.Reader, error)
	content io.Reader // nil until the next read
	offset  int64
}

func (r *seekingReader) Read(p []byte) (n int, err error) {
	if err := r.ctx.Err(); err != nil {
		return 0, err
	}
	if r.content == nil {
		if r.content, err = r.open(r.offset); err != nil {
			return 0, err
		}
	}
	n, err = r.content.Read(p)
	r.offset += int64(n)
	return n, err
}

func (r *seekingReader) Seek(distance int64, whence int) (int64, error) {
	if whence != io.SeekCurrent || distance < 0 {
		return r.offset, errors.ErrUnsupported
	}
	if distance < minSeekBytes {
		_, err := io.CopyN(io.Discard, r, distance)
		return r.offset, err
	}
	r.content = nil
	r.offset += distance
	return r.offset, nil
}
