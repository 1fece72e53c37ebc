package fsm

import (
	"fmt"
	"slices"
	"testing"
	"time"
)

// guards P8
func TestOnlyItsOwnerOrAnOperatorReplacesOrDeletesAThing(t *testing.T) {
	r := newLatestRig(t, Limits{})
	const ns = DefaultNamespace
	blob := r.putChunk(ns, "a", 1)
	template := func(owner string) Template { return Template{Namespace: ns, Name: "t", Owner: owner} }
	image := func(owner string) ImportedImage {
		return ImportedImage{Namespace: ns, Name: "i", Owner: owner, Blob: blob}
	}
	r.openDev()
	r.play(
		turn{"a template", CmdReplaceTemplate, ReplaceTemplate{Template: template("ann")}, OK},
		turn{"its name again", CmdCreateTemplate, template("ann"), CodeExists},
		turn{"its owner's next", CmdReplaceTemplate, ReplaceTemplate{Template: template("ann")}, OK},
		turn{"somebody else's", CmdReplaceTemplate, ReplaceTemplate{Template: template("bob")}, CodeConflict},
		turn{"an operator's", CmdReplaceTemplate, ReplaceTemplate{template("bob"), true}, OK},
		turn{"its former owner's deletion", CmdDeleteTemplate, DeleteTemplate{ns, "t", "ann"}, CodeNotFound},
		turn{"its owner's", CmdDeleteTemplate, DeleteTemplate{ns, "t", "bob"}, OK},
		turn{"another template", CmdCreateTemplate, template("ann"), OK},
		turn{"an operator's deletion", CmdDeleteTemplate, DeleteTemplate{ns, "t", ""}, OK},
		turn{"a second one", CmdDeleteTemplate, DeleteTemplate{ns, "t", ""}, CodeNotFound},

		turn{"an image", CmdSetImage, SetImage{Image: image("ann")}, OK},
		turn{"somebody else's", CmdSetImage, SetImage{Image: image("bob")}, CodeConflict},
		turn{"an operator's", CmdSetImage, SetImage{image("bob"), true}, OK},
		turn{"its former owner gives up its name", CmdForgetImage, ForgetImage{ns, "i", "ann"}, CodeConflict},
		turn{"an operator does", CmdForgetImage, ForgetImage{ns, "i", ""}, OK},

		turn{"a save", CmdPutWorkspaceSave, WorkspaceSave{Namespace: ns, Name: "s", Owner: "ann", Blob: blob}, OK},
		turn{"renewing it like a build's", CmdRenewBuildSave, RenewBuildSave{ns, "s"}, CodeNotFound},
		turn{"somebody else's deletion", CmdDeleteWorkspaceSave, DeleteWorkspaceSave{ns, "s", "bob"}, CodeNotFound},
		turn{"its owner's", CmdDeleteWorkspaceSave, DeleteWorkspaceSave{ns, "s", "ann"}, OK},
		turn{"another save", CmdPutWorkspaceSave, WorkspaceSave{Namespace: ns, Name: "s", Owner: "ann", Blob: blob}, OK},
		turn{"an operator's deletion", CmdDeleteWorkspaceSave, DeleteWorkspaceSave{ns, "s", ""}, OK},

		turn{"somebody else's workspace", CmdDeleteWorkspace, DeleteWorkspace{ns, "dev", "user:bob"}, CodeNotFound},
		turn{"its stop", CmdCancel, Cancel{[]TaskID{1}}, OK},
		turn{"a transfer from somebody else", CmdTransferWorkspace, TransferWorkspace{Key: devKey, Task: 1, From: "user:bob", To: "user:eve"}, CodeConflict},
		turn{"a transfer of another spec", CmdTransferWorkspace, TransferWorkspace{Key: devKey, Task: 2, From: "user:alice", To: "user:eve"}, CodeConflict},
		turn{"a transfer to its owner", CmdTransferWorkspace, TransferWorkspace{Key: devKey, Task: 1, From: "user:alice", To: "user:alice"}, OK},
		turn{"their start", CmdStartWorkspace, r.startCommand("user:alice", 1), OK},
		turn{"their deletion", CmdDeleteWorkspace, DeleteWorkspace{ns, "dev", "user:alice"}, OK},
	)
}

