package featuretest

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/node"
	"holdfast/node/nodetest"
)

// accountLab is a server that offers nothing, and a worker that offers a home and a group's directory.
type accountLab struct {
	loginNode
	account client.HostAccount
	project string
	ada     *client.Client // a submitter with that account
}

func startAccountLab(t *testing.T) *accountLab {
	t.Helper()
	top := accessMust(filepath.EvalSymlinks(accessMust(os.MkdirTemp("", "lab"))(t)))(t)
	t.Cleanup(func() { os.RemoveAll(top) })
	lab := &accountLab{loginNode: loginOn(t, nodetest.Start(t, 1)[0]), project: top + "/project"}
	lab.account = client.HostAccount{Name: "ada", UID: 4001, GID: 4001, Groups: []client.HostGroup{{Name: "lab", ID: 4100}}, Home: top + "/homes/ada"}
	for _, err := range []error{
		os.Chmod(top, 0o755), os.MkdirAll(lab.account.Home+"/.config/holdfast", 0o755), os.Mkdir(lab.project, 0o755),
		os.WriteFile(lab.account.Home+"/.config/holdfast/config.yaml", []byte("token"), 0o644),
		os.Chown(lab.account.Home, 4001, 4001), os.Chmod(lab.account.Home, 0o700),
		os.Chown(lab.project, 0, 4100), os.Chmod(lab.project, fs.ModeSetgid|0o770),
	} {
		secretOK(t, err)
	}
	nodetest.StartWorker(t, lab.Node, func(c *node.Config) {
		c.Sandbox.AccountPaths, c.Sandbox.AccountHomes = []string{lab.project + ":rw"}, []string{top + "/homes:rw"}
		c.Sandbox.AccountUIDs, c.Sandbox.AccountGIDs = []string{"4000-4099"}, []string{"4000-4199"}
	})
	lab.ada, _ = lab.user(t, "ada", "submitter")
	lab.bind(t, lab.account)
	return lab
}

func (lab *accountLab) bind(t *testing.T, account client.HostAccount) {
	t.Helper()
	lab.update(t, "ada", client.UserUpdate{HostAccount: &account})
}

func (lab *accountLab) spec(script string) client.TaskSpec {
	return client.TaskSpec{
		Command: []string{"sh", "-c", script}, HostAccount: true,
		Mounts: []client.Mount{{Source: lab.account.Home, Writable: true}, {Source: lab.project, Target: "/lab", Writable: true}},
	}
}

func (lab *accountLab) wantOutput(t *testing.T, id, want string) {
	t.Helper()
	if result := accessMust(lab.Admin.Wait(t.Context(), id))(t).Result; result.Tail != want {
		t.Errorf("got %+v, want the output %q", result, want)
	}
}

func (lab *accountLab) awaitReason(t *testing.T, id, code, text string) {
	t.Helper()
	nodetest.Eventually(t, func() error {
		task := accessMust(lab.Admin.Get(t.Context(), id))(t)
		if why := task.WaitingFor; why == nil || why.Code != code || !strings.Contains(why.Text, text) {
			return fmt.Errorf("%s is %s and waits for %+v, want %s: %s", id, task.State, why, code, text)
		}
		return nil
	})
}

// guards P7
func TestHostAccount(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	lab := startAccountLab(t)
	t.Run("runs as its owner", lab.testRuns)
	t.Run("knows its colleagues' names", lab.testNames)
	t.Run("waits for a node", lab.testPlacement)
	t.Run("is closed to others", lab.testOthers)
	t.Run("guards distant inputs", lab.testDistantInputs)
	t.Run("is closed to an owner who has lost it", lab.testLostAccess)
	t.Run("preempts nothing for a leaver", lab.testLeaverPreemptsNothing)
	t.Run("follows its binding", lab.testChanges)
}

