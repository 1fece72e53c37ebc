package fsm

import (
	"bytes"
	"fmt"
	"slices"
	"testing"
)

func newEphemeralRig(t *testing.T, limits Limits) *rig {
	r := newLatestRig(t, limits)
	r.ok(CmdCreateToken, CreateToken{ID: "spot", Role: RoleNode, Hash: [32]byte{2}, Terms: &TokenTerms{Worker: true, Ephemeral: true}})
	return r
}

func (r *rig) ephemeralWorker(id NodeID) {
	r.ok(CmdAdmitNode, AdmitNode{TokenID: "spot", Hash: [32]byte{2}, Node: id})
	r.node(id, func(n *Node) { n.FeatureLevel = FeatureLevel })
}

func TestRemovedWorkersAreBounded(t *testing.T) {
	r := newEphemeralRig(t, Limits{Removed: RemovedWorkersKept + 1})
	r.node("server", func(n *Node) { n.FeatureLevel = FeatureLevel })
	r.ok(CmdRemoveNode, RemoveNode{Node: "server"})
	if r.s.ForgetsWorkers() || r.s.Gone("unheard of") {
		t.Fatal("a node that may just have joined counts as gone")
	}
	for i := range 2 * RemovedWorkersKept {
		id := NodeID(fmt.Sprint("w", i))
		r.ephemeralWorker(id)
		r.ok(CmdRemoveNode, RemoveNode{Node: id})
	}
	var snapshot bytes.Buffer
	if _, err := r.s.Snapshot().WriteTo(&snapshot); err != nil {
		t.Fatal(err)
	}
	restored := New(Limits{})
	if err := restored.Restore(&snapshot); err != nil {
		t.Fatal(err)
	}
	for _, s := range []*State{r.s, restored} {
		if nodes, rows := len(s.Nodes()), workerNodes.Len(s); nodes != RemovedWorkersKept+2 || rows != RemovedWorkersKept {
			t.Errorf("%d nodes and %d rows of workers", nodes, rows)
		}
		if !s.Gone("w0") || !s.Revoked("w511") || s.Gone("n1") || !slices.Equal(s.RemovedServers(), []string{"server"}) {
			t.Errorf("the wrong nodes are gone; removed servers: %v", s.RemovedServers())
		}
	}
}

func TestRotationPassesLostAndNewEphemeralWorkers(t *testing.T) {
	r := newEphemeralRig(t, Limits{})
	r.ephemeralWorker("live")
	r.ephemeralWorker("lost")
	r.ok(CmdExpireWorker, ExpireWorker{Node: "lost", Incarnation: 1})
	r.ok(CmdRotateCA, CAKeyPair{Cert: []byte{3}, Key: []byte{4}})
	r.ephemeralWorker("new")
	if waiting := r.s.CA().Waiting; !slices.Equal(waiting, []string{"live", "n1"}) {
		t.Fatalf("waiting for %v", waiting)
	}
	for _, id := range []NodeID{"live", "n1"} {
		r.ok(CmdReportKeys, KeyStatus{Node: id, Epoch: 1})
	}
	for _, id := range []NodeID{"live", "n1", "new"} {
		r.ok(CmdReportKeys, KeyStatus{Node: id, Epoch: 2})
	}
	r.ok(CmdRetireCA, RetireCA{})
}

func TestEphemeralWorkerHoldsNoFeatureLevel(t *testing.T) {
	r := newEphemeralRig(t, Limits{})
	r.ephemeralWorker("w")
	m := r.s.m
	if !m.holdsLevel(m.nodes["n1"], FeatureLevel+1) || m.holdsLevel(m.nodes["w"], FeatureLevel+1) {
		t.Error("the wrong node holds the level")
	}
	task := r.submit(Shape{CPUMillis: 1})
	m.cluster.Level++ // as the next release will
	if m.fits(m.nodes["w"], r.task(task).Shape) {
		t.Error("a worker gets tasks of a level that it does not know")
	}
}

func TestEarlierLogLastsAsLongAsItsTask(t *testing.T) {
	r := newEphemeralRig(t, Limits{})
	r.ephemeralWorker("a")
	r.ephemeralWorker("b")
	id := r.submit(Shape{CPUMillis: 1})
	r.assign(id, 1, "a")
	checkpoint := r.putChunk(DefaultNamespace, "1", 10)
	r.ok(CmdSetTaskFiles, SetTaskFiles{Put: []TaskFiles{{Namespace: DefaultNamespace, Task: id, Attempt: 1, Outputs: checkpoint}}})
	r.report(id, 1, "a", AttemptResult{Reason: EndShutdown})
	want := []Assignment{{Task: id, Attempt: 1, Node: "a"}}
	queued := r.s.EarlierAttemptsOn("a")
	r.assign(id, 2, "b")
	if running := r.s.EarlierAttemptsOn("a"); !slices.Equal(queued, want) || !slices.Equal(running, want) || r.s.EarlierAttemptsOn("b") != nil {
		t.Fatalf("while queued: %v; while it runs again: %v", queued, running)
	}
	log := r.putChunk(DefaultNamespace, "2", 10)
	r.ok(CmdSetTaskFiles, SetTaskFiles{Put: []TaskFiles{{Namespace: DefaultNamespace, Task: id, Attempt: 1, Logs: log, Earlier: true}}})
	own, _ := StoredFiles.Get(r.s, TaskFiles{Namespace: DefaultNamespace, Task: id}.Key())
	if earlier, _ := EarlierLog(r.s, r.task(id), 1); earlier.Logs != log || own.Outputs != checkpoint {
		t.Fatalf("the log: %+v; the checkpoint: %+v", earlier, own)
	}
	r.report(id, 2, "b", AttemptResult{Reason: EndExit})
	view := r.task(id)
	r.s.m.forget(r.s.m.tasks.get(id))
	if _, kept := EarlierLog(r.s.m, view, 1); kept {
		t.Error("the log outlives its task")
	}
}
