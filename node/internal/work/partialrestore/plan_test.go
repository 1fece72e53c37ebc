package partialrestore

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/statetest"
	"holdfast/node/internal/security/keyring"
	"holdfast/node/internal/security/secrets"
)

// rig is a cluster's state, on which every command takes a second.
type rig struct {
	*statetest.State
	t     *testing.T
	saved *fsm.State
}

func newRig(t *testing.T, cluster string) *rig {
	r := &rig{State: statetest.New(t), t: t}
	r.State.State = fsm.New(fsm.Limits{})
	r.do(fsm.CmdInitCluster, fsm.InitCluster{ClusterID: cluster, CACert: []byte{1}, CAKey: []byte{1}, First: statetest.NodeID})
	r.do(fsm.CmdSetFeatureLevel, fsm.SetFeatureLevel{Level: fsm.FeatureLevel})
	key := bytes.Repeat([]byte(cluster[:1]), fsm.KeyBytes)
	r.do(fsm.CmdRotateKey, fsm.RotateKey{ID: cluster, DataKey: key, SigningSeed: key})
	return r
}

func (r *rig) ok(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) doAs(principal string, kind fsm.CommandType, body any) fsm.Result {
	r.t.Helper()
	r.Time = r.Time.Add(time.Second)
	result, err := r.Propose(r.t.Context(), principal, kind, body)
	r.ok(err)
	return result
}

func (r *rig) do(kind fsm.CommandType, body any) fsm.Result {
	r.t.Helper()
	return r.doAs("local:root", kind, body)
}

func (r *rig) key() fsm.Key {
	key, _ := fsm.ActiveKey(r)
	return key
}

func (r *rig) addUser(name string) {
	credentials, err := keyring.Seal(r.key(), []byte("{}"), "user", name)
	r.ok(err)
	r.do(fsm.CmdPutUser, fsm.PutUser{User: fsm.User{Name: name, Revision: "1", Epoch: "first", Role: "viewer", Credentials: credentials}})
}

func (r *rig) setSecret(namespace, name, value string) {
	write, err := secrets.NextVersion(r, r.key(), namespace, name, []byte(value))
	r.ok(err)
	r.do(fsm.CmdPutSecrets, fsm.PutSecrets{Namespace: namespace, Writes: []fsm.SecretWrite{write}})
}

func (r *rig) secret(key string) string {
	r.t.Helper()
	s, _ := fsm.Secrets.Get(r, key)
	value, err := secrets.Open(r, s, s.Current())
	r.ok(err)
	return string(value)
}

func (r *rig) plan(namespace string, change func(*fsm.Spec)) fsm.JobPlan {
	spec := fsm.Spec{Command: []string{"true"}, Shape: fsm.Shape{Namespace: fsm.ShapeNamespace(namespace)}}
	change(&spec)
	encoded, err := fsm.Marshal(spec)
	r.ok(err)
	return fsm.JobPlan{Namespace: namespace, Steps: []fsm.StepPlan{{Name: "main", Spec: encoded}}}
}

func (r *rig) finishedJob(namespace string) fsm.JobID {
	id := fsm.JobID(r.doAs("user:ada", fsm.CmdSubmitJob, fsm.SubmitJob{Plan: r.plan(namespace, func(*fsm.Spec) {})}).First)
	r.do(fsm.CmdCancelJob, fsm.JobRef{ID: id})
	return id
}

func (r *rig) backUp() {
	var backup bytes.Buffer
	snapshot := r.Snapshot()
	defer snapshot.Release()
	_, err := snapshot.WritePortable(&backup)
	r.ok(err)
	r.saved, err = r.ReadPortable(&backup)
	r.ok(err)
}

