package manager

import (
	"cmp"
	"context"
	"slices"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/sandbox"
)

// Usage measures a job's tasks for a caller who may see them. It reads tasks for up to pageTime.
func (m *Manager) Usage(ctx context.Context, c *pipeline.Caller, j *fsm.Job, withTimeline bool) (client.JobUsage, error) {
	var out client.JobUsage
	mayRead := func(owner string) error {
		return m.Host.Pipeline.Check(c, "get-task", pipeline.Resource{Kind: "task", Owner: owner, Namespace: j.Plan.Namespace})
	}
	if err := mayRead(j.Owner); err != nil {
		return out, err
	}
	timed, cancel := context.WithTimeout(ctx, pageTime)
	defer cancel()
	line := newTimeline(j.SubmittedAt, cmp.Or(j.FinishedAt, m.Host.ClusterTime().UnixNano()))
	var slow slowest
	namespace, _ := fsm.FindNamespace(m.Host.State, j.Plan.Namespace)
	for i := range j.Plan.Steps {
		step := &j.Plan.Steps[i]
		var meter stepMeter
		var longest slowTask // of those that the meter times
		for position, t := range fsm.JobTasks(m.Host.State, fsm.StepRef{Job: j.ID, Step: i}, 0) {
			if timed.Err() != nil {
				out.Partial = true
				break
			}
			v, _ := m.FindTask(timed, j.Plan.Namespace, t.ID) // reported as Partial
			if v == nil || v.Owner != j.Owner && mayRead(v.Owner) != nil {
				out.Partial = true
				continue
			}
			meter.add(v)
			times, started := phasesOf(v, line.to)
			task := slowTask{v, times, step, position}
			measured := v.State == fsm.Succeeded && v.Result != nil
			if measured && (longest.TaskView == nil || v.Result.WallTime > longest.Result.WallTime) {
				longest = task
			}
			if started && !t.Reused {
				slow = slow.with(task)
			}
			if withTimeline && !t.Reused {
				line.add(step.Name, v)
			}
		}
		usage := meter.usage(step, j.Steps[i].State == fsm.Succeeded && !out.Partial)
		capSuggestedTimeout(&usage, client.Duration(namespace.Quota.MaxTimeout))
		if longest.TaskView != nil {
			usage.LongestTask, usage.LongestName = longest.ID.String(), m.taskLabel(ctx, j, step, longest.position)
		}
		out.Steps = append(out.Steps, usage)
	}
	for _, task := range slow {
		out.Slowest = append(out.Slowest, m.showSlow(ctx, j, task))
	}
	if withTimeline {
		out.Timeline = line.show()
	}
	return out, nil
}

// stepMeter collects the results of a step's tasks.
type stepMeter struct {
	times  []time.Duration // of those that succeeded
	memory []uint64        // likewise, over all their attempts
	needed uint64          // the least memory limit that fits all of those

	outOfMemory, timedOut int
	ranOut                bool   // a task that succeeded had too little memory or space, so its peak says little
	partlyMeasured        bool   // a task has resumed from attempts that are not on record
	killedAtBytes         uint64 // the highest limits at which tasks failed
	killedAfter           time.Duration
}

func (s *stepMeter) add(v *fsm.TaskView) {
	switch r := v.Result; {
	case v.State == fsm.Succeeded && r != nil:
		s.times = append(s.times, r.WallTime)
		peak := r.MemoryPeakBytes
		s.addAttempt(r.Outcome())
		for _, past := range v.Past {
			peak = max(peak, past.Result.MemoryPeakBytes)
			s.addAttempt(past.Result)
		}
		s.memory = append(s.memory, peak)
		s.partlyMeasured = s.partlyMeasured || v.UnrecordedBefore() > 0 && v.Resumes()
	case v.State == fsm.Failed && v.EndReason == fsm.EndOutOfMemory:
		s.outOfMemory++
		s.killedAtBytes = max(s.killedAtBytes, v.Shape.MemoryBytes)
	case v.State == fsm.Failed && v.EndReason == fsm.EndTimeout:
		s.timedOut++
		s.killedAfter = max(s.killedAfter, v.Shape.RunTimeout)
	}
}

func (s *stepMeter) addAttempt(r fsm.PastOutcome) {
	// An attempt that was killed for memory has the limit as its peak, and a later one may have had more.
	if r.Reason != fsm.EndOutOfMemory {
		s.ranOut = s.ranOut || r.Reached&(fsm.ReachedMemory|fsm.ReachedSpace) != 0
	}
	// The peak leaves out the inputs, and files may take half of the limit.
	s.needed = max(s.needed, r.MemoryPeakBytes+r.FilesInMemory, 2*r.FilesInMemory)
}

