package fsm

import (
	"cmp"
	"slices"
)

// This file adds single things from a backup. Package node/internal/work/partialrestore decides which.

// Original identifies a user, namespace, volume or workspace across restores. A restored one is created anew, so that
// it gains nothing from a namesake that has existed in between, and records what it was. From PartialRestoreLevel.
type Original struct {
	Name      string `cbor:"1,keyasint"`
	CreatedAt int64  `cbor:"2,keyasint,omitempty"`
}

// Original is equal for a user and for the one who was restored from them.
func (u User) Original() Original { return cmp.Or(u.RestoredFrom, Original{u.Name, u.CreatedAt}) }

// Original is equal for a namespace and for the one that was restored from it.
func (n Namespace) Original() Original { return cmp.Or(n.RestoredFrom, Original{n.Name, n.CreatedAt}) }

// Original is equal for a volume and for the one that was restored from it.
func (v Volume) Original() Original { return cmp.Or(v.RestoredFrom, Original{v.Name, v.CreatedAt}) }

// Original is equal for a workspace and for the one that was restored from it under its name.
func (w Workspace) Original() Original { return cmp.Or(w.RestoredFrom, Original{w.Name, w.CreatedAt}) }

// PastOf reports what a cluster has on record of a backup's user: that they were deleted, or
// that a whole restore has joined them with the present user of their name.
func PastOf(r Reader, saved User) (deleted, joined bool) {
	p, recorded := pastUsers.Get(r, pastUserOf(saved).key())
	return p.DeletedAt != 0, recorded && p.DeletedAt == 0
}

// LastCredentialsOf returns the DeleteUser.Last that is on record for a backup's user.
func LastCredentialsOf(r Reader, saved User) CredentialIDs {
	original, _ := pastOriginalOf(r, saved)
	own, _ := pastUsers.Get(r, pastUserOf(saved).key())
	return cmp.Or(original.Last, own.Last)
}

// Restored is the rows that one restore adds. Their IDs have been reserved, their ciphertexts are of
// the cluster's keyring, and their files are stored.
type Restored struct {
	Requires Requirements `cbor:"1,keyasint,omitzero"`

	Roles      []CustomRole        `cbor:"2,keyasint,omitempty"`
	Users      []User              `cbor:"3,keyasint,omitempty"`
	Namespaces []Namespace         `cbor:"4,keyasint,omitempty"`
	Tokens     []CreateToken       `cbor:"5,keyasint,omitempty"`
	Bindings   []Binding           `cbor:"6,keyasint,omitempty"`
	Secrets    []StoredSecret      `cbor:"7,keyasint,omitempty"`
	Volumes    []Volume            `cbor:"8,keyasint,omitempty"`
	Images     []ImportedImage     `cbor:"9,keyasint,omitempty"`
	Workspaces []RestoredWorkspace `cbor:"10,keyasint,omitempty"`
	Saves      []WorkspaceSave     `cbor:"11,keyasint,omitempty"`
	Templates  []Template          `cbor:"12,keyasint,omitempty"`
	Schedules  []Schedule          `cbor:"13,keyasint,omitempty"`
	Jobs       []RestoredJob       `cbor:"14,keyasint,omitempty"`
	Segments   []Segment           `cbor:"15,keyasint,omitempty"` // with the finished tasks
}

// Requirements are what the rows refer to. Each must still be the one that the proposer saw.
type Requirements struct {
	Namespaces []Original  `cbor:"1,keyasint,omitempty"` // by their present names and times, as are Users
	Users      []Original  `cbor:"2,keyasint,omitempty"`
	Tokens     []string    `cbor:"3,keyasint,omitempty"`
	Volumes    []VolumeRef `cbor:"4,keyasint,omitempty"`
	Blobs      []string    `cbor:"5,keyasint,omitempty"` // keys
}

// RestoredWorkspace is a stopped workspace. Its Task is an ID that no task has.
type RestoredWorkspace struct {
	Workspace Workspace      `cbor:"1,keyasint"`
	State     WorkspaceState `cbor:"2,keyasint"`
}

// CheckRestored returns what adding some rows would give, once their files are stored.
func (s *State) CheckRestored(rows *Restored) Result {
	s.mu.RLock()
	defer s.mu.RUnlock()
	scratch := *s.m // addRestored writes only tables and changes, so the rest can be shared
	scratch.changes = nil
	for _, key := range rows.Requires.Blobs {
		digestAt := len(key) - 2*digestBytes
		Blobs.Put(&scratch, Blob{Namespace: key[:digestAt-1], Digest: key[digestAt:]})
	}
	return scratch.addRestored(rows)
}