// newLab has a user with a personal token, and their namespace with one thing of most kinds. It is backed up.
func newLab(t *testing.T) *rig {
	r := newRig(t, "old")
	r.addUser("ada")
	r.do(fsm.CmdPutRole, fsm.PutRole{Role: fsm.CustomRole{Name: "reader", Actions: []string{"list-tasks"}}})
	r.do(fsm.CmdPutNamespace, fsm.PutNamespace{Name: "lab", Quota: fsm.Quota{QueuedTasks: 7}})
	r.do(fsm.CmdBind, fsm.Binding{Subject: "user:ada", Namespace: "lab", Role: "reader"})
	r.do(fsm.CmdCreateToken, fsm.CreateToken{ID: "mine", Role: fsm.RoleNone, Hash: [32]byte{1}, Creator: "user:ada", Terms: &fsm.TokenTerms{Personal: true}})
	r.do(fsm.CmdCreateToken, fsm.CreateToken{ID: "ci", Role: fsm.RoleViewer, Hash: [32]byte{2}, Creator: "local:root", Terms: &fsm.TokenTerms{Namespace: "lab"}})
	r.do(fsm.CmdChangeSettings, fsm.ChangeSettings{Set: []fsm.Setting{{Name: "storage.grace", JSON: `"2h"`}}})
	r.setSecret("lab", "DB", "old")
	r.doAs("user:ada", fsm.CmdCreateVolume, fsm.CreateVolume{Namespace: "lab", Name: "data", LimitBytes: 1 << 20})
	r.doAs("user:ada", fsm.CmdCreateSchedule, fsm.Schedule{Name: "nightly", NextAt: 1, Plan: r.plan("lab", func(spec *fsm.Spec) {
		spec.UseSecrets = []fsm.SecretRef{{Name: "DB"}}
		spec.Shape.Volumes = []fsm.VolumeMount{{Name: "data", Target: "/data"}}
	})})
	r.finishedJob("lab")
	r.do(fsm.CmdSubmitJob, fsm.SubmitJob{Plan: r.plan("lab", func(*fsm.Spec) {})})
	r.backUp()
	r.do(fsm.CmdCancelJob, fsm.JobRef{ID: 2})
	return r
}

func (r *rig) emptyLab() {
	s, _ := fsm.Schedules.Get(r, "lab/nightly")
	v, _ := fsm.Volumes.Get(r, "lab/data")
	r.do(fsm.CmdChangeSchedule, fsm.ChangeSchedule{Ref: s.Ref(), Delete: true})
	r.do(fsm.CmdDeleteVolume, v.Ref())
	r.do(fsm.CmdDeleteSecret, fsm.DeleteSecret{Namespace: "lab", Name: "DB"})
}

func (r *rig) deleteLab() {
	r.emptyLab()
	r.do(fsm.CmdDeleteNamespace, fsm.DeleteNamespace{Name: "lab"})
}

// try is Service.Restore without files, and so without the records of tasks.
func (r *rig) try(req client.PartialRestore) (*plan, error) {
	r.Time = r.Time.Add(time.Second)
	s, c, as := &Service{host: r.Host()}, compare(r.State.State, r.saved, r.key()), Request{Principal: "local:root"}
	p, err := newPlan(c, req, fsm.DefaultNamespace, nil, reservation{})
	if err != nil {
		return nil, err
	}
	reserved, err := s.reserve(r.t.Context(), as, &p.work)
	r.ok(err)
	p, err = newPlan(c, req, fsm.DefaultNamespace, nil, reserved)
	r.ok(err)
	encoded, err := fsm.Marshal(p.rows)
	r.ok(err)
	return p, s.proposeRows(r.t.Context(), as.Principal, encoded)
}

func only(names string) client.PartialRestore {
	return client.PartialRestore{Only: strings.Fields(names)}
}

func (r *rig) restore(req client.PartialRestore) *plan {
	r.t.Helper()
	p, err := r.try(req)
	r.ok(err)
	return p
}

// refuses also checks that the refusal has added nothing.
func (r *rig) refuses(req client.PartialRestore, want string) {
	r.t.Helper()
	before := r.lines()
	if _, err := r.try(req); err == nil || !strings.Contains(err.Error(), want) {
		r.t.Errorf("%v gave %v, want %q", req.Only, err, want)
	}
	if after := r.lines(); !slices.Equal(before, after) {
		r.t.Errorf("%v has changed what the cluster lacks from %q to %q", req.Only, before, after)
	}
}

func (r *rig) lacking() []client.LackingThing {
	list, err := compare(r.State.State, r.saved, r.key()).lacking(r.t.Context(), true)
	r.ok(err)
	return list.Things
}

func (r *rig) lines() (lines []string) {
	for _, t := range r.lacking() {
		line := t.Name + " " + t.Status + t.Problem
		if t.Restore != nil {
			line += " " + strings.TrimSpace(strings.Join(t.Restore.Only, ",")+" "+t.Restore.Owner)
		}
		lines = append(lines, line)
	}
	return lines
}

