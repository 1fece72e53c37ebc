package fsm

import (
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"
)

// joinAs admits a worker with a token of its own, which may name a predecessor.
func (r *rig) joinAs(id, replaces NodeID) Result {
	token := CreateToken{ID: fmt.Sprint("for-", id, r.index), Role: RoleNode, Hash: [32]byte{7}, Uses: 1, Terms: &TokenTerms{Worker: true, Replaces: replaces}}
	r.ok(CmdCreateToken, token)
	return r.do(CmdAdmitNode, AdmitNode{TokenID: token.ID, Hash: token.Hash, Node: id})
}

func (r *rig) offerCPUs(id NodeID, cpuMillis uint32) {
	r.node(id, func(n *Node) { n.FeatureLevel, n.CPUMillis = FeatureLevel, cpuMillis })
}

func (r *rig) replace(old, next NodeID) {
	r.t.Helper()
	if res := r.joinAs(next, old); res.Code != OK {
		r.t.Fatalf("%s cannot replace %s: %s", next, old, res.Detail)
	}
	r.offerCPUs(next, 4000)
}

// newHostRig has the server s, and the worker old with 4 CPUs.
func newHostRig(t tester) *rig {
	r := newRig(t, Limits{})
	r.nodesAt(FeatureLevel, 4000, "s")
	r.replace("", "old")
	return r
}

func (r *rig) viewOf(id NodeID) NodeView {
	v, _ := r.s.Node(id)
	return v
}

func TestSuccessorGetsWhatItsPredecessorLeaves(t *testing.T) {
	r := newHostRig(t)
	three, two, one := r.submit(Shape{CPUMillis: 3000}), r.submit(Shape{CPUMillis: 2000}), r.submit(Shape{CPUMillis: 1000})
	r.joinAs("new", "old")
	r.offerCPUs("new", 0)
	if !r.assign(three, 1, "old") {
		t.Fatal("a successor without capacity retires its predecessor")
	}
	r.offerCPUs("new", 4000)
	if r.assign(one, 1, "old") || r.assign(two, 1, "new") || !r.assign(one, 1, "new") {
		t.Fatal("want only the last CPU of the host to be given out, and by the successor")
	}
	r.report(three, 1, "old", AttemptResult{Reason: EndExit})
	if !r.assign(two, 1, "new") {
		t.Fatal("the successor does not get what its predecessor has freed")
	}
	r.ok(CmdRemoveNode, RemoveNode{Node: "old"})
	if Successions.Len(r.s) != 0 {
		t.Error("a finished replacement leaves a row")
	}
	replay(t, r, 4)
	r.record("succession")
}

func TestPredecessorsMemoryCountsAgainstItsSuccessor(t *testing.T) {
	r := newHostRig(t)
	large := Shape{CPUMillis: 100, MemoryBytes: r.viewOf("old").MemoryBytes / 4 * 3}
	first, second := r.submit(large), r.submit(large)
	r.assign(first, 1, "old")
	r.replace("old", "new")
	if r.assign(second, 1, "new") {
		t.Fatal("the host has given out more memory than it has")
	}
	r.report(first, 1, "old", AttemptResult{Reason: EndExit})
	if !r.assign(second, 1, "new") {
		t.Error("the successor does not get the memory that its predecessor has freed")
	}
}

func TestExclusiveJobHasTheWholeHost(t *testing.T) {
	for _, sharing := range [][2]Sharing{{Exclusive, Shared}, {Shared, Exclusive}} {
		r := newHostRig(t)
		first, second := r.submit(Shape{CPUMillis: 1000, Sharing: sharing[0]}), r.submit(Shape{CPUMillis: 1000, Sharing: sharing[1]})
		r.assign(first, 1, "old")
		r.replace("old", "new")
		if r.assign(second, 1, "new") {
			t.Errorf("%v share the host", sharing)
		}
	}
}

func TestRemovingTheSuccessorUndoesTheReplacement(t *testing.T) {
	r := newHostRig(t)
	r.replace("old", "new")
	r.ok(CmdRemoveNode, RemoveNode{Node: "new"})
	if !r.assign(r.submit(Shape{CPUMillis: 4000}), 1, "old") || Successions.Len(r.s) != 0 {
		t.Errorf("the predecessor is %+v", r.viewOf("old"))
	}
}

func TestHostHasTwoGenerations(t *testing.T) {
	r := newHostRig(t)
	r.replace("old", "new")
	r.ok(CmdCreateToken, CreateToken{ID: "spot", Role: RoleNode, Hash: [32]byte{2}, Terms: &TokenTerms{Worker: true, Ephemeral: true}})
	r.ephemeralWorker("spot")
	r.joinAs("unstarted", "")
	for _, id := range []NodeID{"old", "new", "spot", "unstarted", "unknown"} {
		if res := r.joinAs("third", id); res.Code == OK || r.s.CheckReplaceable(id).Code == OK || r.viewOf("third").Admitted {
			t.Errorf("%s can be replaced", id)
		}
	}
	if res := r.joinAs("unstarted", "s"); res.Code == OK {
		t.Error("a member has become a successor")
	}
}

