package taskspec

import (
	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/lib/display"
)

func convertOnLost(t *client.TaskSpec, s *fsm.Shape, f *problem.Faults) {
	if t.OnLost == "" {
		return
	}
	onLost, ok := display.Number[fsm.OnLost](display.OnLostNames, t.OnLost)
	if !ok {
		f.Add("on_lost", "is %.64q, want retry or fail", t.OnLost)
		return
	}
	s.OnLost, s.RetryChosen = onLost, onLost == fsm.OnLostRetry
}

// showOnLost leaves out the default, so that submitting the result again allows no more than the first time.
func showOnLost(s *fsm.Shape) string {
	if s.OnLost == fsm.OnLostRetry && !s.RetryChosen {
		return ""
	}
	return display.Name(display.OnLostNames, s.OnLost)
}

// explainFatalLoss adds to the result of a task that has failed instead of running again.
func explainFatalLoss(v *fsm.TaskView, r *client.TaskResult) {
	fatal := v.State == fsm.Failed && v.EndReason == fsm.EndLost && v.Result != nil && v.Lost < fsm.MaxLostAttempts
	if !fatal || v.Shape.IsSlurm() || v.Shape.IsWorkspace() || !fsm.MustNotRepeat(v.Shape, v.SpecBytes) {
		return
	}
	again := "submit it again"
	if job := v.Shape.Step.Job; job != 0 {
		again = "run 'holdfast job retry " + job.String() + "'"
	}
	advice := "it has --on-lost fail, so it did not run again: to repeat it, " + again
	if v.Shape.OnLost != fsm.OnLostFail {
		advice = "it did not run again, because it may have written to " + fsm.DescribeSharedState(v.Shape, v.SpecBytes) + ": check that, then " + again +
			". With --on-lost retry, a task runs again by itself"
		if v.Shape.HasServices && !v.Shape.StatelessServices && v.Shape.Step.Job != 0 {
			advice += "; a service step that a repeat cannot harm can say stateless: true"
		}
	}
	r.Message = advice
	if cause := v.Result.Message; cause != "" {
		r.Message = cause + "; " + advice
	}
}
