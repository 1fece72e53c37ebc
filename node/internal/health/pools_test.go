package health

import (
	"testing"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/statetest"
)

func TestEmptyPoolIsNoProblemAtFirst(t *testing.T) {
	state := statetest.New(t)
	shape := fsm.Shape{CPUMillis: 1000}
	spec, _ := fsm.Marshal(fsm.Spec{Shape: shape})
	state.Must(fsm.CmdSubmit, fsm.Submit{Tasks: []fsm.Submission{{Shape: shape, Spec: spec}}})
	want := func(when, code string) {
		t.Helper()
		f := &facts{nodes: nodesOf(state.State), status: &client.ClusterStatus{}, clock: client.ClockStatus{Time: state.Time}}
		f.queued, f.poolWaits = queuedWork(state.State, state.Time)
		got := ""
		for _, c := range []check{{code: "work_blocked", find: workBlocked}, {code: "pool_empty", find: poolEmpty}, {code: "worker_lost", find: workerLost}} {
			if c.find(f, Viewer{}) != nil {
				got += c.code
			}
		}
		if got != code {
			t.Errorf("%s: problem %q, want %q", when, got, code)
		}
	}
	want("without a pool", "work_blocked")
	state.Must(fsm.CmdChangeSettings, fsm.ChangeSettings{Set: []fsm.Setting{{Name: "workers.pools", JSON: `[{"name":"spot","start_within":"1m"}]`}}})
	want("at first", "")
	state.Time = state.Time.Add(2 * time.Minute)
	want("later", "pool_empty")

	state.Must(fsm.CmdCreateToken, fsm.CreateToken{ID: "t", Role: fsm.RoleNode, Hash: [32]byte{1}, Terms: &fsm.TokenTerms{Worker: true, Ephemeral: true}})
	state.Must(fsm.CmdAdmitNode, fsm.AdmitNode{TokenID: "t", Hash: [32]byte{1}, Node: "w"})
	state.Must(fsm.CmdRegisterNode, fsm.RegisterNode{Node: fsm.Node{ID: "w", Name: "w", Addr: "127.0.0.1:1", CPUMillis: 1000, Incarnation: 1, FeatureLevel: fsm.FeatureLevel}})
	want("with a worker", "")
	state.Must(fsm.CmdExpireWorker, fsm.ExpireWorker{Node: "w", Incarnation: 1})
	want("when it is lost", "")
	state.Must(fsm.CmdRemoveNode, fsm.RemoveNode{Node: "w"})
	want("when it is removed", "")
	state.Time = state.Time.Add(2 * time.Minute)
	want("when no other follows", "pool_empty")
}
