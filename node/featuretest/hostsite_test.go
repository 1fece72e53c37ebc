package featuretest

import (
	"fmt"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"testing"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/node"
	"holdfast/node/nodetest"
)

// The host's own directory knows nobody, who is not in group 1.
func TestBoundGroupsAreComparedWithTheHosts(t *testing.T) {
	suite.Mark(t, suite.Full)
	programs := t.TempDir()
	t.Setenv("PATH", programs+":"+os.Getenv("PATH"))
	nobody := accessMust(user.Lookup("nobody"))(t)
	number := func(text string) uint32 { return uint32(accessMust(strconv.Atoi(text))(t)) }
	lab := &accountLab{loginNode: loginOn(t, nodetest.Start(t, 1)[0])}
	for _, kind := range []string{"checks", "trusts"} {
		nodetest.StartWorker(t, lab.Node, func(c *node.Config) {
			c.Labels = map[string]string{kind: "yes"}
			c.Sandbox.AccountUIDs, c.Sandbox.AccountGIDs = []string{nobody.Uid, "54321"}, []string{nobody.Gid, "1"}
			c.Sandbox.AccountCheckGroups = kind == "checks"
		})
	}
	lab.ada, _ = lab.user(t, "ada", "submitter")
	account := client.HostAccount{Name: "nobody", UID: number(nobody.Uid), GID: number(nobody.Gid), Groups: []client.HostGroup{{ID: 1}}, Home: "/nonexistent"}
	// The account leaves group 1 after it is bound. A group that it never had would count as an admin's addition.
	id := filepath.Join(programs, "id")
	workersMust(t, os.WriteFile(id, []byte("#!/bin/sh\necho "+nobody.Gid+" 1\n"), 0o755))
	lab.bind(t, account)
	workersMust(t, os.Remove(id))
	submit := func(kind string) string {
		spec := client.TaskSpec{Command: []string{"id", "-G"}, HostAccount: true, Constraints: []client.Constraint{{Key: kind, Op: "exists"}}}
		return accessMust(lab.ada.Submit(t.Context(), spec))(t).ID
	}
	awaitNamed := func(want bool) {
		t.Helper()
		nodetest.Eventually(t, func() error {
			problems := accessMust(lab.Admin.Cluster(t.Context()))(t).Problems
			if slices.ContainsFunc(problems, func(p client.ClusterProblem) bool { return slices.Contains(p.Subjects, "user:ada in group 1") }) != want {
				return fmt.Errorf("the problems are %+v", problems)
			}
			return nil
		})
	}
	lab.wantOutput(t, submit("checks"), nobody.Gid+"\n")
	lab.wantOutput(t, submit("trusts"), nobody.Gid+" 1\n")
	awaitNamed(true)

	account.Name, account.UID, account.Groups = "no-such-account", 54321, nil
	lab.bind(t, account)
	lab.awaitReason(t, submit("checks"), client.WaitOwner, "directory service")
	awaitNamed(false)
}

func (lab *accountLab) testLeaverPreemptsNothing(t *testing.T) {
	ctx := t.Context()
	var whole client.Resources
	for _, n := range accessMust(lab.Admin.Nodes(ctx))(t).Nodes {
		if n.Role == "worker" {
			whole.CPUMillis = n.CPUMillis
		}
	}
	filler := client.TaskSpec{Command: []string{"sleep", "600"}, Resources: whole, Preemptible: true, Constraints: nodetest.OnWorkers()}
	colleague := accessMust(lab.Admin.Submit(ctx, filler))(t).ID
	accessMust(lab.Admin.Exec(ctx, colleague, client.ExecRequest{Command: []string{"true"}}, nil))(t) // it waits for the start
	gate := accessMust(lab.Admin.Submit(ctx, client.TaskSpec{Command: []string{"true"}, Abilities: accessParked.Abilities}))(t).ID
	leaver, _ := lab.user(t, "lee", "submitter")
	lab.update(t, "lee", client.UserUpdate{HostAccount: &lab.account})
	step := client.StepSpec{TaskSpec: lab.spec("echo back"), AfterAny: []string{gate}}
	job := accessMust(leaver.SubmitJob(ctx, client.JobSpec{Steps: []client.StepSpec{step}}))(t).ID
	lab.update(t, "lee", client.UserUpdate{Disabled: new(true)})
	accessMust(lab.Admin.Cancel(ctx, gate))(t)

	awaitCause(t, lab.Node, "owner_lost_right", "user:lee is disabled")
	waiting := taskOfJob(t, lab.Admin, job, 0).ID
	lab.awaitReason(t, waiting, client.WaitOwner, "disabled")
	if task := accessMust(lab.Admin.Get(ctx, colleague))(t); task.State != "running" || task.Attempt != 1 {
		t.Errorf("the colleague's task is %s in attempt %d", task.State, task.Attempt)
	}
	if left := accessMust(lab.Admin.Leftovers(ctx, "lee"))(t); !left.Items[0].HostAccount {
		t.Errorf("the leftovers are %+v", left)
	}
	lab.update(t, "lee", client.UserUpdate{Disabled: new(false)})
	lab.wantOutput(t, waiting, "back\n")
	accessMust(lab.Admin.Cancel(ctx, colleague))(t)
}