func TestTransferOfAWorkspaceKeepsGrantsUnlessItDropsThem(t *testing.T) {
	for _, drop := range []bool{false, true} {
		r := newJobRig(t, Limits{})
		id := r.suspendDev()
		w := r.dev()
		for _, owner := range []string{"alice", "eve"} {
			r.ok(CmdPutWorkspaceSave, WorkspaceSave{Namespace: DefaultNamespace, Name: owner, Owner: "user:" + owner, Workspace: "dev", Blob: w.Blob, Spec: w.State.Spec, Memory: "image"})
		}
		r.ok(CmdTransferWorkspace, TransferWorkspace{Key: devKey, Task: id, From: "user:alice", To: "user:bob", DropGrants: drop})
		saves, after := WorkspaceSaves.List(r.s, ""), r.dev()
		dropped := []bool{saves[0].Memory == "", !slices.Equal(saves[0].Spec, w.State.Spec), !after.Asleep(), len(after.Spec().AllowHosts) == 0}
		if slices.Contains(dropped, !drop) || saves[1].Owner != "user:eve" || after.Suspended() {
			t.Errorf("drop %v: %v, and the saves are %+v", drop, dropped, saves)
		}
	}
}

// guards P8
func TestTransferMovesOnlyWhatIsStillItsOwnersInItsNamespace(t *testing.T) {
	r := newSessionRig(t)
	r.setQuota("team", Quota{})
	r.addUser(User{Name: "heir"})
	r.issue("bot", "user:heir")
	r.issue("others", "user:other")
	r.ok(CmdCreateVolume, CreateVolume{Namespace: DefaultNamespace, Name: "alices"})
	r.as("user:u", CmdCreateVolume, CreateVolume{Namespace: DefaultNamespace, Name: "own"})
	r.submitAs("user:u")
	r.ok(CmdCancel, Cancel{[]TaskID{1}})
	r.submitAs("user:u")
	r.ok(CmdStartWorkspace, r.startCommand("user:u", 0))
	r.as("user:u", CmdSubmitJob, SubmitJob{Plan: planOf(r.step("a", 2))})
	r.ok(CmdCancel, Cancel{[]TaskID{4}})
	for name, c := range map[string]struct {
		kind      OwnedKind
		namespace string
		id, to    string
		want      Code
	}{
		"somebody else's volume":     {OwnedVolume, DefaultNamespace, "alices", "user:heir", OK},
		"somebody else's token":      {OwnedToken, "", "others", "user:heir", OK},
		"a finished task":            {OwnedTask, DefaultNamespace, "t1", "user:heir", OK},
		"a task of another tenant":   {OwnedTask, "team", "t2", "user:heir", OK},
		"a workspace's task":         {OwnedTask, DefaultNamespace, "t3", "user:heir", OK},
		"a job of another tenant":    {OwnedJob, "team", "j1", "user:heir", OK},
		"to a group":                 {OwnedTask, DefaultNamespace, "t2", "group:heir", CodeNotFound},
		"to a token that is gone":    {OwnedTask, DefaultNamespace, "t2", "token:gone", CodeNotFound},
		"a token to a token":         {OwnedToken, "", "others", "token:bot", CodeNotFound},
		"a kind that it cannot move": {OwnedWorkspace, DefaultNamespace, "dev", "user:heir", CodeInvalid},
	} {
		if got := r.do(CmdTransferOwned, TransferOwned{c.kind, c.namespace, []string{c.id}, "user:u", c.to}); got.Code != c.want || got.Count > 0 {
			t.Errorf("%s: %+v", name, got)
		}
	}
	r.ok(CmdTransferOwned, TransferOwned{OwnedVolume, DefaultNamespace, []string{"own"}, "user:u", "token:bot"})
	r.ok(CmdTransferOwned, TransferOwned{OwnedJob, DefaultNamespace, []string{"j1"}, "user:u", "token:bot"})
	r.wantOwned("token:bot", "[volume own job j1 task t5]")
	r.wantOwned("user:u", "[workspace dev task t2]")
	if got := r.task(4).Owner; got != "user:u" {
		t.Errorf("a finished task now belongs to %s", got)
	}
}

func TestTransferEndsOnlyAWaitForTheOwner(t *testing.T) {
	for code, ends := range map[string]bool{WaitForOwner: true, "registry": false} {
		r := newSessionRig(t)
		id := r.submit(Shape{})
		r.assign(id, 1, "n1")
		r.ok(CmdPostponeAttempt, PostponeAttempt{Task: id, Attempt: 1, Message: "m", Code: code})
		r.report(id, 1, "n1", AttemptResult{Reason: EndCancelled})
		r.ok(CmdTransferOwned, TransferOwned{OwnedTask, DefaultNamespace, []string{"t1"}, "alice", "user:u"})
		if v := r.task(id); (v.RetryAt == 0) != ends || v.Postponed() != "m" {
			t.Errorf("%s: %+v", code, v)
		}
	}
}

