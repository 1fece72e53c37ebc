package handover

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/security/identity"
	"holdfast/node/internal/security/owners"
	"holdfast/node/internal/storage/urlinput"
	"holdfast/node/internal/work/taskspec"
)

// Transfer gives a part of the inventory to another owner.
type Transfer struct {
	Selection
	To    string
	Kinds []string // by default all but tokens and invitations
	IDs   []string // by default all but finished jobs

	// Workspace stops and transfers one.
	Workspace func(ctx context.Context, namespace, name string) error
}

// transferable lists the kinds that can change their owner.
func transferable() []fsm.OwnedKind {
	return slices.DeleteFunc(fsm.OwnedKinds(), func(k fsm.OwnedKind) bool { return k == fsm.OwnedSession })
}

func (t *Transfer) kinds() (kinds []fsm.OwnedKind, _ error) {
	if len(t.Kinds) == 0 {
		return slices.DeleteFunc(transferable(), isKey), nil
	}
	for _, name := range t.Kinds {
		kind := fsm.OwnedKind(name)
		if !slices.Contains(transferable(), kind) {
			return nil, problem.InvalidAt("body.kinds", "has %.64q, want some of %v", name, transferable())
		}
		kinds = append(kinds, kind)
	}
	return kinds, nil
}

// checkRecipient also refuses a caller who holds less than the recipient, in whose name the work will run.
func (t *Transfer) checkRecipient(h *feature.Host, c *pipeline.Caller, kinds []fsm.OwnedKind) error {
	recipient := &pipeline.Caller{Principal: t.To}
	onlyKeys := !slices.ContainsFunc(kinds, func(k fsm.OwnedKind) bool { return !isKey(k) }) // a rotated token can take its own back
	switch {
	case t.To == t.Principal && !onlyKeys:
		return problem.InvalidAt("body.to", "is the present owner")
	case strings.HasPrefix(t.To, fsm.FormerPrincipal("")), identity.Feature.Of(h).ActAs(recipient, now(h)) != nil:
		return problem.InvalidAt("body.to", "%s does not exist, or is disabled, suspended or expired", t.To)
	case recipient.Personal():
		return problem.InvalidAt("body.to", "%s is a personal token: name its user instead", t.To)
	}
	return h.Pipeline.MayActAs(c, recipient)
}

// Run transfers what the principal owns, and what its revoked, suspended and expired tokens have left. A token
// that still works keeps its own. It returns what has moved, and what could not.
func (t *Transfer) Run(ctx context.Context, h *feature.Host, c *pipeline.Caller) (client.Leftovers, error) {
	kinds, err := t.kinds()
	if err != nil {
		return client.Leftovers{}, err
	}
	if err := t.checkRecipient(h, c, kinds); err != nil {
		return client.Leftovers{}, err
	}
	m := &mover{Transfer: t, report: newReport(t.Selection.Namespace), host: h, caller: c, rights: owners.NewRights(h), reported: map[string]bool{}}
	keyKinds := slices.DeleteFunc(slices.Clone(kinds), func(k fsm.OwnedKind) bool { return !isKey(k) })
	if len(keyKinds) > 0 {
		m.moveKeys(ctx, keyKinds) // first, so that a key which works again keeps its work
		kinds = slices.DeleteFunc(kinds, isKey)
	}
	staying := map[string]bool{t.To: true}
	for o := range (Selection{Principal: t.Principal}).entries(h, fsm.OwnedToken) {
		if o.Active && o.Suspended == 0 {
			staying["token:"+o.ID] = true
		}
	}
	m.findMovingTargets(kinds, staying)
	for _, kind := range fsm.OwnedKinds() {
		if !slices.Contains(kinds, kind) {
			continue
		}
		m.pending = map[fsm.Account][]fsm.Owned{}
		for o := range t.entries(h, kind) {
			if !staying[o.Owner] && t.selects(o) {
				m.move(ctx, o, o.Specs())
			}
		}
		if kind == fsm.OwnedJob {
			m.moveFinishedJobs(ctx, staying)
		}
		for account := range m.pending {
			m.flush(ctx, account)
		}
	}
	m.failUnmatchedIDs()
	return m.Leftovers, nil
}

func (t *Transfer) selects(o fsm.Owned) bool {
	if o.Step.Job != 0 { // it goes with its job
		return false
	}
	return len(t.IDs) == 0 || slices.Contains(t.IDs, o.ID)
}

