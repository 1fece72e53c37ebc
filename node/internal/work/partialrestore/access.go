package partialrestore

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/security/identity"
	"holdfast/node/internal/security/secrets"
	"holdfast/node/internal/work/taskspec"
)

// This file has the kinds that give access, and the settings and the policy, which are only shown.

func roleKind() kind {
	k := kind{name: "role", normalize: unchecked, add: func(p *plan, it *item) error {
		role, _ := fsm.CustomRoles.Get(p.backup, it.from.name)
		p.rows.Roles = append(p.rows.Roles, fsm.CustomRole{Name: it.to.name, Actions: role.Actions})
		return nil
	}}
	return tableKind(k, kindRole, fsm.CustomRoles, func(_, _ fsm.CustomRole) bool { return true }, nil) // admins change roles in place
}

// roleFor returns the cluster's name of a built-in or custom role.
func (p *plan) roleFor(it *item, role string) (string, error) {
	return p.need(it, kindRole, role, true, "")
}

// findOriginal returns the name of the row that is a backup's row, or was restored from it.
func findOriginal[Row interface{ Original() fsm.Original }](c *comparison, table *fsm.Table[Row], prefix, name string, saved Row) string {
	if present, found := table.Get(c.own, prefix+name); found && present.Original() == saved.Original() {
		return name
	}
	for present := range table.Scan(c.own, prefix, "") {
		if present.Original() == saved.Original() {
			return strings.TrimPrefix(table.Key(present), prefix)
		}
	}
	return ""
}

// originalFor returns the RestoredFrom of an item. A copy beside the original has none, so that it never takes its place.
func (p *plan) originalFor(it *item, saved fsm.Original) fsm.Original {
	if kindOf(it.from.kind).find(p.comparison, it.from, it.to.namespace) != "" {
		return fsm.Original{}
	}
	return saved
}

func userKind() kind {
	k := kind{name: "user", add: addUser, normalize: func(name string) (string, error) { return identity.Normalize(name), nil }}
	k = tableKind(k, kindUser, fsm.Users, nil, nil)
	k.find = func(c *comparison, t thing, _ string) string {
		saved, inBackup := fsm.Users.Get(c.backup, t.name)
		_, joined := fsm.PastOf(c.own, saved)
		if !inBackup {
			return ""
		}
		if joined && k.taken(c, t) {
			return t.name
		}
		return findOriginal(c, fsm.Users, "", t.name, saved)
	}
	return k
}

func addUser(p *plan, it *item) error {
	saved, _ := fsm.Users.Get(p.backup, it.from.name)
	last, err := p.lastCredentials(it, saved)
	if err != nil {
		return err
	}
	u, dropped, err := identity.RestoredUser(p.backup, saved, it.to.name, last, p.key)
	if err != nil {
		return err
	}
	if dropped.Password {
		p.note("%s comes without a password, because it or their second factors changed after the backup: set one with 'holdfast user reset-password %s'", it.to, u.Name)
	}
	if dropped.Factors {
		p.note("%s comes without second factors, because they changed after the backup: have them enroll one, as with 'holdfast mfa enroll totp'", it.to)
	}
	u.Role, err = p.roleFor(it, u.Role)
	if err != nil {
		return err
	}
	u.RestoredFrom = p.originalFor(it, saved.Original())
	if saved.Invitation != nil {
		p.note("the invitation of %s stays void: invite them again", it.to)
	}
	for other := range fsm.Users.Scan(p.own, "", "") {
		if u.HostAccount != nil && other.HostAccount != nil && other.HostAccount.UID == u.HostAccount.UID {
			p.note("%s comes without their host account, because user %s has its UID", it.to, other.Name)
			u.HostAccount, u.ExtraHostGroups, u.HostBoundAt, u.HostSuspension = nil, nil, 0, ""
		}
	}
	left := fsm.FormerPrincipal(it.from.name)
	if deleted, _ := fsm.PastOf(p.own, saved); deleted {
		if hasSuspendedKeys(p.own, left) { // a transfer takes their work from keys that are still suspended
			p.note("the keys of %s stay suspended: first run 'holdfast user transfer %[1]s --to %s --kind token,invitation', so that they keep their work", left, u.Principal())
		}
		p.note("what the deletion left with %s stays there: give it back with 'holdfast user transfer %[1]s --to %s'", left, u.Principal())
	}
	p.warnOfPolicy(it, left)
	p.rows.Users = append(p.rows.Users, u)
	return p.addBindings(it, fsm.BindingsOf(p.backup, saved.Principal()))
}

