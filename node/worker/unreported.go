package worker

import "holdfast/fsm"

// Unreported returns, once Run has returned, the ends that no leader has confirmed and that the
// next incarnation should report. It leaves out what a restart implies anyway, which is a loss.
// A workspace's end is left out too, because its working copy records that.
func (w *Worker) Unreported() (reports []fsm.AttemptReport) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, a := range w.unreported {
		if a.spec.Workspace == "" && (a.unstarted || a.result.EndedByItself()) {
			reports = append(reports, a.report())
		}
	}
	return reports
}

func (a *attempt) report() fsm.AttemptReport {
	return fsm.AttemptReport{Task: a.key.Task, Attempt: a.key.Attempt, Result: a.result, Unstarted: a.unstarted}
}