func (r *rig) volumeOwner(key string) string {
	v, _ := fsm.Volumes.Get(r, key)
	return v.Owner
}

func TestUserComesBackWithBindingsAndWithoutTokens(t *testing.T) {
	r := newLab(t)
	r.do(fsm.CmdDeleteUser, fsm.DeleteUser{Name: "ada"})
	r.do(fsm.CmdDeleteRole, fsm.DeleteRole{Name: "reader"})
	r.refuses(only("user:ada"), "add role:reader to --only")
	r.refuses(only("token:mine"), "add user:ada to --only")
	r.restore(only("user:Ada role:reader"))
	u, _ := fsm.Users.Get(r, "ada")
	_, err := keyring.Open(r, u.Credentials, "user", "ada")
	if _, revived := fsm.FindToken(r, "mine"); revived || err != nil || u.Epoch == "first" || len(fsm.BindingsOf(r, "user:ada")) != 1 {
		t.Errorf("the user is %+v, %v, with the bindings %v; their token is back: %t", u, err, fsm.BindingsOf(r, "user:ada"), revived)
	}
	r.refuses(only("user:ada"), "the cluster already has user:ada")
	r.restore(only("token:mine"))
	if token, _ := fsm.FindToken(r, "mine"); token.Hash != [32]byte{1} {
		t.Errorf("the token that was named is %+v", token)
	}
}

func TestTakenNameIsRefusedAndAnotherWorks(t *testing.T) {
	r := newLab(t)
	r.emptyLab()
	r.setSecret("lab", "DB", "new")
	r.refuses(only("volume:lab/data secret:lab/DB"), "--only secret:lab/DB=DB-restored")
	r.restore(only("secret:lab/DB=DB2"))
	r.restore(only("secret:lab/DB=default/DB"))
	if got := r.secret("lab/DB") + r.secret("lab/DB2") + r.secret("default/DB"); got != "newoldold" {
		t.Errorf("the secrets are %s", got)
	}
}

func TestBadRequestsAddNothing(t *testing.T) {
	r := newLab(t)
	r.setSecret("default", "system.key", "k")
	r.backUp()
	r.emptyLab()
	for names, want := range map[string]string{
		"":                                 "name 1 to",
		"lab":                              "is not KIND:NAME",
		"secret:lab/DB secret:lab/nothing": "the backup has no secret:lab/nothing",
		"secret:DB":                        "the backup has no secret:default/DB",
		"secret:lab/DB secret:lab/DB=x":    "named twice",
		"secret:lab/DB=":                   "is not the name of a secret",
		"secret:lab/DB=nowhere/DB":         "does not exist",
		"volume:lab/data=-x":               "is invalid",
		"secret:lab/DB user:ada=No!":       "invalid name",
		"secret:lab/DB role:reader=admin":  "built-in role",
		"token:ci=other":                   "cannot get another name",
		"job:j1=j9":                        "--as new",
		"task:t1=new":                      "part of a job",
		"secret:system.key=plain":          "tasks could read",
	} {
		r.refuses(only(names), want)
	}
	r.refuses(client.PartialRestore{Only: []string{"volume:lab/data"}, Owner: "user:bob"}, "not one of the cluster's users")
	r.refuses(client.PartialRestore{Only: []string{"secret:lab/DB"}, Owner: "user:ada"}, "nothing would go to user:ada")
	r.restore(only("namespace:default=copy"))
	if copied := fsm.Secrets.List(r, "copy/"); len(copied) > 0 {
		t.Errorf("a copy of the default namespace has %v", copied)
	}
}

func TestNothingPassesToANewNamespaceOfTheName(t *testing.T) {
	r := newLab(t)
	r.deleteLab()
	r.refuses(only("secret:lab/DB"), "--only namespace:lab")
	r.do(fsm.CmdPutNamespace, fsm.PutNamespace{Name: "lab"})
	r.refuses(only("secret:lab/DB"), "today's namespace lab is another")
	r.refuses(only("job:j1"), "today's namespace lab is another")
	r.refuses(only("token:ci"), "needs the backup's namespace:lab")
	r.do(fsm.CmdDeleteUser, fsm.DeleteUser{Name: "ada"})
	r.restore(only("user:ada"))
	if bindings := fsm.BindingsOf(r, "user:ada"); len(bindings) > 0 {
		t.Errorf("the new tenant has %v", bindings)
	}
	r.restore(only("secret:lab/DB=lab/DB"))
}

