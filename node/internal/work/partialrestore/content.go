package partialrestore

import (
	"bytes"
	"encoding/json"
	"slices"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/storage/images"
)

// This file has the kinds that users make in a namespace, apart from jobs and tasks.

func volumeKind() kind {
	k := tableKind(kind{name: "volume", scope: namespaced, normalize: checked(fsm.ValidateVolumeName), add: addVolume}, kindVolume, fsm.Volumes, nil, nil)
	k.find = func(c *comparison, t thing, namespace string) string {
		saved, _ := fsm.Volumes.Get(c.backup, t.key())
		return findOriginal(c, fsm.Volumes, namespace+"/", t.name, saved)
	}
	return k
}

// addVolume takes the last published version.
func addVolume(p *plan, it *item) error {
	saved, _ := fsm.Volumes.Get(p.backup, it.from.key())
	v := fsm.Volume{
		Namespace: it.to.namespace, Name: it.to.name, Owner: saved.Owner, LimitBytes: saved.LimitBytes, Sharing: saved.Sharing,
		Blob: saved.Blob, Version: saved.Version, Edition: saved.Edition, UpdatedAt: saved.UpdatedAt, UpdatedBy: saved.UpdatedBy,
		RestoredFrom: p.originalFor(it, saved.Original()),
	}
	if err := p.takeOver(it, &v.Owner, v.Blob); err != nil {
		return err
	}
	if saved.Dirty {
		p.note("%s is as it was last published: the backup lacks its writer's later changes", it.to)
	}
	p.rows.Volumes = append(p.rows.Volumes, v)
	return nil
}

// takeOver gives an item its files and its owner.
func (p *plan) takeOver(it *item, owner *string, digests ...string) error {
	for _, digest := range digests {
		if p.files.lacks(it.from.namespace, it.to.namespace, digest) {
			return errNoFiles
		}
	}
	for _, digest := range digests {
		p.files.keep(it, digest)
	}
	return p.setOwner(it, owner)
}

func imageKind() kind {
	k := kind{name: "image", scope: namespaced, normalize: imageName, add: func(p *plan, it *item) error {
		image, _ := fsm.Images.Get(p.backup, it.from.key())
		image.Namespace, image.Name = it.to.namespace, it.to.name
		if err := p.takeOver(it, &image.Owner, image.Blob); err != nil {
			return err
		}
		p.rows.Images = append(p.rows.Images, image)
		return nil
	}}
	return tableKind(k, kindImage, fsm.Images, func(saved, present fsm.ImportedImage) bool { return saved.Digest == present.Digest }, nil)
}

func imageName(reference string) (string, error) {
	image, err := images.Parse(reference)
	if err == nil && image.Digest != "" {
		return "", invalid("%.200q has a digest: name an imported image by its tag", reference)
	}
	return image.Name, err
}

func workspaceKind() kind {
	k := kind{name: "workspace", scope: namespaced, normalize: checked(fsm.ValidateWorkspaceName), add: addWorkspace}
	same := func(saved, present fsm.Workspace) bool {
		return saved.CreatedAt == present.CreatedAt || saved.Blob == present.Blob
	}
	return tableKind(k, kindWorkspace, fsm.Workspaces, same, func(b *backup, w fsm.Workspace) bool {
		record, _ := b.Workspace(w.Key())
		spec := record.Spec()
		return spec == nil || !spec.ForBuild()
	})
}