// usage suggests less memory only if every task was measured.
func (s *stepMeter) usage(step *fsm.StepPlan, complete bool) client.StepUsage {
	spec := step.Template()
	shape := spec.Shape
	out := client.StepUsage{
		Name: step.Name, Measured: len(s.times), MemoryBytes: int64(shape.MemoryBytes), Timeout: client.Duration(shape.RunTimeout),
		OutOfMemory: s.outOfMemory, TimedOut: s.timedOut,
	}
	complete = complete && !s.partlyMeasured
	var longest time.Duration
	if n := len(s.times); n > 0 {
		slices.Sort(s.times)
		slices.Sort(s.memory)
		longest = s.times[n-1]
		out.MedianSeconds, out.MaxSeconds = s.times[n/2].Seconds(), longest.Seconds()
		out.MedianMemoryBytes, out.MaxMemoryBytes = int64(s.memory[n/2]), int64(s.memory[n-1])
	}
	fitting := roundMemory(s.needed + s.needed/4)
	if spec.Runtime == fsm.RuntimeGVisor {
		fitting = max(fitting, sandbox.MinGuestMemoryBytes)
	}
	switch {
	case s.outOfMemory > 0:
		out.SuggestedMemoryBytes = int64(max(roundMemory(2*s.killedAtBytes), fitting))
	case s.ranOut: // its warning names the flag that helps
	case out.MaxMemoryBytes > out.MemoryBytes, complete && out.MaxMemoryBytes > 0 && fitting <= shape.MemoryBytes/2:
		out.SuggestedMemoryBytes = int64(fitting)
	}
	nearTimeout := shape.RunTimeout > 0 && longest > shape.RunTimeout-shape.RunTimeout/5
	if s.timedOut > 0 || nearTimeout {
		out.SuggestedTimeout = client.Duration(min(2*max(s.killedAfter, shape.RunTimeout), fsm.MaxDuration))
	}
	if s.areManyAndBrief() && gainsFromBatches(spec) && !fsm.MustNotRepeat(&shape, step.Spec) { // batches allow repeats
		out.SuggestedBatch = suggestedBatch
	}
	return out
}

// capSuggestedTimeout keeps a suggestion within the namespace's longest timeout, if it has one.
func capSuggestedTimeout(u *client.StepUsage, most client.Duration) {
	switch {
	case most == 0:
	case u.Timeout >= most:
		u.SuggestedTimeout = 0
	default:
		u.SuggestedTimeout = min(u.SuggestedTimeout, most)
	}
}

// A sandbox takes about 5 ms of CPU time, so batches matter only for many commands that take little more.
const (
	briefCommand   = 10 * time.Millisecond
	manyCommands   = 200
	suggestedBatch = 50
)

func (s *stepMeter) areManyAndBrief() bool {
	var sum time.Duration
	for _, t := range s.times {
		sum += t
	}
	return len(s.times) >= manyCommands && sum < briefCommand*time.Duration(len(s.times))
}

// gainsFromBatches is false for a spec that has batches, needs a sandbox for each task, or reuses them by default.
func gainsFromBatches(spec *fsm.Spec) bool {
	writesVolume := slices.ContainsFunc(spec.Shape.Volumes, func(v fsm.VolumeMount) bool { return v.Mode != fsm.VolumeReadOnly })
	hasStdin := len(spec.Stdin) > 0 || spec.StdinBlob != "" || spec.StdinWithheld
	hasProxy := len(spec.AllowHosts)+len(spec.Credentials)+len(spec.Services) > 0
	ownSandbox := writesVolume || hasStdin || hasProxy || spec.Scratch != nil || spec.CPUTimeLimit != 0 || spec.Shape.Gang.Size > 0
	newByDefault := len(spec.Mounts)+len(spec.Shape.Volumes) > 0 || spec.Shape.Devices != "" || spec.Runtime != "" || spec.DiskBytes > 0 || spec.Writable
	return spec.Shape.BatchSize <= 1 && !spec.Shape.Unbatched && !ownSandbox && newByDefault
}

// leastSuggestedBytes leaves space for a shell and a working directory.
const leastSuggestedBytes = 32 << 20

// roundMemory rounds up to a power of two, or one and a half times that.
func roundMemory(bytes uint64) uint64 {
	size := uint64(leastSuggestedBytes)
	for bytes = min(bytes, 1<<60); size < bytes; size *= 2 {
		if size+size/2 >= bytes {
			return size + size/2
		}
	}
	return size
}
