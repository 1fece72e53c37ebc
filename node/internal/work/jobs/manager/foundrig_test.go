package manager

import (
	"archive/tar"
	"bytes"
	"fmt"
	"io"
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/jobfile"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/statetest"
	"holdfast/node/internal/storage/archive"
	"holdfast/node/internal/work/jobs"
)

// tree has files by path. A content of "->PATH" is a symbolic link, and "=>PATH" a hard link.
type tree map[string]string

func (t tree) String() string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(t)) {
		parts = append(parts, name+"="+t[name])
	}
	return strings.Join(parts, " ")
}

// foundRig is a pipelineRig whose tasks read and write real archives.
type foundRig struct {
	*pipelineRig
	// work has what the tasks of a step write, or nil to fail. By default, out lists their line and inputs.
	work map[string]func(line string, inputs tree) tree
	ran  []string // since the last settle began
}

func newFoundRig(t testing.TB) *foundRig {
	return &foundRig{pipelineRig: newPipelineRig(t), work: map[string]func(string, tree) tree{}}
}

func (r *foundRig) writes(step string, files tree) {
	r.work[step] = func(string, tree) tree { return files }
}

// pack gives the files the present time, as a worker does.
func (r *foundRig) pack(files tree) fsm.Blob {
	b, err := r.store.Put(r.t.Context(), testNamespace, func(w io.Writer) error {
		out := tar.NewWriter(w)
		for _, name := range slices.Sorted(maps.Keys(files)) {
			h, content := &tar.Header{Name: name, Mode: 0o644, ModTime: r.state.Time}, files[name]
			if target, ok := strings.CutPrefix(content, "->"); ok {
				h.Typeflag, h.Linkname, content = tar.TypeSymlink, target, ""
			} else if target, ok := strings.CutPrefix(content, "=>"); ok {
				h.Typeflag, h.Linkname, content = tar.TypeLink, target, ""
			}
			h.Size = int64(len(content))
			r.ok(out.WriteHeader(h))
			_, err := io.WriteString(out, content)
			r.ok(err)
		}
		return out.Close()
	})
	r.ok(err)
	return b
}

func (r *foundRig) unpack(into tree, dir string, content io.Reader) {
	for in := tar.NewReader(content); ; {
		h, err := in.Next()
		if err == io.EOF {
			return
		}
		r.ok(err)
		text, err := io.ReadAll(in)
		r.ok(err)
		into[path.Join(dir, h.Name)] = string(text) + h.Linkname
	}
}

func (r *foundRig) unpackOutputs(into tree, dir string, id fsm.TaskID) {
	outputs, err := archive.Feature.Of(r.Host).FindOutputs(r.t.Context(), testNamespace, id)
	if outputs == nil {
		r.fail.Fatalf("task %s has no outputs for %s: %v", id, dir, err)
	}
	content, err := r.store.Open(r.t.Context(), testNamespace, outputs.Digest, 0)
	r.ok(err)
	r.unpack(into, dir, content)
}

// parse reads a job file whose steps need no command, and have the outputs * unless they say otherwise.
func (r *foundRig) parse(text string) client.JobSpec {
	r.t.Helper()
	file, err := jobfile.Decode("job.yaml", []byte("steps:\n"+text))
	r.ok(err)
	var spec client.JobSpec
	for _, s := range file.Steps {
		if s.Command == nil {
			s.Command = []string{"true"}
		}
		if s.Outputs == nil {
			s.Outputs = []string{"*"}
		}
		spec.Steps = append(spec.Steps, s.StepSpec)
	}
	return spec
}

func (r *foundRig) submitSpec(spec client.JobSpec) fsm.JobID {
	r.t.Helper()
	plan, err := r.Plan(r.t.Context(), r.caller, &spec, "")
	r.ok(err)
	reuse, err := r.PlanReuse(r.t.Context(), r.caller, &spec, plan, "")
	r.ok(err)
	result, err := r.state.Propose(r.t.Context(), r.caller.Principal, fsm.CmdSubmitJob, fsm.SubmitJob{Plan: *plan, Reuse: reuse.Offer})
	r.ok(err)
	return fsm.JobID(result.First)
}

// runFile submits a job file, and lets the job end.
func (r *foundRig) runFile(reuse, text string) fsm.JobID {
	r.t.Helper()
	spec := r.parse(text)
	spec.Reuse = reuse
	id := r.submitSpec(spec)
	r.settle()
	return id
}