// lastCredentials returns those that a backup's user has now, or had at their deletion.
func (p *plan) lastCredentials(it *item, saved fsm.User) (fsm.CredentialIDs, error) {
	name := kindOf(it.from.kind).find(p.comparison, it.from, it.to.namespace)
	if present, exists := fsm.Users.Get(p.own, name); exists {
		return identity.CredentialIDsOf(p.own, present)
	}
	return fsm.LastCredentialsOf(p.own, saved), nil
}

func hasSuspendedKeys(r fsm.Reader, issuer string) bool {
	for key := range fsm.KeysUnder(r, issuer) {
		if fsm.SuspensionOf(r, key) != 0 {
			return true
		}
	}
	return false
}

func namespaceKind() kind {
	k := tableKind(kind{name: "namespace", normalize: checked(fsm.ValidateNamespace), add: addNamespace}, kindNamespace, fsm.Namespaces, nil, nil)
	k.has = func(b *backup, t thing) (string, bool) {
		_, found := fsm.FindNamespace(b, t.name)
		return "", found
	}
	k.taken = func(c *comparison, t thing) bool {
		_, found := fsm.FindNamespace(c.own, t.name)
		return found
	}
	k.find = func(c *comparison, t thing, _ string) string {
		if t.name == fsm.DefaultNamespace {
			return t.name
		}
		saved, _ := fsm.FindNamespace(c.backup, t.name)
		return findOriginal(c, fsm.Namespaces, "", t.name, saved)
	}
	return k
}

func addNamespace(p *plan, it *item) error {
	saved, _ := fsm.FindNamespace(p.backup, it.from.name)
	p.rows.Namespaces = append(p.rows.Namespaces, fsm.Namespace{Name: it.to.name, Quota: saved.Quota, RestoredFrom: p.originalFor(it, saved.Original())})
	p.files.pending = append(p.files.pending, fsm.PendingNamespace{Name: it.to.name, From: saved.Original()})
	p.note("%s comes without its tokens and its unfinished work", it.to)
	p.warnOfPolicy(it, fsm.FormerNamespace(it.from.name))
	return p.addBindings(it, slices.DeleteFunc(fsm.Bindings.List(p.backup, ""), func(b fsm.Binding) bool { return b.Namespace != saved.Name }))
}

// addBindings adds those of an item's bindings whose subject and namespace are the ones that they were.
func (p *plan) addBindings(it *item, bindings []fsm.Binding) error {
	for _, saved := range bindings {
		b, lacks := p.bindingFor(saved)
		if lacks != "" {
			p.note("%s is left out, because the cluster lacks that %s", bindingThing(saved), lacks)
			continue
		}
		var err error
		b.Role, err = p.roleFor(it, b.Role)
		if err != nil {
			return err
		}
		appendOnce(p.seen, &p.rows.Bindings, bindingThing(b).String(), b)
	}
	return nil
}

// bindingFor returns a backup's binding with the cluster's subject and namespace, or which of the two is gone.
func (p *plan) bindingFor(b fsm.Binding) (_ fsm.Binding, lacks string) {
	kind, _, _ := strings.Cut(b.Subject, ":")
	b.Subject = p.principalFor(b.Subject)
	if b.Namespace != fsm.AllNamespaces {
		b.Namespace = p.namespaceFor(b.Namespace)
	}
	token, _ := fsm.FindToken(p.own, strings.TrimPrefix(b.Subject, "token:"))
	confinedElsewhere := kind == "token" && cmp.Or(token.TermsOrZero().Namespace, b.Namespace) != b.Namespace
	switch {
	case b.Subject == "", confinedElsewhere:
		return b, kind
	case b.Namespace == "":
		return b, "namespace"
	}
	return b, ""
}

func bindingThing(b fsm.Binding) thing {
	return thing{kind: kindBinding, name: b.Namespace + "/" + b.Role + "/" + b.Subject}
}

func parseBinding(t thing) (b fsm.Binding) {
	b.Namespace, b.Role, _ = strings.Cut(t.name, "/")
	b.Role, b.Subject, _ = strings.Cut(b.Role, "/")
	return b
}

