package worker

// StopTimeout says that the command has ended, so that what follows, such as storing
// its outputs, does not count against the run timeout.
func (r Run) StopTimeout() {
	if r.worker == nil {
		return
	}
	r.worker.mu.Lock()
	defer r.worker.mu.Unlock()
	r.attempt.exitedAt = r.worker.cfg.Now()
	if r.attempt.timeout != nil {
		r.attempt.timeout.Stop()
	}
}

// MayRetry reports, after StopTimeout, whether it is worth another try to store the
// attempt's result. It is until the attempt's tolerance (see fsm.Shape.LeaseExtension)
// has passed since the command ended, unless the result is no longer wanted.
func (r Run) MayRetry() bool {
	if r.worker == nil {
		return false
	}
	r.worker.mu.Lock()
	defer r.worker.mu.Unlock()
	a := r.attempt
	if a.unwanted {
		return false
	}
	tolerance := a.spec.Shape.LeaseExtension(0, 0, int64(a.exitedAt.Sub(a.beganAt)))
	return r.worker.cfg.Now().Sub(a.exitedAt) < tolerance
}