// addWorkspace adds a stopped one, whose next start checks its spec against the policy. It has no
// processes, which would repeat what they have done since, and no deadline, which may have passed.
func addWorkspace(p *plan, it *item) error {
	saved, _ := p.backup.Workspace(it.from.key())
	w := fsm.Workspace{
		Namespace: it.to.namespace, Name: it.to.name, Owner: saved.Owner, Task: p.work.freshTask(),
		IdleTimeout: saved.IdleTimeout, Blob: saved.Blob, SavedAt: saved.SavedAt,
	}
	if w.Name == saved.Name && p.state.Level() >= fsm.RestoredServiceLevel { // those who use it as a service know it by both
		w.RestoredFrom = saved.Original()
	}
	state := fsm.WorkspaceState{
		Namespace: w.Namespace, Name: w.Name, Labels: saved.State.Labels, AutoResume: saved.State.AutoResume,
		InMemory: saved.State.InMemory, InputsSaved: saved.SaveHasInputs(),
	}
	digests := []string{w.Blob}
	if spec := saved.Spec(); spec != nil {
		if state.InputsSaved {
			spec.Inputs = nil
		}
		if spec.Name == spec.Workspace {
			spec.Name = w.Name
		}
		spec.Workspace, spec.OneCommand = w.Name, false
		digests = append(digests, blobsOf(spec)...)
		spec.Move(w.Namespace, p.work.references())
		if err := p.checkGrants(it, spec); err != nil {
			return err
		}
		state.Spec, _ = fsm.Marshal(spec) // it was decoded from CBOR
	}
	if err := p.takeOver(it, &w.Owner, digests...); err != nil {
		return err
	}
	if saved.State.Dirty {
		p.note("%s is as it was last saved: the backup lacks its later changes", it.to)
	}
	if _, had := fsm.HeaderRulesOf(p.backup, saved.Key()); had {
		p.note("%s comes without the headers that were added to its requests", it.to)
	}
	p.noteProcesses(it, saved.State.Memory.Image())
	p.rows.Workspaces = append(p.rows.Workspaces, fsm.RestoredWorkspace{Workspace: w, State: state})
	return nil
}

func (p *plan) noteProcesses(it *item, image string) {
	if image != "" {
		p.note("%s comes without its processes", it.to)
	}
}

// checkGrants makes a spec mount the volumes that it had, and refuses it without those or without its secrets.
func (p *plan) checkGrants(it *item, spec *fsm.Spec) error {
	if p.req.DropGrants {
		spec.DropGrants()
	}
	const otherwise = ", or pass --drop-grants"
	spec.Shape.Volumes = slices.Clone(spec.Shape.Volumes)
	for i, mount := range spec.Shape.Volumes {
		name, err := p.need(it, kindVolume, mount.Name, false, otherwise)
		if err != nil {
			return err
		}
		spec.Shape.Volumes[i].Name = name
		if v, exists := fsm.Volumes.Get(p.own, it.to.namespace+"/"+name); exists {
			appendOnce(p.seen, &p.rows.Requires.Volumes, "volume "+v.Key(), v.Ref())
		}
	}
	var needed []string
	for _, ref := range spec.UseSecrets {
		if !ref.Optional {
			needed = append(needed, ref.Name)
		}
	}
	for _, credential := range spec.Credentials {
		needed = append(needed, credential.Name)
	}
	for _, secret := range needed {
		// A task finds a secret under its name, so a copy under another one is of no use.
		there := thing{kind: kindSecret, namespace: it.to.namespace, name: secret}
		name, err := p.need(it, kindSecret, secret, true, otherwise)
		if err != nil {
			return err
		}
		if name != secret && !kindOf(kindSecret).taken(p.comparison, there) {
			return invalid("%s needs %s under that name%s", it.from, there, otherwise)
		}
	}
	return nil
}

func saveKind() kind {
	k := kind{name: "save", scope: namespaced, normalize: checked(fsm.ValidateSaveName), add: addSave}
	same := func(saved, present fsm.WorkspaceSave) bool { return saved.Blob == present.Blob }
	return tableKind(k, kindSave, fsm.WorkspaceSaves, same, func(_ *backup, s fsm.WorkspaceSave) bool { return !s.InBuildCache() })
}

func addSave(p *plan, it *item) error {
	save, _ := fsm.WorkspaceSaves.Get(p.backup, it.from.key())
	if w := p.byThing[thing{kind: kindWorkspace, namespace: save.Namespace, name: save.Workspace}]; w != nil {
		save.Workspace = w.to.name
	}
	save.Namespace, save.Name = it.to.namespace, it.to.name
	digests := []string{save.Blob}
	var spec fsm.Spec
	if fsm.Unmarshal(save.Spec, &spec) == nil {
		spec.Inputs = nil // the save has them
		digests = append(digests, blobsOf(&spec)...)
		spec.Move(save.Namespace, p.work.references())
		if p.req.DropGrants {
			spec.DropGrants()
		}
		save.Spec, _ = fsm.Marshal(spec) // it was decoded from CBOR
	}
	if err := p.takeOver(it, &save.Owner, digests...); err != nil {
		return err
	}
	p.noteProcesses(it, save.Memory)
	save.Memory = ""
	p.rows.Saves = append(p.rows.Saves, save)
	return nil
}

