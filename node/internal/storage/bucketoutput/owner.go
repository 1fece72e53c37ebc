package bucketoutput

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"strings"
	"sync"

	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
)

// This file records whose an object is, and decides who may replace it.

// owner is in the metadata of an object, which outlasts the task and the cluster. It is zero for one of release 0.9.0.
type owner struct {
	namespace   string
	work        string // a digest that is the same for a rerun
	job, step   string // digests of one job and of its step's name, or noJob
	submittedAt int64  // of the task, whose ID another cluster may have too
	depth       int    // how many directories the object is below that of its manifest
}

const noJob = "-"

func (o owner) String() string {
	return fmt.Sprintf("%s %s %s %s %d %d", o.namespace, o.work, o.job, o.step, o.submittedAt, o.depth)
}

func parseOwner(text string) (o owner) {
	if _, err := fmt.Sscan(text, &o.namespace, &o.work, &o.job, &o.step, &o.submittedAt, &o.depth); err != nil || o.depth < 0 {
		return owner{}
	}
	return o
}

func shortDigest(parts ...any) string {
	text, _ := json.Marshal(parts) // only strings and numbers
	sum := sha256.Sum256(text)
	return hex.EncodeToString(sum[:8])
}

// workOf leaves out the limits, and the versions of URLs and images.
func workOf(spec *fsm.Spec) string {
	parts := []any{spec.Command, spec.Env, spec.Stdin, spec.StdinBlob}
	if spec.Save != nil {
		parts = append(parts, spec.Save.Blob)
	}
	if spec.Image != nil {
		parts = append(parts, spec.Image.Name)
	}
	for _, in := range spec.Inputs {
		if in.Remote != nil {
			in.Blob = in.Remote.URL
		}
		parts = append(parts, in.Name, in.Blob, uint64(in.Task))
	}
	return shortDigest(parts...)
}

// writer is a task as the owner of its objects.
type writer struct {
	owner
	otherSteps map[string]*otherStep // of its job, by the digests of their names
	reuses     bool                  // its job has taken over results of an earlier one
	hasKey     bool
	rows       func() string // see RowsFunc; "" outside a job, and in a schedule
}

// RowsFunc returns a digest of the rows from which a job's task is computed, also through earlier steps, or "".
type RowsFunc func(context.Context, *feature.Host, *attempt.Task) string

var rowsOf RowsFunc = func(context.Context, *feature.Host, *attempt.Task) string { return "" }

// DigestRows registers, during package initialization, how tasks with the same key are told apart.
func DigestRows(digest RowsFunc) { rowsOf = digest }

func writerOf(ctx context.Context, h *feature.Host, task *attempt.Task) writer {
	w := writer{owner: owner{namespace: task.Namespace(), work: workOf(&task.Spec), job: noJob, step: noJob, submittedAt: task.SubmittedAt}}
	w.rows = func() string { return "" }
	j, inJob := fsm.Jobs.Get(h.State, task.Shape.Step.Job.Key())
	if !inJob {
		return w
	}
	step := &j.Plan.Steps[task.Shape.Step.Step]
	w.job, w.step, w.reuses = shortDigest(uint64(j.ID), j.SubmittedAt), shortDigest(step.Name), j.ReusedFrom != 0
	w.hasKey = step.HasKeys()
	switch {
	case j.Schedule != "":
		w.work = shortDigest(j.Schedule, step.Name)
	case step.HasKeys(): // the directory names the item
		w.work = shortDigest(w.work, step.Name)
	default:
		w.work = shortDigest(w.work, step.Name, step.Lines)
	}
	if j.Schedule == "" {
		w.rows = sync.OnceValue(func() string { return rowsOf(ctx, h, task) })
	}
	w.otherSteps = otherStepsOf(h.State, &j, task.Shape.Step.Step)
	return w
}

// objectKind marks the objects that are not simply a task's output.
type objectKind string

const (
	kindUnchangedInput objectKind = "unchanged-input"
	// kindSharingManifest lists objects of other tasks too.
	kindSharingManifest objectKind = "sharing-manifest"
)

func (d *destination) metadata(batch, name string, kind objectKind) map[string]string {
	me := d.writer()
	me.depth = strings.Count(name, "/")
	fields := map[string]string{taskField: d.task.ID.String(), markerField: d.marker(batch, name), ownerField: me.owner.String()}
	if rows := me.rows(); rows != "" {
		fields[rowsField] = rows
	}
	if kind == kindUnchangedInput || kind == kindSharingManifest {
		fields[kindField] = string(kind)
	}
	if kind == kindUnchangedInput {
		fields[sourceField] = sourceOf(&d.task.Spec, name)
	}
	return fields
}

// ranAlongside reports whether an object's task was unfinished when this one was submitted, and has not failed since.
func (d *destination) ranAlongside(old found) bool {
	other, known := d.host.State.Task(old.task)
	if !known || other.ID == d.task.ID || other.SubmittedAt != old.owner.submittedAt {
		return false
	}
	return !other.State.Terminal() || other.State == fsm.Succeeded && other.FinishedAt > d.task.SubmittedAt
}

// verdict says what a task may do with an object that has the name of one of its outputs.
type verdict struct {
	// spare means that the object stays if it has the output's bytes.
	spare bool
	// conflict, if set, is the Fault that forbids replacing it.
	conflict error
	// tell means that the user must be told if it is replaced.
	tell bool
}

// judge does not refuse a later task that differs, because that may well be a corrected rerun.
func (d *destination) judge(name string, old found) verdict {
	conflict := func(whose string) verdict {
		text := fmt.Sprintf("%.200q exists, and %s: move it away, choose another prefix, or use --overwrite", d.url+name, whose)
		return verdict{spare: name != ManifestName, conflict: &Fault{faultConflict, text}}
	}
	isManifest := name == ManifestName && (old.batch != "" || old.size == 0) // see withdrawManifest
	if !old.exists || isManifest || d.task.Spec.OutputTo.Overwrite {
		return verdict{}
	}
	me, other := d.writer(), old.owner
	inThisJob := other.job != noJob && other.job == me.job
	inThisRun := inThisJob || other.job != noJob && me.reuses
	step := me.otherSteps[other.step]
	// A reused job's step may have had another destination.
	ofOtherStep := step != nil && (inThisJob || inThisRun && step.writesTo(d.url+name))
	switch {
	case old.batch == "":
		return conflict("holdfast did not write it")
	case other == owner{}:
		return verdict{tell: old.task != d.task.ID}
	case other.namespace != me.namespace:
		return conflict("is a result of another namespace")
	case ofOtherStep:
		if why := step.whyKept(); why != "" {
			return conflict(why)
		}
		return verdict{spare: true, tell: true}
	case inThisJob && other.step == me.step:
		return verdict{}
	case inThisRun && other.step == me.step: // a step without a key is meant to follow the sheet
		return verdict{tell: me.hasKey && old.rows != "" && old.rows != me.rows()}
	case other.work == me.work:
		return verdict{tell: d.ranAlongside(old) || old.rows != me.rows()}
	case old.kind == kindUnchangedInput && collectsItself(&d.task.Spec):
		return verdict{}
	case d.ranAlongside(old) && !collectsItself(&d.task.Spec):
		return conflict(fmt.Sprintf("is a result of task %s, which did other work at the same time", old.task))
	}
	return verdict{tell: true}
}
