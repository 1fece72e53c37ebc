package health

import (
	"maps"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/statetest"
	"holdfast/node/internal/work/pools"
)

// poolRig is a cluster in which one task waits for a node with the label pool=spot.
type poolRig struct {
	*statetest.State
	t *testing.T
}

func newPoolRig(t *testing.T, cpuMillis uint32) poolRig {
	r := poolRig{statetest.New(t), t}
	shape := fsm.Shape{CPUMillis: cpuMillis, Constraints: []fsm.Constraint{{Key: "pool", Op: fsm.In, Values: []string{"spot"}}}}
	spec, _ := fsm.Marshal(fsm.Spec{Shape: shape})
	r.Must(fsm.CmdSubmit, fsm.Submit{Tasks: []fsm.Submission{{Shape: shape, Spec: spec}}})
	r.Must(fsm.CmdCreateToken, fsm.CreateToken{ID: "t", Role: fsm.RoleNode, Hash: [32]byte{1}, Terms: &fsm.TokenTerms{Worker: true, Ephemeral: true}})
	return r
}

func (r poolRig) declare() {
	const both = `[{"name":"spot","labels":{"pool":"spot"},"start_within":"1m"},{"name":"other","labels":{"pool":"other"}}]`
	r.Must(fsm.CmdChangeSettings, fsm.ChangeSettings{Set: []fsm.Setting{{Name: "workers.pools", JSON: both}}})
}

// start adds a worker with one CPU, whose ID is the name of its pool.
func (r poolRig) start(pool string) {
	r.Must(fsm.CmdAdmitNode, fsm.AdmitNode{TokenID: "t", Hash: [32]byte{1}, Node: fsm.NodeID(pool)})
	labels := []fsm.Label{{Key: fsm.LabelEphemeral, Value: "true"}, {Key: "pool", Value: pool}, {Key: fsm.LabelWorkerOnly, Value: "true"}}
	r.Must(fsm.CmdRegisterNode, fsm.RegisterNode{Node: fsm.Node{
		ID: fsm.NodeID(pool), Name: pool, Addr: "127.0.0.1:1", CPUMillis: 1000, Labels: labels, Incarnation: 1, FeatureLevel: fsm.FeatureLevel,
	}})
}

func (r poolRig) want(when, code string) {
	r.t.Helper()
	state := r.State.State
	for _, change := range pools.Changes(state) {
		r.Must(fsm.CmdSetPool, change)
	}
	f := &facts{nodes: nodesOf(state), status: &client.ClusterStatus{}, clock: client.ClockStatus{Time: r.Time}}
	f.queued, f.poolWaits = queuedWork(state)
	got := ""
	for _, c := range []check{
		{code: "work_blocked", find: workBlocked}, {code: "pool_empty", find: poolEmpty},
		{code: "pool_unsuitable", find: poolUnsuitable}, {code: "worker_lost", find: workerLost},
	} {
		if c.find(f, Viewer{}) != nil {
			got += c.code
		}
	}
	if got != code {
		r.t.Errorf("%s: problem %q, want %q", when, got, code)
	}
}

func TestEmptyPoolIsNoProblemAtFirst(t *testing.T) {
	r := newPoolRig(t, 1000)
	r.want("without a pool", "work_blocked")
	r.declare()
	r.want("at first", "")
	r.Time = r.Time.Add(2 * time.Minute)
	r.want("later", "pool_empty")

	r.start("spot")
	r.want("with a worker", "")
	r.Must(fsm.CmdExpireWorker, fsm.ExpireWorker{Node: "spot", Incarnation: 1})
	r.want("when it is lost", "")
	r.Must(fsm.CmdRemoveNode, fsm.RemoveNode{Node: "spot"})
	r.want("when it is removed", "")
	r.Time = r.Time.Add(2 * time.Minute)
	r.want("when no other follows", "pool_empty")

	r.start("other")
	r.want("when another pool has a worker", "pool_empty")
	r.Must(fsm.CmdExpireWorker, fsm.ExpireWorker{Node: "other", Incarnation: 1})
	r.want("when that is lost", "pool_empty")
	r.Must(fsm.CmdRemoveNode, fsm.RemoveNode{Node: "other"})
	r.want("when that is removed", "pool_empty")
}

func TestWorkThatIsTooLargeDoesNotBlameTheAutoscaler(t *testing.T) {
	r := newPoolRig(t, 3000)
	r.declare()
	r.start("spot")
	r.want("at first", "")
	r.Time = r.Time.Add(2 * time.Minute)
	r.want("later", "pool_unsuitable")
	r.Must(fsm.CmdRemoveNode, fsm.RemoveNode{Node: "spot"})
	r.want("when the worker has left", "pool_unsuitable")
	r.Time = r.Time.Add(2 * time.Minute)
	r.want("when no other follows", "pool_unsuitable")
}

func TestPoolMetricsCountRunningWork(t *testing.T) {
	r := newPoolRig(t, 1000)
	r.declare()
	r.start("spot")
	nodes := nodesOf(r.State.State)
	for i := range nodes {
		nodes[i].UsedCPUMillis, nodes[i].UsedMemoryBytes = 500, 64
	}
	nodes = append(nodes, nodes...) // two workers
	got := map[string]float64{}
	poolMetrics(pools.All(r.State.State), nodes, func(d *prometheus.Desc, value float64, labels ...string) {
		got[metricName.FindString(d.String())+" "+labels[0]] = value
	})
	want := map[string]float64{
		"holdfast_pool_used_cpus spot": 1, "holdfast_pool_used_memory_bytes spot": 128,
		"holdfast_pool_used_cpus other": 0, "holdfast_pool_used_memory_bytes other": 0,
	}
	if !maps.Equal(got, want) {
		t.Errorf("%v, want %v", got, want)
	}
}