func templateKind() kind {
	k := kind{name: "template", scope: namespaced, normalize: unchecked, add: addTemplate}
	same := func(saved, present fsm.Template) bool {
		return saved.Blob == present.Blob && (saved.ImportedImage || bytes.Equal(saved.Spec, present.Spec))
	}
	return tableKind(k, kindTemplate, fsm.Templates, same, nil)
}

func addTemplate(p *plan, it *item) (err error) {
	t, _ := fsm.Templates.Get(p.backup, it.from.key())
	t.Namespace, t.Name = it.to.namespace, it.to.name
	if t.Save != "" {
		t.Save, err = p.need(it, kindSave, t.Save, false, "")
		if err != nil {
			return err
		}
	}
	if t.ImportedImage {
		t.Spec, err = p.withImportedImage(it, t.Spec)
		if err != nil {
			return err
		}
	}
	if err := p.setOwner(it, &t.Owner); err != nil {
		return err
	}
	p.rows.Templates = append(p.rows.Templates, t)
	return nil
}

// withImportedImage refuses a template's spec if its image is gone, and follows that to a new name.
func (p *plan) withImportedImage(it *item, encoded []byte) ([]byte, error) {
	var spec client.TaskSpec
	if err := json.Unmarshal(encoded, &spec); err != nil {
		return nil, err
	}
	image, _ := images.Parse(spec.Image) // it was valid when the template was made
	name, err := p.need(it, kindImage, image.Name, true, "")
	if err != nil || name == image.Name {
		return encoded, err
	}
	spec.Image = name
	return json.Marshal(spec)
}

func scheduleKind() kind {
	k := kind{name: "schedule", scope: namespaced, normalize: unchecked, add: addSchedule}
	return tableKind(k, kindSchedule, fsm.Schedules, func(saved, present fsm.Schedule) bool {
		sameCommands := slices.EqualFunc(saved.Plan.Steps, present.Plan.Steps, func(a, b fsm.StepPlan) bool {
			return slices.Equal(a.Template().Command, b.Template().Command)
		})
		return saved.CreatedAt == present.CreatedAt || saved.Rules == present.Rules && sameCommands
	}, nil)
}

func addSchedule(p *plan, it *item) error {
	saved, _ := fsm.Schedules.Get(p.backup, it.from.key())
	s := fsm.Schedule{Name: it.to.name, Rules: saved.Rules, Owner: saved.Owner, Confined: saved.Confined, Follows: saved.Follows, Source: saved.Source}
	var refused error
	changesGrants := false
	s.Plan = saved.Plan.Moved(it.to.namespace, p.work.references(), func(spec *fsm.Spec) {
		mounts := spec.Shape.Volumes
		if err := p.checkGrants(it, spec); err != nil {
			refused = err
		}
		changesGrants = changesGrants || p.req.DropGrants || !slices.Equal(mounts, spec.Shape.Volumes)
	})
	if refused != nil {
		return refused
	}
	digests := blobsOfPlan(&saved.Plan)
	if s.Source != nil && changesGrants { // each tick would plan it again as it was submitted
		s.Source = nil
		p.note("%s no longer looks up its URLs at each tick, because its grants have changed: update its job", it.to)
	}
	if s.Source != nil {
		digests = slices.Concat(digests, []string{s.Source.Job}, s.Source.Blobs)
	}
	if err := p.takeOver(it, &s.Owner, digests...); err != nil {
		return err
	}
	p.note("%s is paused: see 'holdfast schedule resume'", it.to)
	p.rows.Schedules = append(p.rows.Schedules, s)
	return nil
}
