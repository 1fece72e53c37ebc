package manager

import (
	"context"
	"encoding/json"
	"fmt"
	"path"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/internal/jobfile"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/work/taskspec"
)

// This file has what a submission does for late steps. fill.go completes them.

// recipe is the content of fsm.Late.Recipe. It is stored.
type recipe struct {
	// Found has only From if the step takes its keys from that one.
	Found    *client.FoundItems        `json:"found,omitempty"`
	Needs    map[string]int            `json:"needs,omitempty"` // the List need for each name in Found
	Partners map[string]client.Partner `json:"partners,omitempty"`
	Reusable *bool                     `json:"reusable,omitempty"`
}

// joinsFoundElsewhere refuses a join that a retry of the other job would leave with the wrong partners.
const joinsFoundElsewhere = "finds its items as it runs, so no other job can be joined to them: make this a step of that job, or take its outputs with each_from (--each-from)"

func hasList(found *client.FoundItems) bool {
	return found != nil && found.Lines+found.Rows+found.Files != ""
}

// checkFound makes a step whose items are found an array that has no lines yet.
func checkFound(step *client.StepSpec, f *problem.Faults) {
	found := step.Found
	if found == nil {
		return
	}
	if step.Array != "" || step.Lines != nil || step.ItemsBlob != "" {
		f.Add("each_from", "cannot be combined with array, lines, items or each_object")
	}
	step.Lines = []string{}
	if err := jobfile.CheckFound(found); err != nil {
		f.Add("each_from", "%s", err)
	}
	if _, err := foundTableOptions(*step, found); err != nil {
		f.Add("each_row", "%s", err)
	}
	if found.Lines != "" && len(step.Key) > 1 {
		f.Add("key", "lines have no columns, so their key has a single name, such as line")
	}
	if found.Files != "" {
		if _, err := parseFilePattern(found.Files); err != nil {
			f.Add("each_file", "%s", err)
		}
	} else if name := path.Clean(found.Lines + found.Rows); !blob.ValidName(name) {
		f.Add(listField(found), "%.200q must be the relative path of an output of %.70s", name, found.From)
	}
}

// listField returns what a job file calls the source of some items.
func listField(found *client.FoundItems) string {
	switch {
	case found.Lines != "":
		return "each_line"
	case found.Rows != "":
		return "each_row"
	}
	return "each_file"
}

// planLate marks the late steps of a plan that has its specs and services, and adds their List needs.
func (m *Manager) planLate(ctx context.Context, c *pipeline.Caller, pinner jobPinner, job *client.JobSpec, plan *fsm.JobPlan, prefix string) error {
	isLate := func(step int) bool { return plan.Steps[step].Late != nil }
	for again := true; again; {
		again = false
		for i := range plan.Steps {
			step := &plan.Steps[i]
			follows := slices.ContainsFunc(step.Uses, isLate) || slices.ContainsFunc(step.Needs, func(n fsm.Need) bool { return n.IsStep() && isLate(n.Step) })
			if isLate(i) || job.Steps[i].Found == nil && !follows {
				continue
			}
			late := &latePlanner{m, c, pinner, job, plan, step, &problem.Faults{Prefix: fmt.Sprintf("%ssteps[%d].", prefix, i)}}
			if err := late.mark(ctx, &job.Steps[i]); err != nil {
				return err
			}
			again = true
		}
	}
	return nil
}

// latePlanner plans one late step.
type latePlanner struct {
	*Manager
	caller *pipeline.Caller
	pinner jobPinner
	job    *client.JobSpec
	plan   *fsm.JobPlan
	step   *fsm.StepPlan
	faults *problem.Faults
}

func (p *latePlanner) mark(ctx context.Context, spec *client.StepSpec) (err error) {
	p.step.Late = &fsm.Late{Finds: spec.Found != nil}
	r := recipe{Found: spec.Found, Partners: spec.Partners, Reusable: spec.Reusable}
	if hasList(spec.Found) {
		level := p.Host.State.RequireLevel(fsm.ListColumnsLevel, "columns with each_from")
		if len(spec.Found.Columns) > 0 && level.Code != fsm.OK {
			return problem.New(client.CodeConflict, "%s", level.Detail)
		}
		r.Found = new(*spec.Found)
		r.Found.Directories = nil
		if r.Needs, err = p.planList(ctx, spec.Found); err != nil {
			return err
		}
	}
	if fault := p.faults.Problem(); fault != nil {
		return fault
	}
	p.step.Late.Recipe, err = json.Marshal(r)
	return err
}