func TestNothingPassesToANewUserOfTheName(t *testing.T) {
	for owner, want := range map[string]string{"user:ada": "user:ada", client.OwnerNobody: "deleted:ada"} {
		r := newLab(t)
		r.emptyLab()
		r.do(fsm.CmdDeleteUser, fsm.DeleteUser{Name: "ada"})
		r.restore(only("volume:lab/data=before"))
		r.addUser("ada")
		r.refuses(only("volume:lab/data"), "belonged to an earlier user:ada")
		r.restore(client.PartialRestore{Only: []string{"volume:lab/data"}, Owner: owner})
		r.restore(only("namespace:lab=copy"))
		got := []string{r.volumeOwner("lab/before"), r.volumeOwner("lab/data"), r.volumeOwner("copy/data")}
		if !slices.Equal(got, []string{"deleted:ada", want, "deleted:ada"}) || len(fsm.BindingsOf(r, "user:ada")) > 0 {
			t.Errorf("with the owner %s, the volumes belong to %v, and the new user has %v", owner, got, fsm.BindingsOf(r, "user:ada"))
		}
	}
}

func TestRestoredOwnersGetTheirThingsLater(t *testing.T) {
	r := newLab(t)
	r.emptyLab()
	r.do(fsm.CmdDeleteUser, fsm.DeleteUser{Name: "ada"})
	r.addUser("ada")
	r.restore(only("user:ada=first"))
	r.restore(only("volume:lab/data"))
	if owner := r.volumeOwner("lab/data"); owner != "user:first" {
		t.Errorf("the volume belongs to %s", owner)
	}
}

func TestNamespaceComesBackAtRest(t *testing.T) {
	r := newLab(t)
	r.deleteLab()
	r.refuses(only("namespace:lab job:j2"), "had not finished")
	r.restore(only("namespace:lab"))
	n, _ := fsm.FindNamespace(r, "lab")
	s, scheduled := fsm.Schedules.Get(r, "lab/nightly")
	if n.Quota.QueuedTasks != 7 || !scheduled || s.NextAt != 0 || s.Owner != "user:ada" || r.secret("lab/DB") != "old" || fsm.Jobs.Len(r) != 1 {
		t.Errorf("the namespace is %+v, with %d jobs and the schedule %+v", n, fsm.Jobs.Len(r), s)
	}
	if lines := r.lines(); !slices.Equal(lines, []string{"token:ci revoked"}) {
		t.Errorf("the cluster lacks %q", lines)
	}
}

func TestScheduleNeedsItsOwnVolumeAndItsSecret(t *testing.T) {
	r := newLab(t)
	r.emptyLab()
	r.do(fsm.CmdCreateVolume, fsm.CreateVolume{Namespace: "lab", Name: "data"})
	r.refuses(only("schedule:lab/nightly secret:lab/DB"), "add volume:lab/data=data-restored")
	r.restore(only("volume:lab/data=older"))
	r.refuses(only("schedule:lab/nightly"), "add secret:lab/DB")
	r.refuses(only("schedule:lab/nightly secret:lab/DB=DB2"), "under that name")
	r.restore(client.PartialRestore{Only: []string{"schedule:lab/nightly=bare"}, DropGrants: true})
	r.restore(only("schedule:lab/nightly secret:lab/DB"))
	var mounts []string
	for _, s := range fsm.Schedules.List(r, "") {
		mounts = append(mounts, fmt.Sprint(s.Name, s.Plan.Steps[0].Template().Shape.Volumes))
	}
	if !slices.Equal(mounts, []string{"bare[]", "nightly[{older /data 0}]"}) {
		t.Errorf("the schedules mount %v", mounts)
	}
}