// addRestored applies the limits of the commands that create each kind, and replaces nothing.
func (m *machine) addRestored(rows *Restored) Result {
	r := m.checkRequirements(&rows.Requires)
	addEach(m, &r, rows.Roles, func(tx *Tx, role CustomRole) Result { return tx.applyNested(CmdPutRole, PutRole{Role: role}) })
	addEach(m, &r, rows.Users, (*Tx).addRestoredUser)
	addEach(m, &r, rows.Namespaces, (*Tx).addRestoredNamespace)
	addEach(m, &r, rows.Tokens, func(tx *Tx, t CreateToken) Result { return tx.applyNested(CmdCreateToken, t) })
	addEach(m, &r, rows.Bindings, func(tx *Tx, b Binding) Result { return tx.applyNested(CmdBind, b) })
	addEach(m, &r, rows.Secrets, (*Tx).addRestoredSecret)
	addEach(m, &r, rows.Volumes, addVolume)
	addEach(m, &r, rows.Images, (*Tx).addRestoredImage)
	addEach(m, &r, rows.Workspaces, (*Tx).addRestoredWorkspace)
	addEach(m, &r, rows.Saves, func(tx *Tx, s WorkspaceSave) Result { return tx.applyNested(CmdPutWorkspaceSave, s) })
	addEach(m, &r, rows.Templates, func(tx *Tx, t Template) Result { return tx.applyNested(CmdCreateTemplate, t) })
	addEach(m, &r, rows.Schedules, (*Tx).addRestoredSchedule)
	addEach(m, &r, rows.Jobs, (*Tx).addRestoredJob)
	addEach(m, &r, rows.Segments, (*Tx).addRestoredSegment)
	return r
}

// addEach adds rows for as long as the result is OK.
func addEach[Row any](tx *Tx, result *Result, rows []Row, add func(*Tx, Row) Result) {
	for _, row := range rows {
		if result.Code != OK {
			return
		}
		*result = add(tx, row)
	}
}

// applyNested applies another command as a part of this one.
func (m *machine) applyNested(t CommandType, body any) Result {
	encoded, _ := Marshal(body) // every body encodes
	r, err := commandDefs[t].apply(m, &envelope{kind: t, principal: m.principal, body: encoded})
	if err != nil {
		return refuse(CodeInvalid, "%v", err)
	}
	return r
}

func (m *machine) checkRequirements(required *Requirements) Result {
	gone := func(kind, name string) Result {
		return refuse(CodeConflict, "%s %s was deleted during the restore: try again", kind, name)
	}
	for _, want := range required.Namespaces {
		if n, exists := FindNamespace(m, want.Name); !exists || n.CreatedAt != want.CreatedAt {
			return gone("namespace", want.Name)
		}
	}
	for _, want := range required.Users {
		if u, exists := Users.Get(m, want.Name); !exists || u.CreatedAt != want.CreatedAt {
			return gone("user", want.Name)
		}
	}
	for _, id := range required.Tokens {
		if _, exists := tokens.Get(m, id); !exists {
			return gone("token", id)
		}
	}
	for _, ref := range required.Volumes {
		if _, r := ref.Find(m); r.Code != OK {
			return gone("volume", ref.Name)
		}
	}
	for _, key := range required.Blobs {
		if _, exists := Blobs.Get(m, key); !exists {
			return gone("blob", key)
		}
		touchBlob(m, key) // a collection that is under way has not seen the new rows
	}
	return Result{}
}

func (m *machine) addRestoredUser(u User) Result {
	_, taken := Users.Get(m, u.Name)
	other, identityTaken := UserBySubject(m, u.Issuer, u.Subject)
	switch {
	case taken:
		return refuse(CodeExists, "user %q already exists", u.Name)
	case identityTaken:
		return refuse(CodeExists, "the identity of user %s at their provider belongs to user %s: delete that user first", u.Name, other.Name)
	case Users.Len(m) >= maxUsers:
		return refuse(CodeInvalid, "too many users (max %d): delete some", maxUsers)
	}
	if u.Role != "" {
		if r := m.RequireRole(u.Role); r.Code != OK {
			return r
		}
	}
	u.CreatedAt = m.now
	Users.Put(m, u)
	m.dropRefusal(u)
	return m.CheckSealed(u.Credentials)
}