// planList returns recipe.Needs, and sets fsm.Late.Inputs.
func (p *latePlanner) planList(ctx context.Context, found *client.FoundItems) (map[string]int, error) {
	needs := map[string]int{}
	source, err := p.addNeed(ctx, needs, found.From, "each_from")
	if err != nil {
		return nil, err
	}
	if list := path.Clean(found.Lines + found.Rows); source != nil && found.Files == "" && !mayBeOutput(source, list) {
		p.faults.Add(listField(found), "%.200q is not among the outputs of %s: add it to those", list, found.From)
	}
	if pattern, _, _ := strings.Cut(found.Files, ":"); source != nil && pattern != "" {
		mayMatch := func(output string) bool { return mayMatchOutput(pattern, output) }
		if !slices.ContainsFunc(client.GangOutputs(source.Outputs, int(source.Shape.Gang.Size)), mayMatch) {
			p.faults.Add("each_file", "%.200q can match none of the outputs of %s, which are %.200q", pattern, found.From, strings.Join(source.Outputs, " "))
		}
	}
	directories := found.Directories
	for _, template := range found.Inputs {
		in, err := jobfile.ParseFoundInput(template)
		switch {
		case err != nil:
			p.faults.Add("each_input", "%s", err)
			continue
		case in.From != "":
			_, err = p.addNeed(ctx, needs, in.From, "each_input")
		case !in.IsLocal():
			err = p.addInput(ctx, client.Input{URL: in.Dir, Name: "."})
		case len(directories) == 0 || directories[0].Blob == "" || !directories[0].Archive:
			p.faults.Add("each_input", "the directory %.200q has not been uploaded: submit the job with holdfast job submit", in.Dir)
		default:
			err = p.addInput(ctx, client.Input{Blob: directories[0].Blob, Archive: true, Name: "."})
			directories = directories[1:]
		}
		if err != nil {
			return nil, err
		}
	}
	return needs, nil
}

func mayBeOutput(spec *fsm.Spec, name string) bool {
	outputs := make([]string, len(spec.Outputs))
	for i, output := range spec.Outputs {
		outputs[i] = path.Clean(output)
	}
	within, err := blob.Matcher(outputs...)
	return err != nil || within(name)
}

