package fsm

import "slices"

// fields returns what the update sets, as values of StepLock.Field.
func (c *UpdateJob) fields() (names []string) {
	add := func(name string, set bool) {
		if set {
			names = append(names, name)
		}
	}
	add(lockHeld, c.Held != nil)
	add(lockTimeout, c.RunTimeout != 0)
	add(lockPriority, c.Priority != nil)
	add(lockMaxParallel, c.MaxParallel != nil)
	add(lockLostAfter, c.LostAfter != 0)
	add(lockCPUs, c.Limits.CPUMillis != 0)
	add(lockMemory, c.Limits.MemoryBytes != 0)
	add(lockDisk, c.Limits.DiskBytes != 0)
	add(lockDevices, c.Limits.Devices != "")
	return names
}

// settleLocks precedes the update of a step. An operator's update replaces the locks on the fields that
// it sets. Anybody else's may only repeat their values.
func (m *machine) settleLocks(j *Job, step int, c *UpdateJob) Result {
	if !c.Operator {
		return j.checkUpdate(step, c)
	}
	fields := c.fields()
	j.unlock(step, fields...)
	if c.Lock {
		for _, field := range fields {
			j.Locks = append(j.Locks, StepLock{Step: step, Field: field, By: m.Principal()})
		}
	}
	return Result{}
}

func (j *Job) checkUpdate(step int, c *UpdateJob) Result {
	if len(j.Locks) == 0 {
		return Result{}
	}
	plan := &j.Plan.Steps[step]
	lock, locked := j.findLock(step, lockMaxParallel)
	if locked && c.MaxParallel != nil && *c.MaxParallel != plan.MaxParallel {
		return lock.refusal(j.ID)
	}
	after := plan.Template()
	c.Change(after)
	return j.checkLocks(step, &plan.Template().Shape, &after.Shape)
}

// unlock leaves j.Locks a copy, which the caller may append to.
func (j *Job) unlock(step int, fields ...string) {
	j.Locks = slices.DeleteFunc(slices.Clone(j.Locks), func(l StepLock) bool { return l.Step == step && slices.Contains(fields, l.Field) })
}

// releaseEnded returns the spec of a finished step without its hold, so that a retry can run. A locked
// hold stays unless an operator releases that step. The result is then nil.
func (j *Job) releaseEnded(step int, c *UpdateJob) []byte {
	if _, locked := j.findLock(step, lockHeld); locked {
		if !c.Operator || !slices.Contains(c.Steps, step) {
			return nil
		}
		j.unlock(step, lockHeld)
	}
	spec := j.Plan.Steps[step].Template()
	spec.Shape.Held = false
	encoded, _ := Marshal(spec) // it was decoded from CBOR
	return encoded
}

// checkRerunLocks refuses new specs that change a locked field.
func (j *Job) checkRerunLocks(c *RerunJob) Result {
	if c.Operator || len(j.Locks) == 0 {
		return Result{}
	}
	for step, spec := range c.Specs {
		if len(spec) == 0 {
			continue
		}
		revised := StepPlan{Spec: spec}
		if r := j.checkLocks(step, &j.Plan.Steps[step].Template().Shape, &revised.Template().Shape); r.Code != OK {
			return r
		}
	}
	return Result{}
}
