package fsm

import "time"

// This file has what jobs and schedules keep in the blob store.

const (
	// keepForRetry is how long the files of a job that did not succeed are kept.
	keepForRetry = 7 * 24 * time.Hour
	// keepForDownload is the same for one that did. Beyond the quota,
	// a large array's first tasks are forgotten, and nothing else keeps their outputs.
	keepForDownload = time.Hour
)

// stepOutputs stands for the outputs of all tasks of a step.
type stepOutputs struct {
	namespace string
	StepRef
}

// lastStep as the Step of a stepOutputs is its job's last one.
const lastStep = -1

func (s Schedule) addRefs(scan *RefScan) {
	s.Plan.addInputRefs(scan)
	if s.Source == nil {
		return
	}
	scan.Blob(s.Plan.Namespace, s.Source.Job)
	for _, digest := range s.Source.Blobs {
		scan.Blob(s.Plan.Namespace, digest)
	}
}

func (j Job) addRefs(scan *RefScan) {
	age := time.Duration(scan.Now - j.FinishedAt)
	mayRun := !j.State.Terminal() || j.State != Succeeded && age < keepForRetry
	if !mayRun && age > keepForDownload {
		return
	}
	if mayRun {
		j.Plan.addInputRefs(scan)
		j.addListedRefs(scan)
	}
	for i, step := range j.Plan.Steps {
		if len(step.Template().Outputs) > 0 {
			scan.keepStep(j.Plan.Namespace, StepRef{j.ID, i})
		}
	}
}

// addInputRefs adds what the tasks of a plan would read.
func (p *JobPlan) addInputRefs(scan *RefScan) {
	for _, step := range p.Steps {
		step.Template().AddRefs(scan)
		scan.Blob(p.Namespace, step.Lines)
		scan.Blob(p.Namespace, step.Keys)
		for _, digest := range step.LateBlobs() {
			scan.Blob(p.Namespace, digest)
		}
		for _, source := range step.Sources {
			scan.keepStep(p.Namespace, source)
		}
	}
}

// addListedRefs adds the outputs from which a job's late steps are filled, and those of their former tasks.
func (j *Job) addListedRefs(scan *RefScan) {
	namespace := j.Plan.Namespace
	for i, step := range j.Plan.Steps {
		if step.Late == nil {
			continue
		}
		scan.keepStep(namespace, FormerStep(StepRef{j.ID, i}))
		for _, n := range step.Needs {
			switch {
			case !n.List:
			case n.Task != 0:
				scan.Outputs(namespace, n.Task)
			case n.IsStep():
				scan.keepStep(namespace, StepRef{j.ID, n.Step})
			default:
				scan.keepStep(namespace, StepRef{n.Job, lastStep})
			}
		}
	}
}

// keepStep leaves the outputs of a step's tasks to addStepOutputs.
func (scan *RefScan) keepStep(namespace string, step StepRef) {
	scan.steps = append(scan.steps, stepOutputs{namespace, step})
}

// addStepOutputs runs after the rows, so that it visits a large array once, however many jobs read it.
func (scan *RefScan) addStepOutputs() {
	visited := map[stepOutputs]bool{}
	for _, s := range scan.steps {
		if visited[s] {
			continue
		}
		visited[s] = true
		j, _ := Jobs.Get(scan.View, s.Job.Key())
		if s.Step == lastStep {
			s.Step = len(j.Steps) - 1
		}
		if j.Plan.Namespace == s.namespace && uint(s.Step) < uint(len(j.Plan.Steps)) {
			scan.Blob(s.namespace, j.Plan.Steps[s.Step].Keys) // they name the outputs
		}
		for _, t := range JobTasks(scan.View, s.StepRef, 0) {
			scan.Outputs(s.namespace, t.ID)
		}
		for _, id := range ResumedTasks(scan.View, s.StepRef) {
			scan.Outputs(s.namespace, id)
		}
	}
}
