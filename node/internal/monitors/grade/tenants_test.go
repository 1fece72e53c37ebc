package grade_test

import (
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node"
	"holdfast/node/internal/monitors/grade"
)

func TestIdleNodeWithContainersMustAdmitOneTenant(t *testing.T) {
	suite.Mark(t, suite.Cluster, suite.RaceIfFull)
	t.Parallel()
	var file atomic.Pointer[node.Config]
	c, ctx := startCluster(t, 1, offerContainers, func(c *node.Config) {
		c.Reread = func() (node.Config, error) { return *file.Load(), nil }
		file.Store(new(*c))
	}), t.Context()
	run := grade.Feature.Of(c.host).StartRun(t)
	expect := func(check, status, text string) {
		t.Helper()
		if got := run(check, grade.Weakness{}); got.Status != status || !strings.Contains(got.Evidence+got.Fix, text) {
			t.Fatalf("got %+v, want %s with %q", got, status, text)
		}
	}
	admit := func(names ...string) {
		next := *file.Load()
		next.Namespaces = names
		file.Store(&next)
		must(c.Reload(ctx))
	}
	admit() // it returns once the node has announced its abilities
	for _, name := range []string{"lab", "shop"} {
		must(c.Admin.CreateNamespace(ctx, client.NamespaceRequest{Name: name}))
	}
	must(c.Admin.CreateToken(ctx, client.TokenRequest{Role: "submitter", Namespace: "lab"}))
	must(c.Admin.CreateToken(ctx, client.TokenRequest{Role: "viewer"}))
	must(c.Admin.CreateToken(ctx, client.TokenRequest{Role: "submitter", Namespace: "shop", TTL: client.Duration(time.Nanosecond)})) // it has expired
	must(c.Admin.CreateUser(ctx, client.UserRequest{Name: "bob", Role: "none", Password: "correct horse battery staple"}))
	expect("containers", client.CheckPassed, "")

	must(c.Admin.Bind(ctx, client.Binding{Subject: "user:bob", Role: "admin", Namespace: "shop"}))
	expect("containers", client.CheckFailed, "(lab, shop)")
	admit("lab", "shop")
	expect("containers", client.CheckFailed, "namespaces: [NAME]")
	admit("lab", "default")
	expect("containers", client.CheckPassed, "")
	expect("archives", client.CheckPassed, "") // its tasks run there

	admit()
	must(c.Admin.UpdateUser(ctx, "bob", client.UserUpdate{Disabled: new(true)}))
	expect("containers", client.CheckPassed, "")
}

func TestOnlyTheGradeSubmitsInItsNamespaces(t *testing.T) {
	suite.Mark(t, suite.Cluster, suite.RaceIfFull)
	t.Parallel()
	c, ctx := startCluster(t, 1), t.Context()
	grade.Feature.Of(c.host).StartRun(t)
	inGrade := must(client.New(client.Config{Addrs: []string{c.Addr()}, CAPin: c.CAPin, Token: c.Token(t, "submitter"), Namespace: fsm.GradeNamespace}))
	defer inGrade.Close()
	if _, err := inGrade.Submit(ctx, client.TaskSpec{Command: []string{"true"}}); err == nil || !strings.Contains(err.Error(), "only for the probes") {
		t.Errorf("a submitter's task in the grade's namespace gives %v", err)
	}
}