func TestTemplateFollowsItsImage(t *testing.T) {
	r := newLab(t)
	digest := strings.Repeat("a", 64)
	r.do(fsm.CmdPutBlob, fsm.PutBlob{Blob: fsm.Blob{Namespace: "lab", Digest: digest, Size: 5, Object: "o"}})
	image := fsm.ImportedImage{Namespace: "lab", Name: "docker.io/library/tool:1", Digest: "sha256:" + digest, Blob: digest, Owner: "user:ada"}
	r.do(fsm.CmdSetImage, fsm.SetImage{Image: image})
	r.do(fsm.CmdCreateTemplate, fsm.Template{Namespace: "lab", Name: "base", Owner: "user:ada", Spec: []byte(`{"image":"tool:1"}`), ImportedImage: true})
	r.backUp()
	r.do(fsm.CmdDeleteTemplate, fsm.DeleteTemplate{Namespace: "lab", Name: "base"})
	r.do(fsm.CmdForgetImage, fsm.ForgetImage{Namespace: "lab", Name: image.Name})
	r.refuses(only("template:lab/base"), "add image:lab/docker.io/library/tool:1 to --only")
	p := r.restore(only("template:lab/base image:lab/tool:1=tool:old"))
	template, _ := fsm.Templates.Get(r, "lab/base")
	restored, _ := fsm.Images.Get(r, "lab/docker.io/library/tool:old")
	if restored.Digest != image.Digest || !bytes.Contains(template.Spec, []byte("tool:old")) || len(p.files.chunks) != 1 {
		t.Errorf("the image is %+v with the chunks %v, and the template has %s", restored, p.files.chunks, template.Spec)
	}
}

func TestJobKeepsItsIDUnlessThatMeantAnother(t *testing.T) {
	r := newLab(t)
	r.refuses(only("job:j1"), "already has job:j1")
	if p := r.restore(only("job:j1=new")); p.items[0].to.name != "j3" || r.finishedJob("lab") != 4 {
		t.Errorf("the copy is %s", p.items[0].to)
	}

	other := newRig(t, "new")
	other.saved = r.saved
	deleted := other.finishedJob("default")
	other.refuses(only("job:j1=default/j1"), "the name job:j1 is taken")
	other.do(fsm.CmdDeleteJob, fsm.JobRef{ID: deleted})
	other.restore(only("namespace:lab"))
	task := fsm.FindJobTask(other, fsm.StepRef{Job: 2}, 0).ID
	if _, reused := fsm.Jobs.Get(other, deleted.Key()); reused || task != 2 {
		t.Errorf("the job has taken the ID of a deleted one: %t, and its task is %s", reused, task)
	}
	other.refuses(only("job:j1"), "already has job:j1, as j2")
}

func TestListSaysWhatHappenedAndItsRequestsWork(t *testing.T) {
	damaged := func() *rig {
		r := newLab(t)
		r.emptyLab()
		r.do(fsm.CmdCreateVolume, fsm.CreateVolume{Namespace: "lab", Name: "data"})
		r.do(fsm.CmdDeleteJob, fsm.JobRef{ID: 1})
		r.do(fsm.CmdDeleteUser, fsm.DeleteUser{Name: "ada"})
		r.do(fsm.CmdDeleteRole, fsm.DeleteRole{Name: "reader"})
		r.addUser("ada")
		r.do(fsm.CmdChangeSettings, fsm.ChangeSettings{Set: []fsm.Setting{{Name: "storage.grace", JSON: `"3h"`}}})
		return r
	}
	want := []string{
		"role:reader deleted role:reader",
		"user:ada replaced user:ada=ada-restored,role:reader",
		"token:mine revoked",
		"binding:lab/reader/user:ada deleted binding:lab/reader/user:ada,user:ada=ada-restored,role:reader",
		"secret:lab/DB deleted secret:lab/DB",
		"volume:lab/data replaced volume:lab/data=data-restored nobody",
		"schedule:lab/nightly deleted schedule:lab/nightly,volume:lab/data=data-restored,secret:lab/DB nobody",
		"job:j1 deleted job:j1 nobody",
		"setting:storage.grace changed setting:storage.grace",
	}
	if got := damaged().lines(); !slices.Equal(got, want) {
		t.Errorf("the list is\n%s", strings.Join(got, "\n"))
	}
	another := func() *rig {
		r := newRig(t, "new")
		r.saved = newLab(t).saved
		return r
	}
	for _, cluster := range []func() *rig{damaged, another} {
		for _, line := range cluster().lacking() {
			if line.Status == "revoked" || strings.HasPrefix(line.Name, "setting:") {
				continue
			}
			if line.Restore == nil {
				t.Fatalf("%s has no request: %s", line.Name, line.Problem)
			}
			r := cluster()
			r.restore(*line.Restore)
			if slices.ContainsFunc(r.lacking(), func(still client.LackingThing) bool { return still.Name == line.Name }) {
				t.Errorf("%+v has not brought back %s", *line.Restore, line.Name)
			}
		}
	}
}