// mayMatchOutput is false if a pattern can match nothing at or within a declared output. Such a
// pattern is a mistake, which would otherwise pass for an empty list.
func mayMatchOutput(pattern, output string) bool {
	ours, theirs := strings.Split(path.Clean(pattern), "/"), strings.Split(path.Clean(output), "/")
	for i := range min(len(ours), len(theirs)) {
		a, b := ours[i], theirs[i]
		if b == "." || strings.Contains(a, "**") || strings.Contains(b, "**") {
			return true
		}
		if strings.ContainsAny(a+b, `[\`) || blob.IsPattern(a) && blob.IsPattern(b) {
			continue
		}
		if blob.IsPattern(b) {
			a, b = b, a
		}
		if matches, _ := path.Match(a, b); !matches { // only brackets and backslashes make a pattern invalid
			return false
		}
	}
	return true
}

// addNeed returns the spec of the tasks that a name stands for, or nil if it has added a fault or knows the name.
func (p *latePlanner) addNeed(ctx context.Context, needs map[string]int, name, at string) (*fsm.Spec, error) {
	if _, known := needs[name]; known {
		return nil, nil
	}
	d, found, err := p.findDependency(ctx, p.caller, p.job, name)
	if err != nil {
		return nil, err
	}
	if !found {
		p.faults.Add(at, "%.70q is not a step of this job, or a task or job of namespace %q", name, p.caller.Namespace)
		return nil, nil
	}
	source, owner := new(fsm.StepPlan), p.caller.Principal
	switch {
	case d.need.Task != 0:
		task, err := p.FindTask(ctx, p.caller.Namespace, d.need.Task)
		if task == nil {
			return nil, problem.InvalidAt(p.faults.Prefix+at, "%s cannot be read now: %v", name, err)
		}
		source.Spec, owner = task.SpecBytes, task.Owner
	case d.need.Job != 0:
		other, _ := fsm.Jobs.Get(p.Host.State, d.need.Job.Key())
		if len(other.Steps) > 0 { // it may just have been deleted
			source, owner = &other.Plan.Steps[len(other.Steps)-1], other.Owner
		}
	default:
		source = new(p.plan.Steps[d.need.Step])
		source.Temporary = p.job.Steps[d.need.Step].TemporaryOutputs
	}
	spec := source.Template()
	switch {
	case !d.need.IsStep() && p.checkResults(p.caller, p.caller.Namespace, owner) != nil:
		p.faults.Add(at, "you may not read the outputs of %s", name)
	case len(spec.Outputs) == 0:
		p.faults.Add(at, "%s declares no outputs", name)
	case spec.OutputTo != nil:
		p.faults.Add(at, "the outputs of %s go to a bucket, where no list is read: remove its output_to", name)
	case source.Temporary:
		p.faults.Add(at, "the outputs of %s are temporary, but a retry may have to read them again: remove its temporary_outputs", name)
	default:
		d.need.List = true
		needs[name] = len(p.step.Needs)
		p.step.Needs = append(p.step.Needs, d.need)
		return spec, nil
	}
	return nil, nil
}

// addInput adds an uploaded directory, or pins a prefix.
func (p *latePlanner) addInput(ctx context.Context, in client.Input) error {
	at := p.faults.Prefix + "each_input"
	input := taskspec.ConvertInput(in, "each_input", p.faults)
	if fault := p.faults.Problem(); fault != nil {
		return fault
	}
	if input.Remote != nil {
		err := p.pinner().LookUp(ctx, []*fsm.Remote{input.Remote})
		if err == nil {
			input.Remote, input.Blob, err = p.pinner().Pin(input.Remote)
		}
		if err != nil {
			return taskspec.URLProblem(err, at)
		}
	} else {
		if fault := p.Specs.CountBlob(p.caller.Namespace, input.Blob, at, func(int64) error { return nil }); fault != nil {
			return fault
		}
		if err := taskspec.GuardDigests(p.Host.State, p.Host.Pipeline, p.caller).Check(input.Blob); err != nil {
			return err
		}
	}
	p.step.Late.Inputs = append(p.step.Late.Inputs, input)
	return nil
}

// listsFrom reports whether a step takes its items, or their files, from another of its job.
func listsFrom(step *fsm.StepPlan, source int) bool {
	return slices.Contains(step.Needs, fsm.Need{Step: source, List: true})
}

// whyLateStepWaits returns nil unless a step is unfinished and unfilled.
func whyLateStepWaits(j *fsm.Job, step int) *client.WaitReason {
	plan := &j.Plan.Steps[step]
	if !plan.Unfilled() || j.Steps[step].State.Terminal() {
		return nil
	}
	var names []string
	for _, n := range plan.Needs {
		if n.List || n.IsStep() && j.Plan.Steps[n.Step].Unfilled() {
			_, name := j.Plan.NeedName(n)
			names = append(names, name)
		}
	}
	if len(names) == 0 {
		return &client.WaitReason{Code: client.WaitNeeds, Text: "its tasks are being planned"}
	}
	needs := strings.Join(slices.Compact(names), ", ")
	return &client.WaitReason{Code: client.WaitNeeds, Subject: needs, Text: "it waits for the items from " + needs}
}

// showLateNotes adds what may quote a job's lists.
func showLateNotes(j *fsm.Job, out *client.Job) {
	for i, step := range j.Plan.Steps {
		switch {
		case step.Late == nil || step.Late.Note == "":
		case step.Late.Filled:
			out.Warnings = append(out.Warnings, fmt.Sprintf("step %s: %s", step.Name, step.Late.Note))
		case j.Steps[i].Reason == fsm.ItemsUnusable:
			out.Steps[i].Reason += ": " + step.Late.Note
		}
	}
}
