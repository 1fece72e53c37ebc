package ephemeral

import (
	"testing"

	"holdfast/fsm"
	"holdfast/node/internal/framework/statetest"
)

func TestReplacedWorkerStaysWhileItsSuccessorIsDown(t *testing.T) {
	state := statetest.New(t)
	register := func(id fsm.NodeID, cpuMillis uint32) {
		state.Must(fsm.CmdRegisterNode, fsm.RegisterNode{Node: fsm.Node{
			ID: id, Name: "gpu", Addr: "127.0.0.1:7700", Incarnation: 1, FeatureLevel: fsm.FeatureLevel, CPUMillis: cpuMillis, MemoryBytes: 1 << 30,
		}})
	}
	join := func(id, replaces fsm.NodeID) {
		token := fsm.CreateToken{ID: string(id), Role: fsm.RoleNode, Hash: [32]byte{id[0]}, Terms: &fsm.TokenTerms{Worker: true, Replaces: replaces}}
		state.Must(fsm.CmdCreateToken, token)
		state.Must(fsm.CmdAdmitNode, fsm.AdmitNode{TokenID: token.ID, Hash: token.Hash, Node: id})
		register(id, 1000)
	}
	check := func(successor string, want bool) {
		t.Helper()
		old, _ := state.Host().State.Node("old")
		if got := mayLeave(state.Host().State, old); got != want {
			t.Errorf("beside a successor that is %s, it may leave: %t", successor, got)
		}
	}
	join("old", "")
	join("new", "old")
	check("up", true)
	register("new", 0)
	check("stopping", false)
	register("new", 1000)
	state.Must(fsm.CmdExpireWorker, fsm.ExpireWorker{Node: "new", Incarnation: 1})
	check("lost", false)
}