func TestWhatTheInventoryCallsActive(t *testing.T) {
	r := newSessionRig(t)
	r.node("w", func(n *Node) { n.FeatureLevel = FeatureLevel })
	r.setQuota("team", Quota{})
	slept := r.suspendDev()
	r.submitWorkspace("runs", Shape{})
	r.ok(CmdCancel, Cancel{[]TaskID{r.submitWorkspace("stopped", Shape{})}})
	r.submit(Shape{Namespace: "team"})
	r.issue("ci", "user:u", withTerms(TokenTerms{Namespace: "team"}), func(c *CreateToken) { c.Expires = r.now + oneHour })
	r.ok(CmdCreateToken, CreateToken{ID: "once", Role: RoleNode, Hash: [32]byte{2}, Uses: 1})
	r.ok(CmdCreateSession, testSession(1))
	invitation := &Invitation{By: "user:u", Expires: r.now + oneHour}
	r.addUser(User{Name: "guest", Invitation: invitation})
	r.addUser(User{Name: "barred", Invitation: invitation, Disabled: true})
	want := func(f InventoryFilter, after time.Duration, want string) {
		t.Helper()
		var got []string
		for o := range r.s.Inventory(f, r.now+int64(after)) {
			if o.Active {
				got = append(got, string(o.Kind)+" "+o.ID)
			}
		}
		if fmt.Sprint(got) != want {
			t.Errorf("%+v after %v: %v, want %s", f, after, got, want)
		}
	}
	access := InventoryFilter{Kinds: []OwnedKind{OwnedSession, OwnedToken, OwnedInvitation}}
	want(access, 0, "[session "+testSession(1).Session.ID+" token ci token join token once invitation guest]")
	want(InventoryFilter{Namespace: "team"}, 0, "[token ci task t4]")
	want(InventoryFilter{Namespace: DefaultNamespace}, 0, "[workspace dev workspace runs]")
	r.ok(CmdSpendJoinToken, SpendJoinToken{"once"})
	r.updateDev(UpdateWorkspace{StayStopped: slept})
	want(InventoryFilter{}, 24*time.Hour, "[token join workspace runs task t4]")
	r.play(
		turn{"a spent join token", CmdSpendJoinToken, SpendJoinToken{"once"}, CodeNotFound},
		turn{"an API token", CmdSpendJoinToken, SpendJoinToken{"ci"}, CodeNotFound},
	)
}

func TestSecretIsForWorkThatWasAdmittedAfterItWasSet(t *testing.T) {
	s := StoredSecret{Versions: []SecretVersion{{CreatedAt: 1}, {CreatedAt: 5}}, Readers: []string{"ann"}}
	if !s.SetWhileEntitled("bob", 5) || s.SetWhileEntitled("bob", 4) || !s.SetWhileEntitled("ann", 4) {
		t.Errorf("%+v", s)
	}
}

// guards P8
func TestUsersSecretsAndRolesAreTakenOnce(t *testing.T) {
	r := newSessionRig(t)
	user := func(name, issuer, subject string) PutUser {
		return PutUser{User: User{Name: name, Revision: "1", Role: "runner", Issuer: issuer, Subject: subject, Credentials: Sealed{KeyID: "k"}}}
	}
	elsewhere := putSecret("x", 1, "k", "v")
	elsewhere.Namespace = "gone"
	r.ok(CmdPutRole, PutRole{Role: CustomRole{"runner", []string{"submit-task"}}})
	r.ok(CmdPutRole, PutRole{Role: CustomRole{"unused", []string{"submit-task"}}})
	r.play(
		turn{"an identity", CmdPutUser, user("a", "idp", "1"), OK},
		turn{"the same for another user", CmdPutUser, user("b", "idp", "1"), CodeExists},
		turn{"another subject", CmdPutUser, user("b", "idp", "2"), OK},
		turn{"another provider", CmdPutUser, user("c", "other", "1"), OK},
		turn{"deleting their role", CmdDeleteRole, DeleteRole{"runner"}, CodeConflict},
		turn{"deleting another", CmdDeleteRole, DeleteRole{"unused"}, OK},
		turn{"deleting nobody", CmdDeleteUser, DeleteUser{Name: "nobody"}, CodeNotFound},
		turn{"a secret", CmdPutSecrets, putSecret("x", 1, "k", "v"), OK},
		turn{"the same version", CmdPutSecrets, putSecret("x", 1, "k", "w"), CodeExists},
		turn{"a name with a slash", CmdPutSecrets, putSecret("a/b", 1, "k", "v"), CodeInvalid},
		turn{"no namespace", CmdPutSecrets, elsewhere, CodeNotFound},
		turn{"deleting no secret", CmdDeleteSecret, DeleteSecret{DefaultNamespace, "y"}, CodeNotFound},
		turn{"uses", CmdRecordSecretUses, RecordSecretUses{[]SecretUse{{"default/x", 2}, {"default/y", 1}}}, OK},
	)
	if got := Secrets.List(r.s, ""); len(got) != 1 || got[0].Uses != 2 {
		t.Errorf("%+v", got)
	}
}

