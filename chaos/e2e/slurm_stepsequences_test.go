//go:build interop

package e2e

import (
	"fmt"
	"slices"
	"strings"
)

// A sequence's job with steps has these resources.
const sequenceCPUs, sequenceMiB, sequenceGPUs = 3, 120, 2

// sequenceStep has what the generator expects a step to hold.
type sequenceStep struct {
	name                   string
	tasks, cpus, mib, gpus int
	awaitsGPUs             int // that many must be free, if they are more than it holds
}

// sequenceSteps are those of a job's current run. At most one waits, because in Slurm several would race.
type sequenceSteps struct {
	mibPerCPU  int  // the job's, or 0
	passesGPUs bool // the job has --gpus, which its steps inherit

	count   int
	running []sequenceStep
	waiting *sequenceStep

	abandoned []sequenceStep // by the job's cancellation
}

func (s *sequence) submitWithSteps() *sequenceJob {
	j := &sequenceJob{number: len(s.jobs), elements: 1, steps: new(sequenceSteps)}
	memory := fmt.Sprint("--mem=", sequenceMiB)
	if s.oneIn(2) {
		j.steps.mibPerCPU = sequenceMiB / sequenceCPUs
		memory = fmt.Sprint("--mem-per-cpu=", j.steps.mibPerCPU)
	}
	gpus := "--gres=gpu:"
	if s.oneIn(3) {
		gpus, j.steps.passesGPUs = "--gpus=", true
	}
	s.jobs = append(s.jobs, j)
	s.say("submit %d 0 steps --time=600 --ntasks=%d %s %s%d", j.number, sequenceCPUs, memory, gpus, sequenceGPUs)
	return j
}

// newStep returns a step and its options. It may ask for more than the job has.
func (s *sequence) newStep(steps *sequenceSteps) (step sequenceStep, options []string, valid bool) {
	step = sequenceStep{name: fmt.Sprintf("s%02d", steps.count), tasks: 1 + s.IntN(4)/3, cpus: sequenceCPUs, gpus: sequenceGPUs}
	steps.count++
	options = []string{fmt.Sprint("--ntasks=", step.tasks)}
	if option := []string{"", "--exact", "--exact", "--exclusive", "--cpus-per-task=1"}[s.IntN(5)]; option != "" {
		step.cpus, options = step.tasks, append(options, option)
	}
	switch s.IntN(8) {
	case 0:
	case 1, 2:
		step.gpus, options = 0, append(options, "--gres=none")
	case 3:
		step.gpus, options = step.tasks, append(options, "--gpus-per-task=1")
	case 4:
		step.gpus, options = 1, append(options, "--gpus=1")
	default:
		step.gpus = []int{1, 1, 1, 1, 1, 2, 3}[s.IntN(7)]
		if len(steps.running) > 0 { // Slurm may wait for them before it refuses too many
			step.gpus = min(step.gpus, sequenceGPUs)
		}
		options = append(options, fmt.Sprint("--gres=gpu:", step.gpus))
	}
	if steps.passesGPUs && step.gpus > 0 && !slices.Contains(options, "--gpus=1") {
		step.awaitsGPUs = sequenceGPUs
	}
	perCPU := false
	switch s.IntN(5) {
	case 0:
		step.mib, perCPU = sequenceMiB, steps.mibPerCPU > 0
		if perCPU {
			step.mib = steps.mibPerCPU * step.cpus
		}
	case 1:
		step.mib, perCPU, options = 30*step.cpus, true, append(options, "--mem-per-cpu=30")
	default:
		step.mib = []int{0, 20, 40, 40, 60, 80, 80, 200}[s.IntN(8)]
		if len(steps.running) > 0 { // likewise
			step.mib = min(step.mib, sequenceMiB)
		}
		options = append(options, fmt.Sprint("--mem=", step.mib))
	}
	valid = step.mib <= sequenceMiB && step.gpus <= sequenceGPUs
	if s.oneIn(6) && !perCPU { // the manual lists what Slurm does with both
		step.cpus, step.mib, step.gpus, step.awaitsGPUs, options = 0, 0, 0, 0, append(options, "--overlap")
		valid = valid && !slices.Contains(options, "--exclusive")
	}
	return step, options, valid
}

func (steps *sequenceSteps) fit(step sequenceStep) bool {
	step.gpus = max(step.gpus, step.awaitsGPUs)
	for _, other := range steps.running {
		step.cpus, step.mib, step.gpus = step.cpus+other.cpus, step.mib+other.mib, step.gpus+other.gpus
	}
	return step.cpus <= sequenceCPUs && step.mib <= sequenceMiB && step.gpus <= sequenceGPUs
}

// actOnSteps starts a step of a running job, or ends one.
func (s *sequence) actOnSteps(j *sequenceJob) {
	steps := j.steps
	if len(steps.running) > 0 && s.oneIn(4) {
		s.endStep(j)
		return
	}
	step, options, valid := s.newStep(steps)
	if valid && !steps.fit(step) && steps.waiting != nil {
		s.endStep(j)
		return
	}
	s.say("step %d %s %d %s", j.number, step.name, []int{0, 0, 0, 1, 7}[s.IntN(5)], strings.Join(options, " "))
	switch {
	case !valid:
		s.say("exited %s", step.name)
	case steps.fit(step):
		s.beginStep(steps, step)
	default:
		steps.waiting = &step
		s.say("waits %s", step.name)
	}
}

func (s *sequence) beginStep(steps *sequenceSteps, step sequenceStep) {
	steps.running = append(steps.running, step)
	s.say("began %s %d", step.name, step.tasks)
}

func (s *sequence) endStep(j *sequenceJob) {
	steps := j.steps
	at := s.IntN(len(steps.running))
	name := steps.running[at].name
	switch s.IntN(5) {
	case 0:
		s.say("signal_step %d %s", j.number, name)
	case 1:
		s.say("signal_step %d %s --signal=USR2", j.number, name)
	default:
		s.say(": >end.%s", name)
	}
	s.say("exited %s", name)
	steps.running = slices.Delete(steps.running, at, at+1)
	if steps.waiting != nil && steps.fit(*steps.waiting) {
		s.beginStep(steps, *steps.waiting)
		steps.waiting = nil
	}
	var names []string
	for _, step := range steps.running {
		names = append(names, step.name)
	}
	slices.Sort(names)
	s.say("listed %d %s", j.number, strings.Join(names, " "))
}

// finishSteps precedes the end of a job's run.
func (s *sequence) finishSteps(j *sequenceJob) {
	for j.steps != nil && len(j.steps.running) > 0 {
		s.endStep(j)
	}
}

// abandonSteps precedes a cancellation, which a waiting step would race with.
func (s *sequence) abandonSteps(j *sequenceJob) {
	if j.steps == nil {
		return
	}
	for j.steps.waiting != nil {
		s.endStep(j)
	}
	j.steps.running, j.steps.abandoned = nil, j.steps.running
	if len(j.steps.abandoned) > 0 {
		j.once = true // the manual lists what a requeue would do to DerivedExitCode
	}
}

// accountSteps ends a sequence. Whether a cancelled script can still log the end of a step is a race.
func (s *sequence) accountSteps(j *sequenceJob) {
	s.say("accounted %d", j.number)
	for _, step := range j.steps.abandoned {
		s.say("rm -f exit.%s", step.name)
	}
}