func TestServerStaysRetiredThroughLaterReplacements(t *testing.T) {
	r := newHostRig(t)
	task := r.submit(Shape{CPUMillis: 1000})
	r.assign(task, 1, "s")
	r.replace("s", "second")
	if r.joinAs("third", "second").Code == OK {
		t.Fatal("a third generation joins while the server has work")
	}
	r.report(task, 1, "s", AttemptResult{Reason: EndExit})
	r.replace("second", "third")
	r.ok(CmdRemoveNode, RemoveNode{Node: "second"})
	if s := r.viewOf("s"); !s.Retiring || s.Successor != "third" || r.viewOf("third").Predecessor != "s" {
		t.Errorf("the server is %+v", s)
	}
}

func TestCordonAndDrainHoldForTheHost(t *testing.T) {
	r := newHostRig(t)
	r.ok(CmdCloseNode, CloseNode{Node: "old", Closed: true, Reason: "a bad fan"})
	r.ok(CmdDrainNode, DrainNode{Node: "old", Drain: true})
	r.replace("old", "new")
	if note := r.note("new"); note.Cordon == nil || note.Cordon.Reason != "a bad fan" || !r.viewOf("new").Draining {
		t.Fatalf("the successor has %+v", note)
	}
	r.ok(CmdDrainNode, DrainNode{Node: "new"})
	r.offerCPUs("new", 4000)
	if r.viewOf("old").Draining || r.viewOf("new").Draining {
		t.Fatal("the host is still drained")
	}
	r.ok(CmdCloseNode, CloseNode{Node: "new", Drain: true, Closed: true, MoveAfter: new(time.Hour)})
	if !r.viewOf("old").Draining || r.note("old").MoveAt != r.note("new").MoveAt {
		t.Errorf("after a drain of its successor, the predecessor has %+v", r.note("old"))
	}
}

func TestPairNeverGetsMoreThanTheSuccessorOffers(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		r := newHostRig(t)
		host := []NodeID{"old"}
		running := map[TaskID]NodeID{}
		for step := range 40 {
			on := rapid.SampledFrom(host).Draw(t, "node")
			switch rapid.IntRange(0, 7).Draw(t, "action") {
			case 0:
				if next := NodeID(fmt.Sprint("w", step)); r.joinAs(next, on).Code == OK {
					host = append(host, next)
				}
			case 1:
				r.offerCPUs(on, 1000*rapid.Uint32Range(0, 4).Draw(t, "CPUs"))
			case 2:
				for task, node := range running {
					if node == on {
						r.report(task, 1, on, AttemptResult{Reason: EndExit})
						delete(running, task)
					}
				}
			default:
				task := r.submit(Shape{CPUMillis: 500 * rapid.Uint32Range(1, 4).Draw(t, "halves")})
				if !r.assign(task, 1, on) {
					continue
				}
				running[task] = on
				var used int64
				for _, id := range host {
					used += r.viewOf(id).UsedCPUMillis
				}
				if offered := r.viewOf(on).CPUMillis; used > int64(offered) {
					t.Fatalf("%s offers %d, and its host has given out %d", on, offered, used)
				}
			}
		}
	})
}

func TestWindowHoldsForBothGenerations(t *testing.T) {
	r := newHostRig(t)
	endless := r.submit(Shape{CPUMillis: 1000})
	r.assign(endless, 1, "old")
	first := r.now + int64(time.Hour)
	r.ok(CmdScheduleDrain, DrainWindow{Node: "old", At: first})
	r.replace("old", "new")
	windows := func() (at [2]int64) {
		for i, id := range []string{"old", "new"} {
			window, _ := DrainWindows.Get(r.s, id)
			at[i] = window.At
		}
		return at
	}
	if got := windows(); got != [2]int64{first, first} {
		t.Errorf("after the replacement, the windows are at %v", got)
	}
	if late := r.s.LateTasks("new"); len(late) != 1 || late[0].ID != endless {
		t.Errorf("the host's late tasks are %+v", late)
	}
	r.ok(CmdScheduleDrain, DrainWindow{Node: "new", At: first + 1})
	if got := windows(); got != [2]int64{first + 1, first + 1} {
		t.Errorf("after another time, the windows are at %v", got)
	}
	r.ok(CmdUndrain, Undrain{Node: "new"})
	if got := windows(); got != [2]int64{} {
		t.Errorf("after an undrain, the windows are at %v", got)
	}
}

func TestRemovingASuccessorLeavesItsPredecessorUndrained(t *testing.T) {
	r := newHostRig(t)
	r.replace("old", "new")
	leadersDrain, err := NewCommand(CmdDrainNode, RequestID{}, "", DrainNode{Node: "new", Drain: true})
	if err != nil {
		t.Fatal(err)
	}
	r.batch(leadersDrain)
	r.ok(CmdRemoveNode, RemoveNode{Node: "new"})
	if !r.assign(r.submit(Shape{CPUMillis: 1000}), 1, "old") {
		t.Errorf("the predecessor is %+v", r.viewOf("old"))
	}
}
