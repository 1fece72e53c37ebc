package fsm

import (
	"slices"
	"strings"
)

// disown passes all that a user owns or created to FormerPrincipal. It changes tasks,
// so the command must not be refused afterwards. List every table with owners here.
func (m *machine) disown(user string) {
	if m.cluster.Level < disownLevel {
		return
	}
	from, to := User{Name: user}.Principal(), FormerPrincipal(user)
	m.disownSecretReaders(from, to)
	m.disownFormerTokens(from, to)
	for o := range TokenOrigins.Scan(m, "", "") {
		switch t, _ := FindToken(m, o.ID); {
		case o.Creator != from:
		case t.TermsOrZero().Personal:
			m.dropToken(o.ID)
			m.changes = append(m.changes, Change{Kind: ChangeToken})
		default:
			o.Creator = to
			TokenOrigins.Put(m, o)
		}
	}
	for u := range Users.Scan(m, "", "") {
		if u.Invitation != nil && u.Invitation.By == from {
			u.Invitation = &Invitation{By: to, Expires: u.Invitation.Expires, Through: u.Invitation.Through}
			Users.Put(m, u)
		}
	}
	changeOwner(m, TokenOrigins, from, to, func(o *TokenOrigin) *string { return &o.Owner })
	changeOwner(m, Jobs, from, to, func(j *Job) *string { return &j.Owner })
	changeOwner(m, Schedules, from, to, func(s *Schedule) *string { return &s.Owner })
	changeOwner(m, Workspaces, from, to, func(w *Workspace) *string { return &w.Owner })
	changeOwner(m, WorkspaceSaves, from, to, func(s *WorkspaceSave) *string { return &s.Owner })
	changeOwner(m, WorkspaceHeaderRules, from, to, func(r *HeaderRules) *string { return &r.Owner })
	changeOwner(m, preemptors, from, to, func(p *preemptor) *string { return &p.Owner })
	changeOwner(m, Templates, from, to, func(t *Template) *string { return &t.Owner })
	changeOwner(m, Volumes, from, to, func(v *Volume) *string { return &v.Owner })
	changeOwner(m, Images, from, to, func(i *ImportedImage) *string { return &i.Owner })
	changeOwner(m, FormerImages, from, to, func(i *FormerImage) *string { return &i.Owner })
	changeOwner(m, failingUnits, from, to, func(f *unitFailures) *string { return &f.Owner })
	changeOwner(m, failingOwners, from, to, func(o *failingOwner) *string { return &o.Owner })
	m.disownLedger(from, to)
	if old := m.owners[from]; old != nil {
		m.tasks.ascend(1, len(m.tasks.pages), func(t *task) bool {
			if t.owner == old {
				m.setOwner(t, to)
			}
			return old.refs > 0
		})
	}
}

// retireFromPolicy makes the rules that name a user name FormerPrincipal instead. The
// history changes too, or a rollback would give them to a new user of that name.
func (m *machine) retireFromPolicy(user string) {
	if m.cluster.Level < RetiredRulesLevel {
		return
	}
	from, to := `"`+User{Name: user}.Principal()+`"`, `"`+FormerPrincipal(user)+`"`
	for r := range PolicyHistory.Scan(m, "", "") {
		if strings.Contains(r.Policy, from) {
			r.Policy = strings.ReplaceAll(r.Policy, from, to)
			PolicyHistory.Put(m, r)
		}
	}
	if strings.Contains(m.cluster.Policy, from) {
		m.cluster.Policy = strings.ReplaceAll(m.cluster.Policy, from, to)
		m.changes = append(m.changes, Change{Kind: ChangeCluster})
	}
}

func changeOwner[Row any](tx *Tx, table *Table[Row], from, to string, owner func(*Row) *string) {
	for row := range table.Scan(tx, "", "") {
		if *owner(&row) == from {
			table.Delete(tx, table.Key(row))
			*owner(&row) = to
			table.Put(tx, row)
		}
	}
}

// disownFormerTokens is the part of disown for revoked tokens.
func (m *machine) disownFormerTokens(from, to string) {
	changeOwner(m, FormerOwners, from, to, func(f *FormerOwner) *string { return &f.Owner })
	changeOwner(m, FormerOwners, from, to, func(f *FormerOwner) *string { return &f.Creator })
}

// disownSecretReaders is the part of disown for StoredSecret.Readers. It precedes the other
// parts: if an earlier namesake has left work, that must not get what was set after they had left.
func (m *machine) disownSecretReaders(from, to string) {
	var owners map[string]bool
	for s := range Secrets.Scan(m, "", "") {
		i := slices.Index(s.Readers, from)
		if i < 0 {
			continue
		}
		if owners == nil {
			owners = m.ownersOfWork()
		}
		s.Readers = slices.Clone(s.Readers)
		s.Readers[i] = to
		if owners[to] {
			s.Readers = slices.Delete(s.Readers, i, i+1)
			chargeSecrets(m, s.Namespace, -secretReaderBytes)
		}
		Secrets.Put(m, s)
	}
}
