package fsm

import (
	"cmp"
	"fmt"
	"strings"
)

const (
	// DefaultNamespace always exists. A Shape stores it as "".
	DefaultNamespace = "default"
	// AllNamespaces stands for the whole cluster in bindings and permission checks.
	AllNamespaces = "*"

	maxNamespaces = 10_000
	// maxTaskCPUMillis is the most that the API lets a spec ask for.
	maxTaskCPUMillis = 1_024_000
)

// NamespaceName returns the name of the namespace that a Shape stores.
func NamespaceName(stored string) string { return cmp.Or(stored, DefaultNamespace) }

// ShapeNamespace returns what a Shape stores for a namespace's name.
func ShapeNamespace(name string) string {
	if name == DefaultNamespace {
		return ""
	}
	return name
}

// ValidateNamespace checks that a name is a DNS label (RFC 1123).
func ValidateNamespace(name string) error { return validateDNSLabel("namespace", name) }

func validateDNSLabel(what, name string) error {
	if name == "" || len(name) > 63 || strings.Trim(name, "abcdefghijklmnopqrstuvwxyz0123456789-") != "" || strings.Trim(name, "-") != name {
		return fmt.Errorf("invalid %s name %.70q: use 1 to 63 lower-case letters, digits and inner hyphens", what, name)
	}
	return nil
}

// Namespace is a tenant boundary.
type Namespace struct {
	Name      string `cbor:"1,keyasint"`
	Quota     Quota  `cbor:"2,keyasint"`
	CreatedAt int64  `cbor:"3,keyasint,omitempty"`
}

// Namespaces has a row for the default namespace only once its quota was set.
var Namespaces = DefineTable(Table[Namespace]{
	Name: "namespaces", Section: 45, Level: 2, Key: func(n Namespace) string { return n.Name },
})

// FindNamespace returns a namespace, including the default one.
func FindNamespace(r Reader, name string) (Namespace, bool) {
	n, ok := Namespaces.Get(r, name)
	n.Name = name
	return n, ok || name == DefaultNamespace
}

// RequireNamespace refuses a namespace that does not exist. A command that adds
// a row to a namespace calls it, because the namespace may just have been deleted.
func (m *machine) RequireNamespace(name string) Result {
	if _, ok := FindNamespace(m, name); !ok {
		return refuse(CodeNotFound, "namespace %q does not exist", name)
	}
	return Result{}
}

// PutNamespace creates a namespace or, with Update, replaces its quota.
type PutNamespace struct {
	Name   string `cbor:"1,keyasint"`
	Quota  Quota  `cbor:"2,keyasint"`
	Update bool   `cbor:"3,keyasint,omitempty"`
}

func (c *PutNamespace) validate() error {
	switch q := c.Quota; {
	case min(q.QueuedTasks, q.CPUMillis, q.MemoryBytes, q.Weight, q.MaxPriority, q.DefaultMaxCPUMillis, q.MaxCPUCeilingMillis) < 0:
		return fmt.Errorf("a quota must not be negative; use 0 for no limit")
	case q.DefaultLostAfter < 0 || q.DefaultLostAfter > MaxLostAfter:
		return fmt.Errorf("the default for --lost-after is %v, want up to %v, or 0 for none", q.DefaultLostAfter, MaxLostAfter)
	case q.MaxGrace < 0 || q.MaxGrace > MaxDuration:
		return fmt.Errorf("the longest --grace is %v, want a positive duration, or 0 for no limit", q.MaxGrace)
	case q.MaxPriority > maxPriority:
		return fmt.Errorf("the highest priority is %d, want 1 to %d, or 0 for no limit", q.MaxPriority, maxPriority)
	case max(q.DefaultMaxCPUMillis, q.MaxCPUCeilingMillis) > maxTaskCPUMillis:
		return fmt.Errorf("a task can use at most %d CPUs", maxTaskCPUMillis/1000)
	case q.MaxCPUCeilingMillis > 0 && q.DefaultMaxCPUMillis > q.MaxCPUCeilingMillis:
		return fmt.Errorf("the default for a task's --max-cpus is above its ceiling: change both together")
	}
	if err := c.Quota.Devices.validate(MaxQuotaDevices); err != nil {
		return err
	}
	return ValidateNamespace(c.Name)
}

