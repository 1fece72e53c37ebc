package fsm

import "testing"

func TestNodeAdmitsOnlyItsNamespaces(t *testing.T) {
	for _, level := range []uint32{NodeNamespacesLevel - 1, NodeNamespacesLevel} {
		r := newRigAt(t, level)
		earlier := r.started(Shape{})
		r.node("w", func(n *Node) { n.FeatureLevel, n.Abilities = FeatureLevel, NodeNamespaces{"lab", "lab"}.Abilities() })
		r.reload()
		for _, name := range []string{"lab", "other", GradeNamespace} {
			r.ok(CmdPutNamespace, PutNamespace{Name: name})
		}
		for namespace, admitted := range map[string]bool{"": false, "other": false, "lab": true, GradeNamespace: true} {
			shape := Shape{Namespace: namespace}
			w := r.s.PlanView(0, 0).Workers[0]
			if w.Suits(&shape) != admitted || shape.Fits(w.Labels, w.Abilities) != admitted {
				t.Errorf("level %d: a task of %q lacks %b", level, namespace, w.Lacks(&shape))
			}
			asOlderReplicas := level < NodeNamespacesLevel
			if got := r.assign(r.submit(shape), 1, "w"); got != (admitted || asOlderReplicas) {
				t.Errorf("level %d: a task of %q started: %t", level, namespace, got)
			}
		}
		if state := r.task(earlier).State; state != Running {
			t.Errorf("level %d: the earlier task is %v", level, state)
		}
	}
}