func (lab *accountLab) testNames(t *testing.T) {
	lab.user(t, "grace", "submitter")
	account := client.HostAccount{Name: "grace", UID: 4077, GID: 4077, Groups: []client.HostGroup{{Name: "optics", ID: 4177}}, Home: "/home/grace"}
	lab.update(t, "grace", client.UserUpdate{HostAccount: &account})
	secretOK(t, os.WriteFile(lab.project+"/hers", nil, 0o644))
	secretOK(t, os.Chown(lab.project+"/hers", 4077, 4177))
	spec := lab.spec(`echo $(stat -c '%U %G' /lab/hers) ~grace $(getent group 4077)`)
	lab.wantOutput(t, accessMust(lab.ada.Submit(t.Context(), spec))(t).ID, "grace optics /home/grace 4077:x:4077:\n")
}

func (lab *accountLab) testRuns(t *testing.T) {
	ctx := t.Context()
	personal := lab.Client(t, accessMust(lab.ada.CreatePersonalToken(ctx, client.PersonalTokenRequest{}))(t).Secret)
	if got := accessMust(personal.WhoAmI(ctx))(t).HostAccount; got == nil || got.Home != lab.account.Home {
		t.Fatalf("whoami gives the account %+v", got)
	}
	spec := lab.spec(`echo a > /lab/out && echo b > ~/out && echo $USER $(id -Gn) $(ls ~/.config/holdfast)`)
	lab.wantOutput(t, accessMust(personal.Submit(ctx, spec))(t).ID, "ada 4001 lab\n")
	for name, group := range map[string]uint32{lab.project + "/out": 4100, lab.account.Home + "/out": 4001} {
		if st := accessMust(os.Stat(name))(t).Sys().(*syscall.Stat_t); st.Uid != 4001 || st.Gid != group {
			t.Errorf("%s belongs to %d:%d", name, st.Uid, st.Gid)
		}
	}

	loginWant(t, client.CodeGrantDenied, loginErr(lab.Admin.Submit(ctx, spec)))
	spec.HostAccount = false
	loginWant(t, client.CodeGrantDenied, loginErr(lab.ada.Submit(ctx, spec)))
	spec.Constraints = nodetest.OnWorkers()
	task := accessMust(lab.Admin.Wait(ctx, accessMust(lab.Admin.Submit(ctx, spec))(t).ID))(t)
	mcpContains(t, task.Result.Message, "is not granted here", "--host-account")

	accessMust(lab.Admin.ReplacePolicy(ctx, fmt.Sprintf(`forbid (principal, action == Action::"write", resource in Path::%q);`, lab.project)))(t)
	loginWant(t, client.CodeGrantDenied, loginErr(lab.ada.Submit(ctx, lab.spec("true"))))
	accessMust(lab.Admin.ReplacePolicy(ctx, ""))(t)
}

func (lab *accountLab) testPlacement(t *testing.T) {
	waits := func(spec client.TaskSpec, why string) {
		t.Helper()
		id := accessMust(lab.ada.Submit(t.Context(), spec))(t).ID
		lab.awaitReason(t, id, client.WaitNoNode, why)
		accessMust(lab.ada.Cancel(t.Context(), id))(t)
	}
	spec := lab.spec("true")
	spec.Mounts = []client.Mount{{Source: "/srv/other"}}
	waits(spec, "/srv/other in sandbox.account_paths")

	changed := lab.account
	changed.Groups = []client.HostGroup{{ID: 4200}}
	lab.bind(t, changed)
	waits(lab.spec("true"), "group 4200 in sandbox.account_gids")
	lab.bind(t, lab.account)
}