// mover carries out a Transfer.
type mover struct {
	*Transfer
	*report
	host    *feature.Host
	caller  *pipeline.Caller
	rights  *owners.Rights
	pending map[fsm.Account][]fsm.Owned // of one kind

	reported      map[string]bool // by ID, also beyond those that the report lists
	movingTargets map[entryKey]bool
}

// entryKey identifies an entry of the inventory.
type entryKey struct {
	kind          fsm.OwnedKind
	namespace, id string
}

func (m *mover) add(item client.Leftover, err error) {
	m.reported[item.ID] = true
	m.report.add(item, err)
}

// findMovingTargets notes the selected workspaces and tasks. Work that uses one as its service can move before it does.
func (m *mover) findMovingTargets(kinds []fsm.OwnedKind, staying map[string]bool) {
	m.movingTargets = map[entryKey]bool{}
	for o := range m.entries(m.host, fsm.OwnedJob, fsm.OwnedWorkspace, fsm.OwnedTask) {
		selected := slices.Contains(kinds, o.Kind) && !staying[o.Owner] && m.selects(o)
		withItsJob := o.Step.Job != 0 && m.movingTargets[entryKey{fsm.OwnedJob, o.Namespace, o.Step.Job.String()}]
		if selected || withItsJob {
			m.movingTargets[entryKey{o.Kind, o.Namespace, o.ID}] = true
		}
	}
}

// findJob also finds a finished job, which the inventory leaves out.
func (m *mover) findJob(text string) (fsm.Job, bool) {
	id, _ := fsm.ParseJobID(text) // no job has the ID 0
	j, exists := fsm.Jobs.Get(m.host.State, id.Key())
	inSelection := m.Selection.Namespace == "" || m.Selection.Namespace == j.Plan.Namespace
	return j, exists && inSelection && id.String() == text
}

// moveFinishedJobs moves those that are named, so that the recipient can retry them.
func (m *mover) moveFinishedJobs(ctx context.Context, staying map[string]bool) {
	selected := fsm.WithIssued(m.host.State, m.principals(m.host.State)...)
	for _, id := range slices.Compact(slices.Sorted(slices.Values(m.IDs))) {
		j, found := m.findJob(id)
		wasActive := m.movingTargets[entryKey{fsm.OwnedJob, j.Plan.Namespace, id}]
		if !found || wasActive || !selected[j.Owner] || staying[j.Owner] {
			continue
		}
		var specs []*fsm.Spec
		for _, step := range j.Plan.Steps {
			spec := new(fsm.Spec)
			_ = fsm.Unmarshal(step.Spec, spec) // it was checked at its submission
			specs = append(specs, spec)
		}
		m.move(ctx, fsm.Owned{Kind: fsm.OwnedJob, ID: id, Name: j.Plan.Name, Namespace: j.Plan.Namespace, Owner: j.Owner}, specs)
	}
}

// failUnmatchedIDs reports the IDs that have selected nothing. What the recipient has already is no
// failure, so a request can be repeated. Nor is a finished task, which may have ended since it was listed.
func (m *mover) failUnmatchedIDs() {
	if !slices.ContainsFunc(m.IDs, func(id string) bool { return !m.reported[id] }) {
		return
	}
	arrived := map[string]bool{}
	filter := fsm.InventoryFilter{Owners: map[string]bool{m.To: true}, Namespace: m.Selection.Namespace}
	for o := range m.host.State.Inventory(filter, now(m.host)) {
		arrived[o.ID] = true
	}
	why := fmt.Sprintf("%s has nothing with this ID that can be transferred. Expired keys and "+
		"what a working key owns stay, and a key needs the kind token", m.Principal)
	selected := fsm.WithIssued(m.host.State, m.principals(m.host.State)...)
	for _, id := range m.IDs {
		j, isJob := m.findJob(id)
		hasArrived := arrived[id] || isJob && j.Owner == m.To
		taskID, _ := fsm.ParseTaskID(id) // no task has the ID 0
		task, isTask := m.host.State.Task(taskID)
		hasEnded := isTask && task.State.Terminal() && (selected[task.Owner] || task.Owner == m.To)
		if m.reported[id] || hasArrived || hasEnded {
			continue
		}
		m.Failed++
		if m.Failed <= maxListed {
			m.Items = append(m.Items, client.Leftover{ID: id, Error: why})
		}
	}
}

