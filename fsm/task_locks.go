package fsm

import "slices"

// StepLock says that only an operator may change a field of a step, or of the step's tasks.
type StepLock struct {
	Step  int    `cbor:"1,keyasint"`
	Field string `cbor:"2,keyasint"` // as in the API's update of a job
	By    string `cbor:"3,keyasint"`
}

// The values of StepLock.Field.
const (
	lockHeld        = "held"
	lockTimeout     = "timeout"
	lockPriority    = "priority"
	lockMaxParallel = "max_parallel"
	lockLostAfter   = "lost_after"
	lockCPUs        = "cpu_millis"
	lockMemory      = "memory_bytes"
	lockDisk        = "disk_bytes"
	lockDevices     = "devices"
)

// changedBetween reports whether two shapes differ in the locked field.
func (l StepLock) changedBetween(a, b *Shape) bool {
	switch l.Field {
	case lockHeld:
		return a.Held != b.Held
	case lockTimeout:
		return a.RunTimeout != b.RunTimeout
	case lockPriority:
		return a.Priority != b.Priority
	case lockLostAfter:
		return a.LostAfter != b.LostAfter
	case lockCPUs:
		return a.CPUMillis != b.CPUMillis
	case lockMemory:
		return a.MemoryBytes != b.MemoryBytes
	case lockDisk:
		return a.DiskBytes != b.DiskBytes
	case lockDevices:
		return a.Devices != b.Devices
	}
	return false
}

func (l StepLock) refusal(job JobID) Result {
	if l.Field == lockHeld {
		return refuse(CodeForbidden, "%s has locked the hold of job %s: ask an operator to release it", l.By, job)
	}
	return refuse(CodeForbidden, "%s has locked the %s of job %s: ask an operator to change it", l.By, l.Field, job)
}

func (j *Job) findLock(step int, field string) (StepLock, bool) {
	at := slices.IndexFunc(j.Locks, func(l StepLock) bool { return l.Step == step && l.Field == field })
	if at < 0 {
		return StepLock{}, false
	}
	return j.Locks[at], true
}

// checkLocks refuses a change to a locked field in the shape of a step, or of one of its tasks.
func (j *Job) checkLocks(step int, before, after *Shape) Result {
	for _, l := range j.Locks {
		if l.Step == step && l.changedBetween(before, after) {
			return l.refusal(j.ID)
		}
	}
	return Result{}
}

// checkTaskLocks is checkLocks for a task, which need not be a job's.
func (m *machine) checkTaskLocks(t *task, after *Shape) Result {
	j, _ := Jobs.Get(m, t.shape.Step.Job.Key())
	return j.checkLocks(t.shape.Step.Step, &t.shape.Shape, after)
}