func (lab *accountLab) testOthers(t *testing.T) {
	ctx := t.Context()
	operator, _ := lab.user(t, "otto", "operator")
	upload := func(text string) []client.Input {
		return []client.Input{{Name: "run.sh", Blob: accessMust(lab.ada.Upload(ctx, nil, blob.Bytes([]byte(text))))(t)[0].Digest}}
	}
	finished := func(job *client.Job, err error) string {
		t.Helper()
		return accessMust(lab.ada.WaitJob(ctx, accessMust(job, err)(t).ID, nil))(t).ID
	}
	plain := client.TaskSpec{Command: []string{"true"}, Inputs: upload("true")}
	first := finished(lab.ada.SubmitJob(ctx, client.JobSpec{Steps: []client.StepSpec{{TaskSpec: plain}}}))
	replace := client.JobRerun{All: true, Inputs: upload("cat ~/out")}
	finished(lab.Admin.RerunJob(ctx, first, replace))

	spec := lab.spec("sh run.sh")
	spec.Inputs = plain.Inputs
	second := finished(lab.ada.SubmitJob(ctx, client.JobSpec{Steps: []client.StepSpec{{TaskSpec: spec, Needs: []string{first}}}}))
	for _, other := range []*client.Client{operator, lab.Admin} {
		loginWant(t, client.CodeForbidden, loginErr(other.RerunJob(ctx, second, replace)))
		loginWant(t, client.CodeForbidden, loginErr(other.RerunJob(ctx, first, replace)))
	}
	finished(operator.RerunJob(ctx, second, client.JobRerun{All: true}))
	finished(lab.ada.RerunJob(ctx, second, replace))
	if state := accessMust(lab.ada.Job(ctx, second))(t).State; state != "succeeded" {
		t.Errorf("the owner's rerun has %s", state)
	}

	schedule := client.ScheduleSpec{Name: "yearly", Job: client.JobSpec{Steps: []client.StepSpec{{TaskSpec: spec}}}}
	schedule.Cron = "0 0 29 2 *"
	accessMust(lab.ada.CreateSchedule(ctx, schedule))(t)
	loginWant(t, client.CodeForbidden, loginErr(operator.RunSchedule(ctx, "yearly")))
	finished(lab.ada.RunSchedule(ctx, "yearly"))

	running := accessMust(lab.ada.Submit(ctx, lab.spec("sleep 600")))(t).ID
	id := client.ExecRequest{Command: []string{"id", "-u"}}
	if result := accessMust(lab.ada.Exec(ctx, running, id, nil))(t); string(result.Stdout) != "4001\n" {
		t.Errorf("exec gave %+v", result)
	}
	loginWant(t, client.CodeGrantDenied, loginErr(lab.Admin.Exec(ctx, running, id, nil)))
	loginWant(t, client.CodeGrantDenied, loginErr(lab.Admin.DialTask(ctx, running, 8888)))
	moved := accessMust(lab.Admin.TransferOwned(ctx, client.LeftoverTransfer{Owner: "user:ada", To: "user:otto", Kinds: []string{"task", "schedule"}}))(t)
	if moved.Failed != 2 {
		t.Errorf("the transfer gave %+v", moved)
	}
	accessMust(operator.Cancel(ctx, running))(t)

	asking := client.TaskSpec{HostAccount: true}
	loginWant(t, client.CodeInvalid, loginErr(lab.ada.CreateWorkspace(ctx, client.WorkspaceRequest{Name: "w", Spec: new(asking)})))
	loginWant(t, client.CodeInvalid, loginErr(lab.ada.CreateTemplate(ctx, client.TemplateRequest{Name: "w", Spec: new(asking)})))

	// A role that manages users neither binds accounts nor takes one over.
	actions := []string{"update-user"}
	for _, role := range accessMust(lab.Admin.Roles(ctx))(t).Roles {
		if role.Name == "submitter" {
			actions = append(actions, role.Actions...)
		}
	}
	accessMust(lab.Admin.CreateRole(ctx, client.RoleRequest{Name: "helpdesk", Actions: actions}))(t)
	helpdesk := lab.Client(t, accessToken(t, lab.Admin, client.TokenRequest{Role: "helpdesk"}).Secret)
	lab.user(t, "bob", "submitter")
	reset := client.UserUpdate{Password: new(loginPassword + " again")}
	accessMust(helpdesk.UpdateUser(ctx, "bob", reset))(t)
	loginWant(t, client.CodeForbidden, loginErr(helpdesk.UpdateUser(ctx, "ada", reset)))
	loginWant(t, client.CodeForbidden, loginErr(helpdesk.UpdateUser(ctx, "bob", client.UserUpdate{HostAccount: &lab.account})))
}