func (m *mover) move(ctx context.Context, o fsm.Owned, specs []*fsm.Spec) {
	if o.Kind == fsm.OwnedWorkspace {
		m.add(show(o), m.Workspace(ctx, o.Namespace, o.ID))
		return
	}
	if why := m.refusal(o, specs); why != "" {
		m.add(show(o), problem.New(client.CodeGrantDenied, "%s", why))
		return
	}
	account := fsm.Account{Namespace: o.Namespace, Owner: o.Owner}
	m.pending[account] = append(m.pending[account], o)
	if len(m.pending[account]) == entriesPerCommand/4 { // an image's name can be long
		m.flush(ctx, account)
	}
}

func (m *mover) flush(ctx context.Context, account fsm.Account) {
	batch := m.pending[account]
	delete(m.pending, account)
	cmd := fsm.TransferOwned{Kind: batch[0].Kind, Namespace: account.Namespace, From: account.Owner, To: m.To}
	for _, o := range batch {
		cmd.IDs = append(cmd.IDs, o.ID)
	}
	result, err := propose(ctx, m.host, m.caller, fsm.CmdTransferOwned, cmd)
	if err == nil && int(result.Count) < len(batch) { // some have ended meanwhile
		arrived := map[string]bool{}
		filter := fsm.InventoryFilter{Owners: map[string]bool{m.To: true}, Namespace: account.Namespace, Kinds: []fsm.OwnedKind{cmd.Kind}}
		for o := range m.host.State.Inventory(filter, now(m.host)) {
			arrived[o.ID] = true
		}
		batch = slices.DeleteFunc(batch, func(o fsm.Owned) bool { return !arrived[o.ID] })
	}
	for _, o := range batch {
		m.add(show(o), err)
	}
}

// refusal says why the recipient could not have created an entry, or returns "".
func (m *mover) refusal(o fsm.Owned, specs []*fsm.Spec) string {
	h, recipient := m.host, m.rights.Of(m.To, o.Namespace)
	if recipient.Lost != "" {
		return m.To + " may not submit in namespace " + o.Namespace + ": bind the submitter role to them there first"
	}
	if o.Kind == fsm.OwnedSchedule {
		if err := h.Pipeline.Check(recipient.Caller, "create-schedule", pipeline.Resource{}); err != nil {
			return err.Error()
		}
	}
	for _, spec := range specs {
		if why := refusedSpec(h, recipient.Caller, spec); why != "" {
			return why
		}
		if why := m.refusedService(recipient.Caller, o.Namespace, spec); why != "" {
			return why
		}
	}
	return ""
}

// refusedService names a service that would refuse the work's connections once the recipient owns it, or returns "".
func (m *mover) refusedService(recipient *pipeline.Caller, namespace string, spec *fsm.Spec) string {
	admitter := taskspec.Admitter{Host: m.host, Grants: m.host.Grants}
	for _, service := range spec.Services {
		target := entryKey{fsm.OwnedWorkspace, namespace, service.Target}
		if service.Task != 0 {
			target = entryKey{fsm.OwnedTask, namespace, service.Task.String()}
		}
		task, isTask := m.host.State.Task(service.Task)
		hasEnded := isTask && task.State.Terminal()
		if service.Step || hasEnded || m.movingTargets[target] {
			continue
		}
		err := admitter.CheckService(recipient, namespace, service)
		if err != nil && !errors.Is(err, taskspec.ErrTargetGone) {
			return fmt.Sprintf("%s may not use its service %s: transfer that too, or choose someone who may forward to it", m.To, target.id)
		}
	}
	return ""
}

func refusedSpec(h *feature.Host, c *pipeline.Caller, spec *fsm.Spec) string {
	if spec.RunAs != nil {
		return "it runs as its owner's host account, which nobody can take over: stop it, and submit it again"
	}
	if refused := h.Grants.Check(c.Principal, c.PolicyRole(), spec); len(refused) > 0 {
		return refused[0].Message
	}
	for _, mount := range spec.Shape.Volumes {
		v, _ := fsm.FindVolume(h.State, c.Namespace, mount.Name)
		if taskspec.CheckMount(h.Pipeline, c, mount.Mode, v) != nil {
			return c.Principal + " may not mount volume " + mount.Name + ": share it, or transfer it too"
		}
	}
	var accesses []fsm.RemoteAccess
	if spec.OutputTo != nil {
		accesses = append(accesses, spec.OutputTo.Access)
	}
	for _, in := range spec.Inputs {
		if in.Remote != nil {
			accesses = append(accesses, in.Remote.Access...)
		}
	}
	for _, access := range slices.Compact(accesses) {
		if why := urlinput.WhyDenied(h.Grants, c, access); why != "" {
			return why
		}
	}
	return ""
}
