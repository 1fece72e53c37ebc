package fsm

import (
	"fmt"
	"testing"
)

func TestQuotaHoldsTasksBack(t *testing.T) {
	for _, name := range []string{"a", DefaultNamespace} {
		for _, quota := range []Quota{{QueuedTasks: 3, CPUMillis: 20}, {QueuedTasks: 3, MemoryBytes: 200}} {
			r := newLatestRig(t, Limits{})
			r.ok(CmdPutNamespace, PutNamespace{Name: name, Quota: quota, Update: name == DefaultNamespace})
			r.ok(CmdPutNamespace, PutNamespace{Name: "other"})
			shape := Shape{Namespace: ShapeNamespace(name), CPUMillis: 10, MemoryBytes: 100}
			a, b, c := r.submit(shape), r.submit(shape), r.submit(shape)
			for want, s := range map[Code]Shape{
				CodeQueueFull: shape, CodeNotFound: {Namespace: "missing"}, CodeInvalid: {Namespace: shape.Namespace, CPUMillis: 21, MemoryBytes: 201},
			} {
				if got := r.do(CmdSubmit, Submit{[]Submission{{Shape: s, Spec: spec(t, "x")}}}); got.Code != want {
					t.Errorf("submit %+v: %+v, want %v", s, got, want)
				}
			}
			if !r.assign(a, 1, "n1") || !r.assign(b, 1, "n1") || r.assign(c, 1, "n1") {
				t.Fatalf("quota %+v must run exactly two tasks", quota)
			}
			shape.Namespace = "other"
			free := r.submit(shape)
			for _, v := range []PlanView{r.s.PlanView(9, 1), r.s.Openings(9, 1)} {
				if len(v.Classes) != 1 || v.Classes[0].Tasks[0].ID != free {
					t.Errorf("a full namespace hides another: %+v", v.Classes)
				}
			}
			if r.report(a, 1, "n1", AttemptResult{Reason: EndExit}); !r.assign(c, 1, "n1") {
				t.Error("a finished task did not free its share")
			}
			restored := newLatestRig(t, Limits{})
			err := restored.restoreBackupOf(r)
			n, _ := FindNamespace(restored.s, name)
			if u := restored.s.NamespaceUsage(name); err != nil || n.Quota != quota || u != (NamespaceUsage{Queued: 2}) {
				t.Errorf("restored %+v with usage %+v: %v", n, u, err)
			}
		}
	}
}

func TestDeletedNamespaceLeavesNothing(t *testing.T) {
	r := newLatestRig(t, Limits{})
	for _, name := range []string{"a", "ab"} {
		r.ok(CmdPutNamespace, PutNamespace{Name: name})
		r.ok(CmdCreateToken, CreateToken{ID: name, Role: RoleViewer, Hash: [32]byte{1}, Terms: &TokenTerms{Namespace: name}})
		r.ok(CmdAddTokenUsage, AddTokenUsage{[]TokenUsage{{name, 2, 9}, {name, 3, 7}}})
		r.ok(CmdBind, Binding{"user:u", name, "admin"})
		id := r.submit(Shape{Namespace: name})
		r.assign(id, 1, "n1")
		if got := r.do(CmdDeleteNamespace, DeleteNamespace{name}); got.Code != CodeConflict {
			t.Fatalf("deleted with a running task: %+v", got)
		}
		r.ok(CmdCancel, Cancel{[]TaskID{id}})
	}
	r.ok(CmdDeleteNamespace, DeleteNamespace{"a"})
	r.report(1, 1, "n1", AttemptResult{Reason: EndCancelled})
	_, token := FindToken(r.s, "a")
	tasks, usage := r.s.List(Filter{}), TokenUsages.List(r.s, "")
	if token || Bindings.Len(r.s) != 1 || len(tasks) != 1 || tasks[0].Shape.Namespace != "ab" || len(usage) != 1 || usage[0] != (TokenUsage{"ab", 5, 9}) {
		t.Errorf("token %v, bindings %v, tasks %v, usage %v", token, Bindings.List(r.s, ""), tasks, usage)
	}
}

func TestTenantCannotUseUpTokensOrBindings(t *testing.T) {
	r := newLatestRig(t, Limits{Tokens: 10})
	token := func(id, namespace string) CreateToken {
		return CreateToken{ID: id, Role: RoleViewer, Hash: [32]byte{1}, Expires: r.now + 60*second, Terms: &TokenTerms{Namespace: namespace, Delegated: true}}
	}
	r.ok(CmdPutNamespace, PutNamespace{Name: "a"})
	r.ok(CmdCreateToken, token("1", "a"))
	for i := range maxBindings / tenantShare {
		r.ok(CmdBind, Binding{fmt.Sprint("user:", i), "a", "viewer"})
	}
	for namespace, want := range map[string]Code{"a": CodeConflict, DefaultNamespace: OK} {
		created, bound := r.do(CmdCreateToken, token(namespace, namespace)), r.do(CmdBind, Binding{"user:u", namespace, "viewer"})
		if created.Code != want || bound.Code != want {
			t.Errorf("in %s: %+v and %+v, want %v", namespace, created, bound, want)
		}
	}
	r.now += 60 * second
	r.ok(CmdCreateToken, token("after-expiry", "a"))
}

func TestNewTokensWaitForLevel2(t *testing.T) {
	r := newRig(t, Limits{})
	for c, passes := range map[CreateToken]bool{{Role: RoleAdmin}: true, {Role: RoleAuditor}: false, {Role: RoleAdmin, Terms: &TokenTerms{RatePerMinute: 1}}: false} {
		if got := r.s.Gate(cmd(t, CmdCreateToken, RequestID{}, c)); (got.Code == OK) != passes {
			t.Errorf("%+v at level 1: %+v", c, got)
		}
	}
}