// An input reaches the account through any number of jobs that have none.
func (lab *accountLab) testDistantInputs(t *testing.T) {
	ctx := t.Context()
	inputs := []client.Input{{Name: "data", Blob: accessMust(lab.ada.Upload(ctx, nil, blob.Bytes([]byte("a"))))(t)[0].Digest}}
	finish := func(spec client.TaskSpec, needs ...string) string {
		job := accessMust(lab.ada.SubmitJob(ctx, client.JobSpec{Steps: []client.StepSpec{{TaskSpec: spec, Needs: needs}}}))(t)
		return accessMust(lab.ada.WaitJob(ctx, job.ID, nil))(t).ID
	}
	plain := client.TaskSpec{Command: []string{"true"}, Inputs: inputs}
	first := finish(plain)
	finish(lab.spec("true"), finish(plain, first))
	loginWant(t, client.CodeForbidden, loginErr(lab.Admin.RerunJob(ctx, first, client.JobRerun{All: true, Inputs: inputs})))
}

func (lab *accountLab) testLostAccess(t *testing.T) {
	running := accessMust(lab.ada.Submit(t.Context(), lab.spec("sleep 600")))(t).ID
	withoutGroup := lab.account
	withoutGroup.Groups = nil
	for name, loss := range map[string]client.UserUpdate{"a group": {HostAccount: &withoutGroup}, "the account": {RemoveHostAccount: true}} {
		t.Run(name, func(t *testing.T) {
			defer lab.bind(t, lab.account)
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			streams := &client.ExecStreams{Started: func(string) { lab.update(t, "ada", loss) }}
			result, err := lab.ada.Exec(ctx, running, client.ExecRequest{Command: []string{"sleep", "600"}}, streams)
			if ctx.Err() != nil || err == nil && result.ExitCode == 0 {
				t.Errorf("an open command was not ended: %+v, %v", result, err)
			}
			loginWant(t, client.CodeGrantDenied, loginErr(lab.ada.Exec(t.Context(), running, client.ExecRequest{Command: []string{"id"}}, nil)))
			loginWant(t, client.CodeGrantDenied, loginErr(lab.ada.DialTask(t.Context(), running, 8888)))
		})
	}
	accessMust(lab.ada.Cancel(t.Context(), running))(t)
}

func (lab *accountLab) testChanges(t *testing.T) {
	ctx := t.Context()
	// held returns a job whose one task is queued, and a function that lets it start.
	held := func() (release func() string) {
		gate := accessMust(lab.Admin.Submit(ctx, client.TaskSpec{Command: []string{"true"}, Abilities: accessParked.Abilities}))(t).ID
		spec := client.TaskSpec{Command: []string{"id", "-G"}, HostAccount: true}
		job := accessMust(lab.ada.SubmitJob(ctx, client.JobSpec{Steps: []client.StepSpec{{TaskSpec: spec, AfterAny: []string{gate}}}}))(t).ID
		return func() (id string) {
			accessMust(lab.Admin.Cancel(ctx, gate))(t)
			nodetest.Eventually(t, func() error {
				for task, err := range lab.Admin.JobTasks(ctx, job) {
					id = task.ID
					return err
				}
				return fmt.Errorf("job %s has no task yet", job)
			})
			return id
		}
	}
	fewerGroups, otherUser, removed, deleted := held(), held(), held(), held()

	changed := lab.account
	changed.Groups = []client.HostGroup{{ID: 4150}}
	lab.bind(t, changed)
	lab.wantOutput(t, fewerGroups(), "4001\n")

	changed.UID++
	lab.bind(t, changed)
	lab.awaitReason(t, otherUser(), client.WaitOwner, "has changed")
	awaitCause(t, lab.Node, "owner_lost_right", "host account")

	lab.update(t, "ada", client.UserUpdate{RemoveHostAccount: true})
	waiting := removed()
	lab.awaitReason(t, waiting, client.WaitOwner, "no longer bound")
	loginWant(t, client.CodeGrantDenied, loginErr(lab.ada.RunSchedule(ctx, "yearly")))

	lab.bind(t, lab.account)
	lab.wantOutput(t, waiting, "4001 4100\n")

	secretOK(t, lab.Admin.DeleteUser(ctx, "ada"))
	namesake, _ := lab.user(t, "ada", "submitter")
	loginWant(t, client.CodeGrantDenied, loginErr(namesake.Submit(ctx, lab.spec("true"))))
	lab.bind(t, lab.account)
	lab.awaitReason(t, deleted(), client.WaitOwner, "deleted")
}
