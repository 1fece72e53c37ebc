package lifecycle

import "time"

// Step returns what follows an event. One that means nothing in a state changes nothing.
func Step(l Life, event Event) (Life, []Effect) { return event.apply(l) }

func (l Life) to(next State, effects ...Effect) (Life, []Effect) {
	l.State = next
	l.Round++
	return l, effects
}

func (Opened) apply(l Life) (Life, []Effect) {
	if l.State != Opening {
		return l, nil
	}
	return l.to(Waiting)
}

func (Admitted) apply(l Life) (Life, []Effect) {
	if l.State != Waiting {
		return l, nil
	}
	return l.to(Starting)
}

func (s Started) apply(l Life) (Life, []Effect) {
	if l.State >= Running {
		return l, nil
	}
	l.Traits = Traits(s)
	return l.to(Running)
}

func (Enter) apply(l Life) (Life, []Effect) {
	if l.State < Running || l.Closed() || l.Ending.Cause == Request {
		return l, []Effect{Reject}
	}
	l.Sessions++
	if l.Ending.yieldsToSessions() {
		return l.giveUp(ErrInUse)
	}
	return l, nil
}

func (Leave) apply(l Life) (Life, []Effect) {
	l.Sessions--
	return l, nil
}

func (end End) apply(l Life) (Life, []Effect) {
	e := Ending(end)
	e.Evicted = e.Cause == Eviction
	inUse := e.yieldsToSessions() && l.Sessions > 0
	wouldLose := e.Cause.Optional() && !l.CanKeepMemory && !e.FilesOnly
	if l.State < Running || inUse || wouldLose {
		return l, []Effect{Reject}
	}
	if l.State == Stopping && e.Evicted {
		l.Ending.Evicted = true
		return l, []Effect{Kill, Confirm} // there is no time for the rest of its grace
	}
	if l.State >= Stopping {
		return l, []Effect{Confirm}
	}
	before := l.Ending
	l.Ending = before.merge(e)
	changed := l.Ending.Cause != before.Cause || l.Ending.Evicted != before.Evicted
	switch {
	case l.State == Storing && !l.Ending.Cause.Optional():
		return l.kill() // the final save stores the rest
	case l.Closed() || !changed:
		return l, nil
	case l.OnDisk && l.endsEvenUnsaved():
		return l.drain()
	}
	return l.to(Saving, SaveFiles)
}

func (Hurry) apply(l Life) (Life, []Effect) {
	if l.State == Storing {
		return l.kill()
	}
	if l.Ending.Cause >= Eviction {
		l.Ending.Settle = 0
		l.Ending.CallsUntil = time.Time{}
	}
	return l, nil
}

func (Reprieve) apply(l Life) (Life, []Effect) {
	if l.State != Draining || l.Ending.Cause != Eviction || !l.sparesCalls() {
		return l, nil
	}
	return l.giveUp(ErrInUse)
}

func (Sacrifice) apply(l Life) (Life, []Effect) {
	if !l.Ending.Evicted || !l.AwaitsCheckpoint() {
		return l, nil
	}
	l.Image = Sacrificed
	return l.kill()
}

func (Exited) apply(l Life) (Life, []Effect) {
	if l.State < Running || l.State >= Finishing {
		return l, nil
	}
	if !l.Closed() {
		l.Ending = Ending{}
	}
	return l.to(Finishing, Confirm, SaveFinal)
}

func (d Done) apply(l Life) (Life, []Effect) {
	if d.Round != l.Round {
		return l, nil
	}
	switch l.State {
	case Saving:
		return l.saved(d)
	case Draining:
		return l.drained(d)
	case Settling:
		return l.to(Checkpointing, Checkpoint)
	case Checkpointing:
		return l.checkpointed(d)
	case Storing:
		return l.stored(d)
	case Resuming:
		return l.resumed()
	case Finishing:
		return l.finished(d)
	}
	return l, nil
}

// endsEvenUnsaved reports whether a failed save cannot keep the workspace running. Except at
// a shutdown, that needs files which stay on the node's disk.
func (l Life) endsEvenUnsaved() bool {
	return l.Ending.Cause == Shutdown || l.OnDisk && (l.Ending.Cause == Request || l.Ending.Evicted)
}

func (l Life) sparesCalls() bool { return !l.Ending.CallsUntil.IsZero() }

func (l Life) saved(d Done) (Life, []Effect) {
	if d.Err != nil && !l.endsEvenUnsaved() {
		return l.giveUp(d.Err)
	}
	return l.drain()
}

func (l Life) drain() (Life, []Effect) {
	switch {
	case !l.KeepsMemory():
		return l.stop()
	case l.sparesCalls():
		return l.to(Draining, AwaitCalls)
	}
	return l.to(Settling, AwaitSessions)
}

func (l Life) drained(d Done) (Life, []Effect) {
	if d.InCall && l.Ending.yieldsToCalls() {
		return l.giveUp(ErrInUse)
	}
	if d.InCall {
		l.Ending.CallsUntil = time.Time{}
	}
	return l.to(Settling, AwaitSessions)
}

func (l Life) checkpointed(d Done) (Life, []Effect) {
	optional := l.Ending.Cause.Optional()
	switch {
	case d.Err != nil && optional:
		return l.resume(d.Err)
	case d.Err != nil:
		return l.stop()
	case d.InCall && d.Late && l.sparesCalls() && l.Ending.yieldsToCalls():
		return l.resume(ErrInUse)
	case d.InCall && !d.Late && l.sparesCalls():
		return l.resume(nil)
	}
	l.Image = Written
	if optional { // a full quota must not be found only after the kill
		return l.to(Storing, StoreMemory)
	}
	return l.kill()
}

func (l Life) stored(d Done) (Life, []Effect) {
	if d.Err != nil {
		return l.resume(d.Err)
	}
	return l.kill()
}

// resume undoes a checkpoint. Without a failure, the ending tries again.
func (l Life) resume(failure error) (Life, []Effect) {
	l.Image = NoImage
	l.Failure = failure
	return l.to(Resuming, Resume)
}

func (l Life) resumed() (Life, []Effect) {
	if l.Failure != nil && l.Ending.Cause < Eviction {
		return l.giveUp(l.Failure)
	}
	return l.drain()
}

func (l Life) finished(d Done) (Life, []Effect) {
	if d.Temporary && l.Image == Written {
		return l.to(Finishing, SaveFinal)
	}
	return l.to(Ended)
}

func (l Life) giveUp(failure error) (Life, []Effect) {
	l.Ending = Ending{}
	l.Failure = failure
	return l.to(Running, GiveUp)
}

func (l Life) stop() (Life, []Effect) { return l.to(Stopping, Stop, Confirm) }
func (l Life) kill() (Life, []Effect) { return l.to(Stopping, Kill, Confirm) }
