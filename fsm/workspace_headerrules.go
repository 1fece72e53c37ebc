package fsm

import (
	"errors"
	"time"
)

const (
	// MaxHeaderRulesBytes bounds the plaintext of a workspace's rules, and MaxHeaderHosts their hosts.
	MaxHeaderRulesBytes = 16 << 10
	MaxHeaderHosts      = 10

	// maxHeaderRules is per namespace: twice its workspaces.
	maxHeaderRules = 2000
	// unclaimedRulesLife is for rules whose server was lost before it could create their workspace.
	unclaimedRulesLife = time.Hour
)

// HeaderRules are the headers that the egress proxy adds to a workspace's requests. They are stored
// before the workspace is created, apply only while it has their owner, and are deleted with it.
type HeaderRules struct {
	Namespace string   `cbor:"1,keyasint"`
	Workspace string   `cbor:"2,keyasint"`
	Owner     string   `cbor:"3,keyasint"`
	Hosts     []string `cbor:"4,keyasint,omitempty"` // HOST:PORT; they never change
	Headers   Sealed   `cbor:"5,keyasint"`
	SetAt     int64    `cbor:"6,keyasint,omitempty"`
}

// WorkspaceHeaderRules has the keys of Workspaces.
var WorkspaceHeaderRules = DefineSealed(DefineTable(Table[HeaderRules]{
	Name: "workspace_header_rules", Section: 86, Level: 6, Backup: BackupReplace,
	Key: func(r HeaderRules) string { return r.Namespace + "/" + r.Workspace },
}), func(r *HeaderRules) []*Sealed { return []*Sealed{&r.Headers} })

// HeaderRulesOf returns the rules that apply to a workspace.
func HeaderRulesOf(r Reader, key string) (HeaderRules, bool) {
	rules, stored := WorkspaceHeaderRules.Get(r, key)
	w, exists := Workspaces.Get(r, key)
	return rules, stored && exists && w.Owner == rules.Owner
}

func (r *HeaderRules) validate() error {
	if len(r.Hosts) > MaxHeaderHosts || len(r.Headers.Data) > MaxHeaderRulesBytes+secretVersionOverhead {
		return errors.New("the rules are too large")
	}
	return nil
}

// CmdPrepareHeaderRules stores the rules of a workspace that is about to be created or, without
// hosts, withdraws them. It changes nothing once the workspace exists.
var CmdPrepareHeaderRules = DefineCommand(86, "prepare_header_rules", 6, func(tx *Tx, r *HeaderRules) Result {
	key := WorkspaceHeaderRules.Key(*r)
	if _, exists := Workspaces.Get(tx, key); exists {
		return Result{}
	}
	if len(r.Hosts) == 0 {
		WorkspaceHeaderRules.Delete(tx, key)
		return Result{}
	}
	if result := tx.RequireNamespace(r.Namespace); result.Code != OK {
		return result
	}
	dropUnclaimedRules(tx)
	if len(WorkspaceHeaderRules.List(tx, r.Namespace+"/")) >= maxHeaderRules {
		return refuse(CodeConflict, "namespace %q has header rules for %d workspaces: delete some first", r.Namespace, maxHeaderRules)
	}
	return putHeaderRules(tx, *r)
})

// CmdChangeHeaderRules replaces the Headers of a workspace's rules.
var CmdChangeHeaderRules = DefineCommand(87, "change_header_rules", 6, func(tx *Tx, r *HeaderRules) Result {
	rules, ok := HeaderRulesOf(tx, WorkspaceHeaderRules.Key(*r))
	if !ok || rules.Owner != r.Owner {
		return refuse(CodeNotFound, "workspace %.70q has no header rules", r.Workspace)
	}
	rules.Headers = r.Headers
	return putHeaderRules(tx, rules)
})

func putHeaderRules(tx *Tx, rules HeaderRules) Result {
	rules.SetAt = tx.Now()
	WorkspaceHeaderRules.Put(tx, rules)
	return tx.CheckSealed(rules.Headers)
}

func dropUnclaimedRules(tx *Tx) {
	for _, rules := range WorkspaceHeaderRules.List(tx, "") {
		key := WorkspaceHeaderRules.Key(rules)
		_, claimed := Workspaces.Get(tx, key)
		if !claimed && tx.Now()-rules.SetAt > int64(unclaimedRulesLife) {
			WorkspaceHeaderRules.Delete(tx, key)
		}
	}
}

// deleteHeaderRules writes nothing below the table's feature level.
func deleteHeaderRules(tx *Tx, key string) {
	if _, stored := WorkspaceHeaderRules.Get(tx, key); stored {
		WorkspaceHeaderRules.Delete(tx, key)
	}
}