// bindingKind names each as NAMESPACE/ROLE/SUBJECT.
func bindingKind() kind {
	isIn := func(r fsm.Reader, b fsm.Binding) bool { return slices.Contains(fsm.BindingsOf(r, b.Subject), b) }
	find := func(c *comparison, t thing, _ string) string {
		if b, lacks := (&plan{comparison: c, seen: map[string]bool{}}).bindingFor(parseBinding(t)); lacks == "" && isIn(c.own, b) {
			return t.name
		}
		return ""
	}
	return kind{
		name: "binding",
		list: func(b *backup, _ string) (things []thing) {
			for binding := range fsm.Bindings.Scan(b, "", "") {
				things = append(things, bindingThing(binding))
			}
			return things
		},
		has:   func(b *backup, t thing) (string, bool) { return "", isIn(b, parseBinding(t)) },
		find:  find,
		taken: func(c *comparison, t thing) bool { return find(c, t, "") != "" },
		add:   addBinding,
	}
}

func addBinding(p *plan, it *item) error {
	saved := parseBinding(it.from)
	_, name, _ := strings.Cut(saved.Subject, ":")
	switch _, lacks := p.bindingFor(saved); lacks {
	case "":
		return p.addBindings(it, []fsm.Binding{saved})
	case "namespace":
		return p.refuseWithout(it, thing{kind: kindNamespace, name: saved.Namespace})
	case "user":
		return p.refuseWithout(it, thing{kind: kindUser, name: name})
	default:
		return pipeline.Errorf(client.CodeConflict, "%s is of a token that the cluster lacks", it.from)
	}
}

// refuseWithout is for an item that needs a user or a namespace.
func (p *plan) refuseWithout(it *item, t thing) error {
	lacked := p.suggest(t, "")
	return &refusal{detail: fmt.Sprintf("%s needs the backup's %s, which the cluster lacks: add %s to --only", it.from, t, lacked), item: lacked}
}

func tokenKind() kind {
	taken := func(c *comparison, t thing) bool {
		_, found := fsm.FindToken(c.own, t.name)
		return found
	}
	return kind{
		name: "token",
		list: func(b *backup, _ string) (things []thing) {
			for _, token := range b.Tokens() {
				things = append(things, thing{kind: kindToken, name: token.ID})
			}
			return things
		},
		has: func(b *backup, t thing) (string, bool) {
			_, found := fsm.FindToken(b, t.name)
			return "", found
		},
		find: func(c *comparison, t thing, _ string) string {
			if taken(c, t) { // IDs are random
				return t.name
			}
			return ""
		},
		taken: taken,
		add:   addToken,
	}
}

// addToken gives a token that was rotated after the backup a secret that nobody has. The backup's may
// have leaked, and the later one may be that of a thief who rotated it.
func addToken(p *plan, it *item) (err error) {
	saved, _ := fsm.FindToken(p.backup, it.from.name)
	token := fsm.CreateToken{ID: saved.ID, Name: saved.Name, Role: saved.Role, Hash: saved.Hash, Expires: saved.Expires}
	if fsm.LastSecretOf(p.own, saved) != saved.Hash {
		if saved.TermsOrZero().Personal {
			return pipeline.Errorf(client.CodeConflict, "the secret of %s changed after the backup: its user can create a new one, which reaches the same work", it.from)
		}
		token.Hash = sha256.Sum256([]byte(rand.Text()))
		p.note("%s comes without a secret, because that changed after the backup: issue a new one with 'holdfast token rotate %s'", it.to, saved.ID)
	}
	if saved.Terms != nil {
		terms := *saved.Terms
		if confined := terms.Namespace; confined != "" {
			terms.Namespace = p.namespaceFor(confined)
			if terms.Namespace == "" {
				return p.refuseWithout(it, thing{kind: kindNamespace, name: confined})
			}
		}
		terms.CustomRole, err = p.roleFor(it, terms.CustomRole)
		if err != nil {
			return err
		}
		token.Terms = &terms
	}
	token.Creator, err = p.issuerFor(it, saved)
	if err != nil {
		return err
	}
	if saved.Expires != 0 && saved.Expires <= p.state.Now() {
		p.note("%s has expired: see 'holdfast token renew'", it.to)
	}
	it.shown.Owner = token.Creator
	p.rows.Tokens = append(p.rows.Tokens, token)
	return p.addBindings(it, fsm.BindingsOf(p.backup, "token:"+saved.ID))
}

