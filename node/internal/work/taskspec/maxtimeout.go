package taskspec

import (
	"cmp"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/framework/problem"
)

// LimitTimeout holds a new task to its namespace's longest timeout. Admit does not, because
// it also sees workspaces, and stored work, which keeps its limit.
func (s *Admitter) LimitTimeout(spec *fsm.Spec, prefix string) *problem.Error {
	if s.Host == nil || s.Host.State == nil {
		return nil
	}
	n, _ := fsm.FindNamespace(s.Host.State, fsm.NamespaceName(spec.Shape.Namespace))
	spec.Shape.RunTimeout = cmp.Or(spec.Shape.RunTimeout, n.Quota.MaxTimeout)
	if n.Quota.ExceedsTimeout(spec.Shape.RunTimeout, n.Quota.MaxTimeout) {
		return timeoutTooLong(n, spec.Shape.RunTimeout, prefix+"timeouts.run")
	}
	return nil
}

// CheckNewTimeout refuses to raise the timeout of stored work beyond its namespace's longest.
func CheckNewTimeout(n fsm.Namespace, timeout, before time.Duration, prefix string) *problem.Error {
	if n.Quota.ExceedsTimeout(timeout, before) {
		return timeoutTooLong(n, timeout, prefix+"timeout")
	}
	return nil
}

func timeoutTooLong(n fsm.Namespace, timeout time.Duration, location string) *problem.Error {
	return problem.InvalidAt(location, "is %v, but namespace %s allows at most %v (its --max-timeout): give less; an operator can then raise it with 'holdfast job update --timeout'",
		timeout, n.Name, n.Quota.MaxTimeout)
}
