package workdir

import (
	"context"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/storage/archive"
	"holdfast/node/internal/storage/blobs"
)

// segmentTimeout bounds a read of the archive, for which the scheduler waits.
const segmentTimeout = 2 * time.Second

// Postpone is the scheduler's hook. It picks the tasks whose content has not arrived
// since a restore.
func Postpone(h *feature.Host, plan []fsm.Assignment) (p fsm.PostponeTasks) {
	if fsm.AwaitedChunks.Len(h.State) == 0 {
		return p
	}
	check := newAwaitCheck(h)
	for _, a := range plan {
		if task, ok := h.State.Task(a.Task); ok && check.awaitedBlob(task) != "" {
			p.Tasks = append(p.Tasks, a.Task)
		}
	}
	p.Delay = check.store.AwaitPause()
	return p
}

// MissingContent says which content of a queued task has not arrived since a restore, or returns "".
func MissingContent(h *feature.Host, task *fsm.TaskView) string {
	if fsm.AwaitedChunks.Len(h.State) == 0 {
		return ""
	}
	if newAwaitCheck(h).awaitedBlob(task) == "" {
		return ""
	}
	// Viewers see this, so it has no digest.
	return "its content has been missing since a restore: run 'holdfast backup restore --content-only', or upload it again"
}

// awaitCheck looks for missing content, and checks each blob once.
type awaitCheck struct {
	host  *feature.Host
	store *blobs.Store
	known map[string]bool
}

func newAwaitCheck(h *feature.Host) awaitCheck {
	return awaitCheck{h, blobs.Feature.Of(h), map[string]bool{}}
}

// awaitedBlob returns the key of a blob that a task reads and that is incomplete, or "".
func (c awaitCheck) awaitedBlob(view *fsm.TaskView) string {
	task := &attempt.Task{TaskView: view}
	if fsm.Unmarshal(view.SpecBytes, &task.Spec) != nil {
		return "" // the worker reports it
	}
	for key := range c.blobsOf(task).Keys() {
		if c.store.Awaited(key, c.known) {
			return key
		}
	}
	return ""
}

// blobsOf returns what a task's next attempt would read.
func (c awaitCheck) blobsOf(task *attempt.Task) *blobs.Refs {
	namespace := task.Namespace()
	refs := blobs.NewRefs()
	task.Spec.AddRefs(refs)
	for _, mount := range task.Shape.Volumes {
		v, _ := fsm.FindVolume(c.host.State, namespace, mount.Name)
		pinned, _ := fsm.PinnedVersion(c.host.State, task.TaskView, v.Ref())
		refs.Blob(namespace, v.Blob)
		refs.Blob(namespace, pinned.Blob)
	}
	if element := task.Spec.Element; element != nil && element.HasLine {
		step := task.Shape.Step
		job, _ := fsm.Jobs.Get(c.host.State, step.Job.Key())
		if uint(step.Step) < uint(len(job.Plan.Steps)) {
			refs.Blob(namespace, job.Plan.Steps[step.Step].Lines)
		}
	}
	inputs := task.Spec.Inputs
	for _, source := range inputSources {
		if !source.Applies(&task.Spec) {
			continue
		}
		if source.Snapshot != nil {
			digest, _ := source.Snapshot(c.host, task)
			refs.Blob(namespace, digest)
		}
		if source.Awaited != nil {
			inputs = append(inputs, source.Awaited(c.host, task)...)
		}
	}
	for _, in := range inputs {
		if in.Task != 0 {
			in.Blob = c.outputsBlob(namespace, in.Task)
		}
		refs.Blob(namespace, in.Blob)
	}
	return refs
}

// outputsBlob returns the blob with a task's outputs. For an archived task that is its
// segment until the segment has arrived, because only the record there names the blob.
func (c awaitCheck) outputsBlob(namespace string, task fsm.TaskID) string {
	if b, ok := c.store.Outputs(namespace, task); ok {
		return b.Digest
	}
	segment, state := fsm.FindArchived(c.host.State, task)
	if state != 0 && c.store.Awaited(namespace+"/"+segment.Blob, c.known) {
		return segment.Blob
	}
	ctx, cancel := context.WithTimeout(context.Background(), segmentTimeout)
	defer cancel()
	outputs, _ := archive.Feature.Of(c.host).FindOutputs(ctx, namespace, task) // the attempt reports an error
	if outputs == nil {
		return ""
	}
	return outputs.Digest
}
