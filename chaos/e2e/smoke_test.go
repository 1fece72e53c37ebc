package e2e

import (
	"testing"

	"holdfast/chaos/cluster"
)

// This cluster test has no mark, so that make test shows the product at work.
func TestTaskJobAndWorkspaceThroughALeaderKill(t *testing.T) {
	t.Parallel()
	ctx := bounded(t)
	c := start(t, ctx, cluster.Options{Env: []string{calm}})
	lead, others := leader(t, ctx, c)
	u := cliUser{t, ctx, program, scratch(t)}
	u.write("admin.token", c.AdminToken)
	u.run("config set prod --token-file admin.token --addr", others[0].Addr, "--ca-pin", c.CAPin)
	want := func(what, got, want string) {
		t.Helper()
		if got != want {
			t.Errorf("%s printed %q, want %q", what, got, want)
		}
	}

	u.write("in.txt", "one\ntwo\n")
	want("the task", u.run("run --input in.txt -- wc -l in.txt"), "2 in.txt")
	bystander := runOn(t, ctx, dial(t, c, others...), c, others[1], shell("bystander", forever))

	kill(t, lead)

	want("the job", u.run("run --array 1-3 -- sh -c", "echo $HOLDFAST_ARRAY_INDEX"), "1\n2\n3")
	u.run("workspace create dev --memory 64MiB")
	u.shell("dev", "echo kept >file")
	u.run("workspace stop dev")
	u.run("workspace start dev")
	want("the workspace", u.shell("dev", "cat file"), "kept")
	undisturbed(t, ctx, dial(t, c, others...), bystander.ID)
}