// guards P8
func TestChangeOfAUserKeepsOnlyTheSessionThatMadeIt(t *testing.T) {
	for _, stepUp := range []bool{false, true} {
		r := newSessionRig(t)
		kept := testSession(1)
		r.ok(CmdCreateSession, kept)
		r.ok(CmdCreateSession, testSession(2))
		r.ok(CmdCountFailure, CountFailure{"u", 1, time.Hour})
		changed := User{Name: "u", Revision: "2", Epoch: "2", Credentials: Sealed{KeyID: "k"}}
		r.ok(CmdPutUser, PutUser{User: changed, IfRevision: "1", KeepSession: kept.Session.ID, StepUp: stepUp, Unlock: stepUp})
		r.ok(CmdEndSessions, EndSessions{IDs: []string{kept.Session.ID}, IfExpired: true})
		if got := SessionsOf(r.s, "u"); len(got) != 1 || got[0].ID != kept.Session.ID || (got[0].StepUpAt != 0) != stepUp || LockedOut(r.s, "u", r.now) == stepUp {
			t.Fatalf("step-up and unlock %v: %+v", stepUp, got)
		}
		r.ok(CmdEndSessions, EndSessions{IDs: []string{kept.Session.ID}})
		if Sessions.Len(r.s) > 0 {
			t.Error("it outlasts a sign-out")
		}
	}
}

// guards P14
func TestNamespaceReachesNothingOfAnother(t *testing.T) {
	r := newJobRig(t, Limits{})
	r.setQuota("team", Quota{})
	theirs := r.started(Shape{Namespace: "team"})
	outputs := TaskFiles{Namespace: DefaultNamespace, Task: theirs, Attempt: 1, Outputs: r.putChunk(DefaultNamespace, "a", 1)}
	mixed := Submit{[]Submission{{Spec: spec(t, "")}, {Shape: Shape{Namespace: "team"}, Spec: spec(t, "")}}}
	r.play(
		turn{"outputs of its task", CmdSetTaskFiles, SetTaskFiles{Put: []TaskFiles{outputs}}, CodeConflict},
		turn{"uploads of its task", CmdRecordUploads, RecordUploads{announcedBatch(theirs, 1, "id")}, CodeConflict},
		turn{"a submission to both", CmdSubmit, mixed, CodeInvalid},
		turn{"its name", CmdPutNamespace, PutNamespace{Name: "team"}, CodeExists},
	)
	r.report(theirs, 1, "w", AttemptResult{Reason: EndExit})
	segment := &Segment{Namespace: DefaultNamespace, Blob: outputs.Outputs, Groups: []SegmentGroup{{State: Succeeded, Tasks: NewTaskSet([]TaskID{theirs})}}}
	r.play(turn{"archiving its task", CmdArchiveTasks, ArchiveTasks{Segment: segment}, CodeConflict})

	step := r.step("a", 1)
	step.Spec, _ = Marshal(Spec{Command: []string{"true"}, Shape: Shape{Namespace: "team"}})
	r.ok(CmdSubmitJob, SubmitJob{Plan: JobPlan{Namespace: "team", Steps: []StepPlan{step}}})
	r.runTask(theirs+1, 0)
	r.advanceJobs()
	for _, need := range []Need{{Task: theirs}, {Job: 1}} {
		id := JobID(r.ok(CmdSubmitJob, SubmitJob{Plan: planOf(r.step("a", 1, need))}).First)
		if queued := r.advanceJobs(); len(queued) > 0 || r.job(id).State != Cancelled {
			t.Errorf("with the need %+v, the job is %s", need, r.job(id).State)
		}
	}

	r.ok(CmdCreateVolume, CreateVolume{Namespace: "team", Name: "data"})
	r.play(
		turn{"deleting it with a volume", CmdDeleteNamespace, DeleteNamespace{"team"}, CodeConflict},
		turn{"deleting the volume", CmdDeleteVolume, VolumeRef{"team", "data", r.now}, OK},
		turn{"deleting it", CmdDeleteNamespace, DeleteNamespace{"team"}, OK},
		turn{"deleting it again", CmdDeleteNamespace, DeleteNamespace{"team"}, CodeNotFound},
		turn{"deleting the default one", CmdDeleteNamespace, DeleteNamespace{DefaultNamespace}, CodeConflict},
	)
	if r.job(1).ID != 0 || Jobs.Len(r.s) != 2 {
		t.Errorf("the jobs are %+v", Jobs.List(r.s, ""))
	}
}
