package health

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/backups"
	"holdfast/node/internal/blobs"
	"holdfast/node/internal/feature"
)

// Viewer says what the caller may learn beyond the cluster's status.
type Viewer struct {
	// Causes allows the errors of backups and outside services, which name addresses and paths.
	Causes bool
	// Workspace reports whether a workspace may be named. Others are only counted.
	Workspace func(fsm.Workspace) bool
}

// Service is one server's view of the cluster's health.
type Service struct {
	// Cluster returns the status without its problems. The node sets it before it serves.
	Cluster func(context.Context) (*client.ClusterStatus, error)

	host *feature.Host

	mu    sync.Mutex
	round round // the latest; replaced, never modified
}

// Feature gives access to a server's Service.
var Feature = feature.Define(func(h *feature.Host) (*Service, error) {
	s := &Service{host: h}
	h.RPC.Handle(methodReport, func(context.Context, string, []byte) (any, error) { return s.ownReport(), nil })
	return s, h.Metrics.Register(collector{s})
})

// facts are all that the checks read.
type facts struct {
	round
	now        time.Time
	status     *client.ClusterStatus
	nodes      []node // registered, not removed, by name
	backup     client.BackupStatus
	workspaces []workspaceFacts
}

// node is a node with what it has reported of its disk.
type node struct {
	fsm.NodeView
	disk fsm.NodeDisk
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
}

func (s *Service) gather(ctx context.Context, status *client.ClusterStatus) *facts {
	f := &facts{
		round: s.reports(ctx, status), now: s.host.Now(), status: status,
		backup: backups.Feature.Of(s.host).Status(), workspaces: workspacesOf(s.host.State),
	}
	f.backup.BorrowedChunks = blobs.Feature.Of(s.host).Borrowed()
	for _, v := range s.host.State.Nodes() {
		if v.Registered && !v.Removed {
			disk, _ := fsm.NodeDisks.Get(s.host.State, string(v.ID))
			f.nodes = append(f.nodes, node{v, disk})
		}
	}
	slices.SortFunc(f.nodes, func(a, b node) int { return cmp.Compare(a.name(), b.name()) })
	return f
}
