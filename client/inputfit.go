package client

import (
	"context"
	"errors"
	"fmt"

	"holdfast/internal/units"
)

// ErrInputsDoNotFit is wrapped by the error for inputs that a task cannot hold.
var ErrInputsDoNotFit = errors.New("the inputs do not fit")

const (
	// MinSharedInputBytes is the size from which a node unpacks an input once for all its tasks.
	MinSharedInputBytes = 4 << 20
	// MaxSharedInputs is how many inputs of one task can be shared. Each is a layer of a mount.
	MaxSharedInputs = 32
)

// InputLimits are what a client must know to tell whether a task's inputs fit.
type InputLimits struct {
	DefaultWorkBytes int64 `json:"default_work_bytes" doc:"Size of the working directory of a task that sets neither memory nor disk"`
	SharedBytes      int64 `json:"shared_bytes" doc:"How much of a task's large inputs can be shared, outside its working directory; 0 if none"`
	ImageBytes       int64 `json:"image_bytes,omitempty" doc:"Size of the largest image, as the sum of its unpacked layers"`

	Private bool `json:"private,omitempty" doc:"Every node keeps a task's inputs from all but its owner and admins"`
	Level   int  `json:"feature_level,omitempty" doc:"The cluster's feature level"`
}

// inputLimits asks the cluster with an empty upload. It returns nil if the response has none.
func (c *Client) inputLimits(ctx context.Context) (*InputLimits, error) {
	t := transfer{client: c, forInputs: true}
	err := t.start(ctx, UploadRequest{Blobs: []ChunkList{}})
	return t.plan.InputLimits, err
}

// InputTally decides, in their order, which inputs of a task are shared and whether the
// others fit. Clients, servers and workers all go by it.
type InputTally struct {
	WorkBytes      int64 // the size of the working directory
	MaxSharedBytes int64

	copiedBytes, sharedBytes int64
	sharedCount              int
}

// Share counts an input as shared and returns true, unless it has to be copied.
func (t *InputTally) Share(size int64) bool {
	if size < MinSharedInputBytes || t.sharedCount == MaxSharedInputs || size > t.MaxSharedBytes-t.sharedBytes {
		return false
	}
	t.sharedBytes += size
	t.sharedCount++
	return true
}

// Copy counts an input that takes space in the working directory. The error wraps ErrInputsDoNotFit.
func (t *InputTally) Copy(size int64) error {
	t.copiedBytes += size
	if t.copiedBytes <= t.WorkBytes {
		return nil
	}
	return fmt.Errorf("%w: they take at least %s, but the working directory holds %s; request more with --disk (disk_bytes)",
		ErrInputsDoNotFit, units.FormatSize(t.copiedBytes), units.FormatSize(t.WorkBytes))
}

// Add counts an input as shared if it can be, and otherwise as copied.
func (t *InputTally) Add(size int64) error {
	if t.Share(size) {
		return nil
	}
	err := t.Copy(size)
	if err != nil && t.MaxSharedBytes > 0 && size >= MinSharedInputBytes {
		return fmt.Errorf("%w (a task can share up to %d large inputs, of %s in all: see the setting storage.max_disk)", err, MaxSharedInputs, units.FormatSize(t.MaxSharedBytes))
	}
	return err
}

// NeedsSharing reports whether the inputs so far would not fit if all were copied.
func (t *InputTally) NeedsSharing() bool { return t.copiedBytes+t.sharedBytes > t.WorkBytes }

// tally returns an empty tally for a spec.
func (l *InputLimits) tally(spec *TaskSpec) InputTally {
	t := InputTally{WorkBytes: l.DefaultWorkBytes, MaxSharedBytes: l.SharedBytes}
	if spec.DiskBytes > 0 {
		t.WorkBytes = spec.DiskBytes
	} else if spec.Resources.MemoryBytes > 0 {
		t.WorkBytes = spec.Resources.MemoryBytes / 2
	}
	return t
}