func (c *PutNamespace) featureLevel() uint32 {
	if c.Quota.Reclaim || c.Quota.SeparateGPUs != "" {
		return publicPreemptionLevel
	}
	if c.Quota.Borrow {
		return PreemptionLevel
	}
	if c.Quota.Devices != "" {
		return DevicesLevel
	}
	if c.Quota.MaxGrace != 0 {
		return StoppingLevel
	}
	if c.Quota.DefaultLostAfter != 0 {
		return LongWorkLevel
	}
	if q := c.Quota; q.MaxPriority != 0 || q.DefaultMaxCPUMillis != 0 || q.MaxCPUCeilingMillis != 0 {
		return capsLevel
	}
	return Namespaces.Level
}

// CmdPutNamespace applies a PutNamespace.
var CmdPutNamespace = DefineCommand(45, "put_namespace", 2, func(tx *Tx, c *PutNamespace) Result {
	n, exists := FindNamespace(tx, c.Name)
	switch {
	case c.Update && !exists:
		return tx.RequireNamespace(c.Name)
	case c.Update:
	case exists:
		return refuse(CodeExists, "namespace %q already exists", c.Name)
	case Namespaces.Len(tx) >= maxNamespaces:
		return refuse(CodeConflict, "too many namespaces (max %d): delete some", maxNamespaces)
	default:
		n.CreatedAt = tx.Now()
	}
	known := n.Quota.SeparateGPUs
	n.Quota = c.Quota
	n.Quota.SeparateGPUs = tx.separateGPUs(n.Quota.Devices, known)
	Namespaces.Put(tx, n)
	return Result{}
})

// DeleteNamespace deletes an empty namespace. Its tokens, role bindings, files and
// finished tasks go with it, so a later namespace of that name inherits nothing.
type DeleteNamespace struct {
	Name string `cbor:"1,keyasint"`
}

// CmdDeleteNamespace applies a DeleteNamespace.
var CmdDeleteNamespace = DefineCommand(46, "delete_namespace", 2, func(tx *Tx, c *DeleteNamespace) Result {
	if c.Name == DefaultNamespace {
		return refuse(CodeConflict, "the default namespace cannot be deleted")
	}
	if !Namespaces.Delete(tx, c.Name) {
		return tx.RequireNamespace(c.Name)
	}
	if u := tx.usageOf(c.Name); u.Queued+u.Running > 0 {
		return refuse(CodeConflict, "namespace %q has %d unfinished tasks: cancel them or wait", c.Name, u.Queued+u.Running)
	}
	dropImageTraces(tx, c.Name)
	dropWorkspaceEnds(tx, c.Name)
	for section, def := range tableDefs {
		if def == nil || !def.namespaced {
			continue
		}
		if tx.tables.tree(uint8(section)).HasPrefix(c.Name + "/") {
			return refuse(CodeConflict, "namespace %q still has %s: delete them first", c.Name, def.name)
		}
	}
	dropBlobs(tx, c.Name)
	tx.dropLedgerOf(c.Name)
	if tx.cluster.Level >= leftoversLevel {
		dropRowsOf(tx, c.Name)
	}
	for t := range tokens.Scan(tx, "", "") {
		if t.Terms != nil && t.Terms.Namespace == c.Name {
			tx.applyRevokeToken(&RevokeToken{ID: t.ID})
		}
	}
	for b := range Bindings.Scan(tx, "", "") {
		if b.Namespace == c.Name {
			Bindings.Delete(tx, b.key())
		}
	}
	tx.forgetRolesIn(c.Name)
	tx.killStopping(func(a stoppingAttempt) bool { return a.Charge.Namespace == c.Name })
	tx.forgetJobsOf(c.Name)
	for t := tx.finished.head; t != nil; {
		next := t.next
		if t.shape.Namespace == c.Name {
			tx.forget(t)
		}
		t = next
	}
	return Result{}
})

// dropRowsOf deletes a namespace's rows that describe work which is gone. A namesake would inherit them.
func dropRowsOf(tx *Tx, namespace string) {
	Prunings.Delete(tx, namespace)
	deleteByPrefix(tx, PreviewRevocations, namespace+"/")
	deleteByPrefix(tx, WorkspaceHeaderRules, namespace+"/")
	deleteByPrefix(tx, failingOwners, namespace+"/")
	deleteByPrefix(tx, failingUnits, namespace+"/")
	deleteByPrefix(tx, preemptors, namespace+"/")
	deleteByPrefix(tx, AwaitedChunks, namespace+"/")
}

func deleteByPrefix[Row any](tx *Tx, table *Table[Row], prefix string) {
	for row := range table.Scan(tx, prefix, "") {
		table.Delete(tx, table.Key(row))
	}
}