func TestLargeRestoreComesInParts(t *testing.T) {
	r := newLab(t)
	value := strings.Repeat("x", fsm.MaxSecretBytes)
	for i := range 60 {
		r.setSecret("lab", fmt.Sprint("S", i), value)
	}
	r.backUp()
	r.restore(only("namespace:lab=copy"))
	if r.secret("copy/S59") != value || fsm.HasUnfinishedRestores(r) {
		t.Error("the last secret differs, or parts are left")
	}
}

func TestRestoredClusterKnowsWhatWasEndedSinceEarlierBackups(t *testing.T) {
	r := newLab(t)
	r.deleteLab()
	restored := r.Backup()
	r.setSecret("default", "LATE", "x")
	later, err := r.ReadPortable(bytes.NewReader(r.Backup()))
	r.ok(err)
	r.BecomeRestored(restored)
	r.do(fsm.CmdRotateKey, keyring.NewKey())
	for _, want := range []string{"token:ci revoked", "namespace:lab deleted namespace:lab"} {
		if lines := r.lines(); !slices.Contains(lines, want) {
			t.Errorf("of an earlier backup, the list is %q, without %q", lines, want)
		}
	}
	r.saved = later
	if lines := r.lines(); !slices.Equal(lines, []string{"secret:default/LATE absent secret:default/LATE"}) {
		t.Errorf("of a later backup, the list is %q", lines)
	}
}

func TestTokenOfADisabledIssuerNeedsAnother(t *testing.T) {
	r := newLab(t)
	r.do(fsm.CmdRevokeToken, fsm.RevokeToken{ID: "mine"})
	u, _ := fsm.Users.Get(r, "ada")
	revision := u.Revision
	u.Disabled, u.Revision = true, "2"
	r.do(fsm.CmdPutUser, fsm.PutUser{User: u, IfRevision: revision})
	r.refuses(only("token:mine"), "disabled or suspended")
}

func TestRestoredUserIsToldToTransferTheKeysFirst(t *testing.T) {
	r := newLab(t)
	r.do(fsm.CmdCreateToken, fsm.CreateToken{ID: "key", Role: fsm.RoleViewer, Hash: [32]byte{3}, Creator: "user:ada"})
	r.do(fsm.CmdDeleteUser, fsm.DeleteUser{Name: "ada"})
	notes := r.restore(only("user:ada")).notes
	first := slices.IndexFunc(notes, func(note string) bool { return strings.Contains(note, "user transfer") })
	if first < 0 || !strings.Contains(notes[first], "--kind token") {
		t.Errorf("the notes are %q", notes)
	}
}

// guards P7
func TestSecretThatChangedAfterTheBackupIsNotRevived(t *testing.T) {
	r := newLab(t)
	rotate := func(id string, secret byte) {
		r.do(fsm.CmdRotateToken, fsm.RotateToken{ID: id, Hash: [32]byte{secret}, Overlap: time.Hour, Request: fsm.RequestID{secret}})
	}
	comesBack := func() (secret [32]byte, told bool) {
		p := r.restore(only("token:ci"))
		token, _ := fsm.FindToken(r, "ci")
		return token.Hash, strings.Contains(strings.Join(p.notes, " "), "holdfast token rotate ci")
	}
	revoke := func(id string) { r.do(fsm.CmdRevokeToken, fsm.RevokeToken{ID: id}) }
	revoke("ci")
	if secret, told := comesBack(); secret != [32]byte{2} || told {
		t.Errorf("a token that was never rotated has secret %x; told: %v", secret, told)
	}
	rotate("ci", 7)
	for range 2 {
		revoke("ci")
		if secret, told := comesBack(); secret == [32]byte{2} || secret == [32]byte{7} || !told {
			t.Errorf("a token that was rotated since has secret %x; told: %v", secret, told)
		}
	}
	rotate("mine", 7)
	revoke("mine")
	r.refuses(only("token:mine"), "its user can create a new one")

	// A cluster that was itself restored may know less than the backup.
	revoke("ci")
	earlier := r.Backup()
	comesBack()
	rotate("ci", 8)
	r.backUp()
	r.BecomeRestored(earlier)
	r.do(fsm.CmdRotateKey, keyring.NewKey())
	if secret, told := comesBack(); secret != [32]byte{8} || told {
		t.Errorf("a token that was rotated before the backup has secret %x; told: %v", secret, told)
	}
}
