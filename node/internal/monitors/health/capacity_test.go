package health

import (
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/framework/statetest"
)

func TestWorkIsBlockedOnlyWithoutAnOpenNode(t *testing.T) {
	f := healthy()
	f.nodes[3].worker.Abilities = []string{"gvisor"}
	f.nodes[3].Cordoned = true
	f.queued = []*fsm.Shape{{CPUMillis: 1}, {CPUMillis: 1 << 20}}
	if p := workBlocked(f, seesAll); p != nil {
		t.Errorf("work that fits an open node, and work that fits none: %+v", p)
	}
	f.queued = []*fsm.Shape{{Abilities: []string{"gvisor"}}}
	if p := workBlocked(f, seesAll); p == nil || !slices.Equal(p.Subjects, []string{"w"}) {
		t.Errorf("work for the cordoned node: %+v", p)
	}
	f.nodes[3].Retiring = true
	if p := workBlocked(f, seesAll); p != nil {
		t.Errorf("work for what a replaced worker still holds: %+v", p)
	}
	for i := range f.nodes {
		f.nodes[i].CPUMillis = 0
	}
	if p := workBlocked(f, seesAll); p == nil || !strings.Contains(p.Summary, "no node takes tasks") {
		t.Errorf("servers without workers: %+v", p)
	}
	f.queued = nil
	if p := workBlocked(f, seesAll); p != nil {
		t.Errorf("without work: %+v", p)
	}
}

func TestWorkIsBlockedWhileItsOnlyLargeDiskIsCordoned(t *testing.T) {
	r := poolRig{statetest.New(t), t}
	r.Must(fsm.CmdCreateToken, fsm.CreateToken{ID: "t", Role: fsm.RoleNode, Hash: [32]byte{1}, Terms: &fsm.TokenTerms{Worker: true, Ephemeral: true}})
	for name, bytes := range map[string]int64{"small": 1 << 30, "large": 100 << 30} {
		r.start(name)
		r.Must(fsm.CmdSetNodeDisk, fsm.NodeDisk{Node: fsm.NodeID(name), TotalBytes: bytes, FreeBytes: bytes, TaskBytes: bytes})
	}
	shape := fsm.Shape{CPUMillis: 1, DiskBytes: 10 << 30}
	spec, _ := fsm.Marshal(fsm.Spec{Shape: shape})
	r.Must(fsm.CmdSubmit, fsm.Submit{Tasks: []fsm.Submission{{Shape: shape, Spec: spec}}})
	r.want("while both are open", "")
	r.Must(fsm.CmdCloseNode, fsm.CloseNode{Node: "large", Closed: true})
	r.want("with the large one cordoned", "work_blocked")
}

func TestAnEvictionIsForgotten(t *testing.T) {
	f := healthy()
	faults["workspace_evicted"].inject(f)
	f.now = f.now.Add(evictionMemory)
	if p := evicted(f, seesAll); p != nil {
		t.Errorf("%+v", p)
	}
}

func TestLastingProblemIsAnnouncedOnce(t *testing.T) {
	for _, code := range announced {
		broken, seen := healthy(), announcer{}
		faults[code].inject(broken)
		var got []int
		for look, f := range []*facts{broken, healthy(), broken, broken, broken, healthy(), broken, broken} {
			for _, e := range seen.look(f) {
				if e.Target == code {
					got = append(got, look)
				}
			}
		}
		if !slices.Equal(got, []int{3, 7}) {
			t.Errorf("%s is announced at the looks %v", code, got)
		}
	}
}

func TestWorkspaceIsBlockedOnlyByReservedMemory(t *testing.T) {
	for reserved, full := range map[uint64]bool{1 << 30: true, 512 << 20: false} {
		s := statetest.New(t)
		s.Must(fsm.CmdRegisterNode, fsm.RegisterNode{Node: fsm.Node{
			ID: statetest.NodeID, Addr: "127.0.0.1:1", CPUMillis: 4000, MemoryBytes: 1 << 30, Incarnation: 2, FeatureLevel: fsm.FeatureLevel,
		}})
		for _, shape := range []fsm.Shape{{CPUMillis: 1000, MemoryBytes: reserved}, fsm.Shape{CPUMillis: 1000, MemoryBytes: 256 << 20}.Bursting()} {
			spec, _ := fsm.Marshal(fsm.Spec{Shape: shape})
			s.Must(fsm.CmdSubmit, fsm.Submit{Tasks: []fsm.Submission{{Shape: shape, Spec: spec}}})
		}
		s.Must(fsm.CmdAssign, fsm.Assign{Assignments: []fsm.Assignment{{Task: 1, Attempt: 1, Node: statetest.NodeID}}})
		for waited, want := range map[time.Duration]bool{time.Second: false, time.Minute: full} {
			all := make([]workspaceFacts, 2) // the second is stopped
			all[0].Task = 2
			all[0].Run, _ = s.Task(2)
			markBlocked(s.State, all, s.Time.Add(waited))
			if all[0].blocked != want || all[1].blocked {
				t.Errorf("after %v beside %d bytes: queued %v, stopped %v", waited, reserved, all[0].blocked, all[1].blocked)
			}
		}
	}
}
