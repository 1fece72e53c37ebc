package health

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/leader"
	"holdfast/node/internal/monitors/clock"
	"holdfast/node/internal/security/alerts"
	"holdfast/node/internal/storage/backups"
	"holdfast/node/internal/storage/blobs"
)

// Viewer says what the caller may learn beyond the cluster's status.
type Viewer struct {
	// Causes allows the errors of failed work, which name addresses and paths.
	Causes bool
	// Workspace reports whether a workspace may be named. Others are only counted.
	Workspace func(fsm.Workspace) bool
	Volume    func(fsm.Volume) bool // likewise
	// Task is the same for the work that has had to start again. If nil, the status has none.
	Task func(*fsm.TaskView) bool
}

// Service is one server's view of the cluster's health.
type Service struct {
	// Cluster returns the status without its problems. The node sets it before it serves.
	Cluster func(context.Context) (*client.ClusterStatus, error)
	// Voters returns the IDs of the voters. The node sets it with Cluster.
	Voters func() []string

	host    *feature.Host
	workers workerReports
	exits   sync.Map // of exit, by fsm.NodeID

	mu    sync.Mutex
	round round // the latest; replaced, never modified
}

// Feature gives access to a server's Service.
var Feature = feature.Define(func(h *feature.Host) (*Service, error) {
	s := &Service{host: h}
	h.RPC.Handle(methodReport, func(context.Context, string, []byte) (any, error) { return s.ownReport(), nil })
	h.RPC.Handle(MethodFailures, s.receiveFailures)
	h.RPC.Handle(methodExit, s.receiveExit)
	h.RPC.Handle(methodPing, func(context.Context, string, []byte) (any, error) { return nil, nil })
	h.Go(s.watchLinks)
	h.Lead(leader.Duty{Name: "announce problems", Step: s.announce})
	return s, h.Metrics.Register(collector{s})
})

// facts are all that the checks read.
type facts struct {
	round
	now        time.Time
	status     *client.ClusterStatus
	nodes      []node // registered, not removed, by name
	exits      map[string]failure
	losses     []failure
	restarts   []failure
	tenants    tenantFacts
	queued     []*fsm.Shape
	poolWaits  []poolWait
	backup     client.BackupStatus
	clock      client.ClockStatus
	workspaces []workspaceFacts
	volumes    []fsm.VolumeRecord
	sinks      []alerts.SinkFailure

	expiringTokens []fsm.TokenView
}

// node is a node with what it has reported of its disk.
type node struct {
	fsm.NodeView
	disk   fsm.NodeDisk
	note   fsm.NodeNote
	worker fsm.WorkerView
}

func (n node) name() string { return cmp.Or(n.Name, string(n.ID)) }

// Complete adds the problems and the bucket to a status.
func (s *Service) Complete(ctx context.Context, status *client.ClusterStatus, viewer Viewer) {
	f := s.gather(ctx, status)
	noBucket := len(f.bucketFailures()) > 0
	s.askAges(ctx, f.workspaces, func(w workspaceFacts) bool { return noBucket || w.State.SaveError != "" })
	status.Bucket = blobs.Monitor.Of(s.host).Usage()
	if status.Bucket != nil {
		status.Bucket.Failing = noBucket
	}
	status.Problems = f.problems(viewer)
	if _, known := s.host.State.Cluster(); !known { // all else would describe an empty cluster
		status.Problems = slices.DeleteFunc(status.Problems, func(p client.ClusterProblem) bool { return p.Code != codeNoLeader })
		return
	}
	status.NeverBackedUp = f.backup.LastAt == nil
	if viewer.Task != nil {
		status.Restarts = restartCost(s.host.State, f.clock.Time, viewer.Task)
	}
}

func (s *Service) gather(ctx context.Context, status *client.ClusterStatus) *facts {
	clocks := make(chan client.ClockStatus, 1) // read beside the reports: both may wait for a silent node
	go func() { clocks <- clock.Feature.Of(s.host).Status(ctx, func(fsm.Workspace) bool { return true }) }()
	f := &facts{
		round: s.reports(ctx, status), now: s.host.Now(), status: status,
		backup: backups.Feature.Of(s.host).Status(), workspaces: workspacesOf(s.host.State), volumes: s.host.State.Volumes(""),
	}
	f.backup.BorrowedChunks = blobs.Feature.Of(s.host).Borrowed()
	f.sinks = alerts.FailingSinks(s.host.State.View())
	f.clock = <-clocks
	f.tenants = tenantFactsOf(s.host.State, f.clock.Time)
	f.expiringTokens = expiringTokens(s.host.State, f.clock.Time)
	markBlocked(s.host.State, f.workspaces, f.clock.Time)
	f.nodes = nodesOf(s.host.State)
	f.exits = s.exitsOf(f.nodes)
	f.losses = lossesOf(s.host.State, f.clock.Time)
	f.restarts = restartsOf(s.host.State, f.clock.Time)
	f.queued, f.poolWaits = queuedWork(s.host.State)
	status.Tolerates = f.tolerance()
	return f
}

func nodesOf(state *fsm.State) (nodes []node) {
	for _, v := range state.Nodes() {
		departed := v.Removed || v.Ephemeral && v.Lost // the leader will remove it
		if v.Registered && !departed {
			disk, _ := fsm.NodeDisks.Get(state, string(v.ID))
			note, _ := fsm.NodeNotes.Get(state, string(v.ID))
			worker, _ := state.Worker(v.ID)
			nodes = append(nodes, node{v, disk, note, worker})
		}
	}
	slices.SortFunc(nodes, func(a, b node) int { return cmp.Compare(a.name(), b.name()) })
	return nodes
}
