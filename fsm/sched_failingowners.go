package fsm

import (
	"slices"
	"time"
)

// Tasks outside arrays follow the rule of failingnodes.go too. An owner's tasks in one
// namespace count as one array, so nobody's failures close a node to anybody else.

const (
	maxFailingOwners = 200 // per namespace, so that new tokens cannot grow the state
	// failingOwnerLife is for how long after its last failure a node stays in an owner's list.
	failingOwnerLife = time.Hour
	// maxElsewhere ends the counting of successes, each of which is a write.
	maxElsewhere = 100
)

type failingOwner struct {
	Namespace string        `cbor:"1,keyasint"`
	Owner     string        `cbor:"2,keyasint"`
	Nodes     []FailingNode `cbor:"3,keyasint"`
}

func (o failingOwner) key() string { return o.Namespace + "/" + o.Owner }

// recent also keeps nodes briefly after the state's time has been set back.
func (o failingOwner) recent(now int64) []FailingNode {
	return slices.DeleteFunc(slices.Clone(o.Nodes), func(f FailingNode) bool { return time.Duration(now-f.LastAt).Abs() >= failingOwnerLife })
}

var failingOwners = DefineTable(Table[failingOwner]{
	Name: "failing_owners", Section: 29, Level: SteeringLevel, Backup: BackupOmit, Key: failingOwner.key,
})

// failingOwnerOf returns the row for a task, which may have no nodes.
func (m *machine) failingOwnerOf(t *task) failingOwner {
	o := failingOwner{Namespace: NamespaceName(t.shape.Namespace), Owner: t.owner.name}
	if failingOwners.Len(m) > 0 {
		stored, _ := failingOwners.Get(m, o.key())
		o.Nodes = stored.Nodes
	}
	return o
}

func (m *machine) noteOwnerFailure(t *task) {
	if m.cluster.Level < SteeringLevel || t.shape.BurstCPUMillis != 0 { // a workspace follows its files
		return
	}
	o := m.failingOwnerOf(t)
	if o.Nodes == nil {
		m.pruneFailingOwners()
		if len(failingOwners.List(m, o.Namespace+"/")) >= maxFailingOwners {
			return
		}
	}
	o.Nodes = afterFailure(o.recent(m.now), t.last, m.now)
	failingOwners.Put(m, o)
}

func (m *machine) noteOwnerSuccess(t *task) {
	o := m.failingOwnerOf(t)
	changes := func(f FailingNode) bool { return f.Node == t.last || f.Elsewhere < maxElsewhere }
	if !slices.ContainsFunc(o.Nodes, changes) || t.shape.BurstCPUMillis != 0 {
		return
	}
	if _, inArray := m.arrayOf(t); inArray {
		return
	}
	o.Nodes = afterSuccess(o.recent(m.now), t.last)
	if len(o.Nodes) == 0 {
		failingOwners.Delete(m, o.key())
	} else {
		failingOwners.Put(m, o)
	}
}

func (m *machine) pruneFailingOwners() {
	for o := range failingOwners.Scan(m, "", "") {
		if len(o.recent(m.now)) == 0 {
			failingOwners.Delete(m, o.key())
		}
	}
}

// SuspectNodes returns, by namespace, the nodes on which tasks have lately kept failing
// while others of their array or owner succeeded elsewhere.
func SuspectNodes(r Reader, now int64) map[string][]FailingNode {
	view, suspects := r.View(), map[string][]FailingNode{}
	add := func(namespace string, nodes []FailingNode) {
		for _, f := range nodes {
			if f.Suspect() && durationBetween(f.LastAt, now) <= lastNodePause {
				suspects[namespace] = append(suspects[namespace], f)
			}
		}
	}
	for o := range failingOwners.Scan(view, "", "") {
		add(o.Namespace, o.Nodes)
	}
	for active := range activeJobs.Scan(view, "", "") {
		j, _ := Jobs.Get(view, active.ID.Key())
		for _, step := range j.Steps {
			add(active.Namespace, step.Failing)
		}
	}
	return suspects
}