func (m *machine) addRestoredNamespace(saved Namespace) Result {
	PendingNamespaces.Delete(m, saved.Name) // so that it keeps its files
	if r := m.applyNested(CmdPutNamespace, PutNamespace{Name: saved.Name, Quota: saved.Quota}); r.Code != OK {
		return r
	}
	n, _ := Namespaces.Get(m, saved.Name)
	n.RestoredFrom = saved.RestoredFrom
	Namespaces.Put(m, n)
	return Result{}
}

func (m *machine) addRestoredSecret(s StoredSecret) Result {
	if _, taken := Secrets.Get(m, Secrets.Key(s)); taken {
		return refuse(CodeExists, "secret %q already exists", s.Name)
	}
	for _, v := range s.Versions {
		if r := m.CheckSealed(v.Value); r.Code != OK {
			return r
		}
	}
	Secrets.Put(m, s)
	total := chargeSecrets(m, s.Namespace, s.size())
	if total > maxNamespaceSecretBytes {
		return refuse(CodeConflict, "the secrets of namespace %q would exceed %d MiB: delete unused ones", s.Namespace, maxNamespaceSecretBytes>>20)
	}
	return m.RequireNamespace(s.Namespace)
}

func (m *machine) addRestoredImage(image ImportedImage) Result {
	if _, taken := Images.Get(m, Images.Key(image)); taken {
		return refuse(CodeExists, "image %s already exists", image.Name)
	}
	return m.applyNested(CmdSetImage, SetImage{Image: image})
}

func (m *machine) addRestoredWorkspace(restored RestoredWorkspace) Result {
	w := restored.Workspace
	if _, taken := Workspaces.Get(m, w.Key()); taken {
		return refuse(CodeExists, "workspace %q already exists", w.Name)
	}
	if len(Workspaces.List(m, w.Namespace+"/")) >= maxWorkspaces {
		return refuse(CodeConflict, "namespace %q has %d workspaces: delete some first", w.Namespace, maxWorkspaces)
	}
	w.CreatedAt = m.now
	Workspaces.Put(m, w)
	WorkspaceStates.Put(m, restored.State)
	deleteHeaderRules(m, w.Key()) // a creation that failed may have left some
	var spec Spec
	_ = Unmarshal(restored.State.Spec, &spec) // it may have none
	// Beside the original, a copy cannot be the writer. It then claims its volumes when it starts.
	if r := m.claimVolumes(&spec.Shape, VolumeHolder{Workspace: w.Name}); r.Code != OK {
		m.releaseWorkspaceVolumes(w.Namespace, w.Name)
	}
	return m.RequireNamespace(w.Namespace)
}

func (m *machine) addRestoredSchedule(s Schedule) Result {
	if err := s.validate(); err != nil {
		return refuse(CodeInvalid, "%v", err)
	}
	if _, taken := Schedules.Get(m, s.Key()); taken {
		return refuse(CodeExists, "schedule %q already exists", s.Name)
	}
	s.CreatedAt, s.NextAt = m.now, 0
	return m.addSchedule(&s)
}

// RestoredJob is a finished job with its rows.
type RestoredJob struct {
	Job   Job        `cbor:"1,keyasint"`
	Pages []jobPage  `cbor:"2,keyasint,omitempty"`
	Sruns []srunList `cbor:"3,keyasint,omitempty"`

	Hidden []HiddenDir `cbor:"4,keyasint,omitempty"` // from a retry too
}

// Renumbering gives the IDs that a backup's jobs and tasks have in the cluster. Both keep 0.
type Renumbering struct {
	Job  func(JobID) JobID
	Task func(TaskID) TaskID
}

// Moved returns a copy of a plan for another namespace and other IDs. change gets the spec of each step.
func (p JobPlan) Moved(namespace string, ids Renumbering, change func(*Spec)) JobPlan {
	p.Namespace = namespace
	p.Steps = slices.Clone(p.Steps)
	for i := range p.Steps {
		step := &p.Steps[i]
		spec := step.Template()
		spec.Move(namespace, ids)
		change(spec)
		step.Spec, _ = Marshal(spec) // it was decoded from CBOR
		step.Needs = ids.inNeeds(step.Needs)
		step.Sources = changed(step.Sources, func(source *StepRef) { source.Job = ids.Job(source.Job) })
		step.Joins = changed(step.Joins, func(join *Join) { join.Source.Job = ids.Job(join.Source.Job) })
	}
	return p
}