// issuerFor refuses a token that would be suspended if it had stayed, unless the request names another issuer.
func (p *plan) issuerFor(it *item, saved fsm.TokenView) (string, error) {
	origin, _ := fsm.TokenOrigins.Get(p.backup, saved.ID)
	present := p.principalFor(origin.Creator)
	issuer, _ := fsm.FindToken(p.backup, strings.TrimPrefix(origin.Creator, "token:"))
	former, _ := fsm.FormerOwners.Get(p.backup, origin.Creator)
	user, _ := fsm.Users.Get(p.own, strings.TrimPrefix(present, "user:"))
	// Revoking the first admin's token suspends nothing.
	needsNone := origin.Creator == "" || cmp.Or(issuer.Name, former.Name) == fsm.FirstAdminName
	suspended := user.Disabled || fsm.SuspensionOf(p.own, present)|fsm.SuspensionOf(p.backup, "token:"+saved.ID) != 0
	inOrder := !suspended && (present != "" || needsNone)
	if named := p.req.Owner; named != "" && named != client.OwnerNobody && (!inOrder || len(p.req.Only) == 1) {
		if saved.TermsOrZero().Personal && named != present {
			return "", pipeline.Errorf(client.CodeConflict, "%s is a personal token of %s, and would let them act as %s: have that user create their own", it.from, origin.Creator, named)
		}
		p.usedOwner = true
		return named, nil
	}
	if inOrder {
		return present, nil
	}
	name, isUser := strings.CutPrefix(origin.Creator, "user:")
	detail := fmt.Sprintf("%s was issued by %s, who is gone, disabled or suspended: name its new issuer with --owner", it.from, origin.Creator)
	if _, inBackup := fsm.Users.Get(p.backup, name); isUser && inBackup && present == "" {
		lacked := p.suggest(thing{kind: kindUser, name: name}, "")
		return "", &refusal{detail: fmt.Sprintf("%s, or add %s to --only", detail, lacked), item: lacked}
	}
	return "", pipeline.Errorf(client.CodeConflict, "%s", detail)
}

func secretKind() kind {
	k := kind{name: "secret", scope: namespaced, add: addSecret, normalize: func(name string) (string, error) {
		if !taskspec.IsSecretName(name) {
			return "", fmt.Errorf("%.70q is not the name of a secret: use up to 64 letters, digits and . _ -", name)
		}
		return name, nil
	}}
	return tableKind(k, kindSecret, fsm.Secrets, func(saved, present fsm.StoredSecret) bool {
		last := saved.Current()
		v, kept := present.Find(last.Version)
		return kept && v.CreatedAt == last.CreatedAt || !kept && present.Current().Version > last.Version
	}, nil)
}

// isSystemSecret is true for the cluster's own credentials, which never go with a copy of the default namespace.
func isSystemSecret(t thing) bool {
	return t.kind == kindSecret && t.namespace == fsm.DefaultNamespace && strings.HasPrefix(t.name, secrets.SystemPrefix)
}

func addSecret(p *plan, it *item) error {
	if isSystemSecret(it.from) && !isSystemSecret(it.to) {
		return invalid("tasks could read %s as %s: keep it in the default namespace, with a name that starts with %s", it.from, it.to, secrets.SystemPrefix)
	}
	saved, _ := fsm.Secrets.Get(p.backup, it.from.key())
	restored, err := secrets.Restored(p.backup, saved, it.to.namespace, it.to.name, p.key)
	p.rows.Secrets = append(p.rows.Secrets, restored)
	return err
}

func settingKind() kind {
	k := tableKind(kind{name: "setting"}, kindSetting, fsm.SettingValues, func(saved, present fsm.Setting) bool { return saved == present }, nil)
	k.taken = nil
	k.add = func(p *plan, it *item) error {
		saved, _ := fsm.SettingValues.Get(p.backup, it.from.name)
		it.shown.Text = saved.JSON
		return nil
	}
	return k
}

func policyKind() kind {
	return kind{
		name: "policy",
		list: func(b *backup, _ string) []thing {
			if b.Policy() == "" {
				return nil
			}
			return []thing{{kind: kindPolicy}}
		},
		has: func(b *backup, t thing) (string, bool) { return "", t.name == "" && b.Policy() != "" },
		find: func(c *comparison, _ thing, _ string) string {
			if c.backup.Policy() == c.state.Policy() {
				return "policy"
			}
			return ""
		},
		add: func(p *plan, it *item) error {
			it.shown.Text = p.backup.Policy()
			return nil
		},
	}
}