func (r *foundRig) rerun(id fsm.JobID, req client.JobRerun) {
	r.t.Helper()
	again, err := r.PlanRerun(r.t.Context(), r.caller, r.job(id), &req, "")
	r.ok(err)
	r.state.Must(fsm.CmdRerunJob, again.Command)
}

// nextFill plays the leader until it has a command to propose.
func (r *foundRig) nextFill() (cmd fsm.FillStep, due bool) {
	r.advance()
	jobs, _ := fsm.JobsToFill(r.state.View())
	if len(jobs) == 0 {
		return cmd, false
	}
	cmd, err := r.PlanFill(r.t.Context(), r.caller, &jobs[0], jobs[0].NextToFill(r.state.View()))
	r.ok(err)
	return cmd, true
}

func (r *foundRig) runQueued() (some bool) {
	for _, v := range r.advance() {
		r.execute(v)
		some = true
	}
	return some
}

func (r *foundRig) settle() {
	r.ran = nil
	for range 100 {
		if cmd, due := r.nextFill(); due {
			r.state.Must(fsm.CmdFillStep, cmd)
		} else if !r.runQueued() {
			return
		}
	}
	r.fail.Fatalf("the jobs never come to rest")
}

func (r *foundRig) execute(v *fsm.TaskView) {
	ctx := r.t.Context()
	r.state.Must(fsm.CmdAssign, fsm.Assign{Assignments: []fsm.Assignment{{Task: v.ID, Attempt: 1, Node: statetest.NodeID}}})
	spec := (&fsm.StepPlan{Spec: v.SpecBytes}).Template()
	step, position := &r.job(v.Shape.Step.Job).Plan.Steps[v.Shape.Step.Step], spec.Element.Position
	element, err := jobs.ElementsOf(step).Read(ctx, r.Host, testNamespace, position)
	r.ok(err)
	inputs := tree{}
	for _, in := range element.Inputs {
		content, err := in.Open(ctx, r.Host, testNamespace)
		r.ok(err)
		if in.Archive {
			r.unpack(inputs, in.Name, content)
			continue
		}
		text, err := io.ReadAll(content)
		r.ok(err)
		inputs[in.Name] = string(text)
	}
	sources, err := jobs.SourceInputs(ctx, r.Host, &attempt.Task{TaskView: v, Spec: *spec})
	r.ok(err)
	for _, in := range sources {
		if in.Task != 0 {
			r.unpackOutputs(inputs, in.Name, in.Task)
		} else if in.Archive {
			r.unpack(inputs, in.Name, bytes.NewReader(in.Data))
		}
	}
	label := step.Name
	if len(step.Array) > 0 {
		label = r.label(ctx, testNamespace, step, position)
	}
	r.ran = append(r.ran, label)

	outputs := tree{"out": fmt.Sprintf("%s(%s)", element.Line, inputs)}
	if work := r.work[step.Name]; work != nil {
		outputs = work(element.Line, inputs)
	}
	r.state.Time = r.state.Time.Add(time.Second)
	result := fsm.AttemptResult{Reason: fsm.EndExit, ExitCode: 1, Programs: r.programsDigest()}
	if outputs != nil {
		result.ExitCode = 0
		r.state.Must(fsm.CmdPutOutputs, fsm.PutOutputs{Put: fsm.PutBlob{Blob: r.pack(outputs)}, Task: v.ID, Attempt: 1})
	}
	r.state.Must(fsm.CmdReport, fsm.Report{Node: statetest.NodeID, Incarnation: r.incarnation, Reports: []fsm.AttemptReport{{Task: v.ID, Attempt: 1, Result: result}}})
}

func (r *foundRig) wantRan(want string) {
	r.t.Helper()
	if got := strings.Join(r.ran, " "); got != want {
		r.t.Errorf("ran %q, want %q", got, want)
	}
}

// result returns the file out of each task of a step.
func (r *foundRig) result(id fsm.JobID, step string) string {
	var texts []string
	for _, t := range fsm.JobTasks(r.state, fsm.StepRef{Job: id, Step: stepOfJob(r.job(id), step)}, 0) {
		files := tree{}
		r.unpackOutputs(files, "", t.ID)
		texts = append(texts, files["out"])
	}
	return strings.Join(texts, " ")
}

func (r *foundRig) wantResult(id fsm.JobID, step, want string) {
	r.t.Helper()
	if got := r.result(id, step); got != want {
		r.t.Errorf("step %s gives %.500q, want %.500q; the steps are %+v", step, got, want, r.shown(id).Steps)
	}
}

func (r *foundRig) shown(id fsm.JobID) client.Job { return r.Show(r.t.Context(), r.caller, *r.job(id)) }