// Move changes a spec for another namespace and other IDs.
func (s *Spec) Move(namespace string, ids Renumbering) {
	s.Shape.Namespace = ShapeNamespace(namespace)
	s.Shape.Step.Job = ids.Job(s.Shape.Step.Job)
	s.Inputs = changed(s.Inputs, func(in *Input) { in.Task = ids.Task(in.Task) })
	s.Services = changed(s.Services, func(service *Service) { service.Task = ids.Task(service.Task) })
}

func (ids Renumbering) inNeeds(needs []Need) []Need {
	return changed(needs, func(n *Need) { n.Job, n.Task = ids.Job(n.Job), ids.Task(n.Task) })
}

// changed returns a copy of a list with a change to each item.
func changed[T any](list []T, change func(*T)) []T {
	list = slices.Clone(list)
	for i := range list {
		change(&list[i])
	}
	return list
}

// CopyJob returns a backup's finished job for another namespace and other IDs. The results
// that it had reused become its own, because the job that made them may be gone.
func CopyJob(backup Reader, j Job, namespace string, ids Renumbering) RestoredJob {
	restored := RestoredJob{Hidden: HiddenDirsOf(backup, 0, &Shape{Step: StepRef{Job: j.ID}}).Dirs}
	for page := range jobPages.Scan(backup, sortableKey(uint64(j.ID)), "") {
		if page.Step.Step >= len(j.Steps) { // of a FormerStep
			continue
		}
		page.Step.Job = ids.Job(j.ID)
		page.Tasks = changed(page.Tasks, func(t *JobTask) { t.ID, t.Reused, t.Resumes = ids.Task(t.ID), false, nil })
		restored.Pages = append(restored.Pages, page)
	}
	for list := range srunLists.Scan(backup, srunPrefix(j.Plan.Namespace, j.ID), "") {
		list.Namespace, list.Job, list.Task = namespace, ids.Job(j.ID), ids.Task(list.Task)
		restored.Sruns = append(restored.Sruns, list)
	}
	j.ID, j.ReusedFrom, j.Searched = ids.Job(j.ID), 0, nil
	j.Plan = j.Plan.withoutFormers().Moved(namespace, ids, func(*Spec) {})
	for step := range j.Steps {
		if late := j.Plan.Steps[step].Late; late != nil && late.ListedAfter != 0 {
			j.Plan.editLate(step).ListedAfter = ids.Task(late.ListedAfter)
		}
	}
	j.Pairings = changed(j.Pairings, func(p *Pairing) { p.Source.Job = ids.Job(p.Source.Job) })
	j.Steps = changed(j.Steps, func(s *StepProgress) {
		s.Waits = ids.inNeeds(s.Waits)
		s.LostKeys = changed(s.LostKeys, func(e *StepElement) { e.Step.Job = ids.Job(e.Step.Job) })
		s.Reused, s.Failing, s.Start.Behind, s.Checkpoints.Outdated = 0, nil, 0, 0
	})
	restored.Job = j
	return restored
}

func (m *machine) addRestoredJob(restored RestoredJob) Result {
	j := restored.Job
	if _, taken := Jobs.Get(m, j.ID.Key()); taken {
		return refuse(CodeExists, "another job has just got the ID %s: try again", j.ID)
	}
	if !j.State.Terminal() {
		return unfinishedJob(j.ID)
	}
	ledger, _ := jobLedgers.Get(m, jobLedgerKey)
	ledger.Cost += j.Plan.cost()
	if ledger.Cost > maxJobBytes { // an eviction would remove other jobs, or this one
		return refuse(CodeConflict, "the cluster has no space for job %s: delete finished jobs first", j.ID)
	}
	jobLedgers.Put(m, ledger)
	Jobs.Put(m, j)
	for _, page := range restored.Pages {
		jobPages.Put(m, page)
	}
	for _, list := range restored.Sruns {
		m.putSrunList(list)
	}
	m.trimSrunLists(j.Plan.Namespace)
	if len(restored.Hidden) > 0 {
		HiddenDirs.Put(m, WorkHiddenDirs{Job: j.ID, Dirs: restored.Hidden})
	}
	return m.RequireNamespace(j.Plan.Namespace)
}

func (m *machine) addRestoredSegment(s Segment) Result {
	_, keyTaken := Segments.Get(m, Segments.Key(s))
	for _, g := range s.Groups {
		for id := range g.Tasks.All() {
			if keyTaken || m.tasks.get(id) != nil {
				return refuse(CodeExists, "another task has just got the ID %s: try again", id)
			}
		}
	}
	s.FinishedAt, s.StoredAt = m.now, m.now // their retention begins again
	Segments.Put(m, s)
	_, r := FindBlob(m, s.Namespace, s.Blob)
	return r
}
