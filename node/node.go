package node

import (
	"context"
	"errors"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"holdfast/consensus"
	"holdfast/consensus/storage"
	"holdfast/fsm"
	"holdfast/node/api"
	"holdfast/node/audit"
	"holdfast/node/auth"
	"holdfast/node/forward"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/leader"
	"holdfast/node/internal/framework/selfcheck"
	"holdfast/node/internal/lib/devices"
	"holdfast/node/internal/lib/diskspace"
	"holdfast/node/internal/lib/outcome"
	"holdfast/node/internal/lib/uplink"
	"holdfast/node/internal/monitors/health"
	"holdfast/node/internal/security/certs"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/membership"
	"holdfast/node/policy"
	"holdfast/node/rpc"
	"holdfast/node/worker"
	"holdfast/node/worker/outputs"
	"holdfast/sandbox"
	"holdfast/transport"
	"holdfast/transport/evidence"
	"holdfast/transport/gossip"
	"holdfast/transport/pki"
	"holdfast/transport/rafttransport"
)

// Node is one running node. Start makes it, Shutdown ends it.
type Node struct {
	cfg         Config // as of the start; see offer
	parts       parts
	log         hclog.Logger
	now         func() time.Time
	folder      folder
	id          string
	clusterID   string
	incarnation uint64
	started     time.Time
	addr        string // host:port at which others reach this node
	registry    *prometheus.Registry
	outcomes    *outcome.Tracker

	creds        *credentials // as of the start; trust and cert change
	cert         pki.Holder
	trust        atomic.Pointer[certs.Set]
	apiCert      certs.File
	namesChanged atomic.Bool // the certificate is for another address or other names

	store   *storage.Store
	state   *fsm.State
	mux     *transport.Mux
	raft    *rafttransport.Transport
	group   *consensus.Group
	grouped chan struct{} // closed once group is set
	prober  *evidence.Prober
	forward *forward.Forwarder
	rpc     *rpc.Client // class rpc: short calls and sessions
	bulk    *rpc.Client // class bulk: outputs and snapshots
	gossip  *gossip.Transport
	members atomic.Pointer[membership.Membership]
	audit   *audit.Log
	auth    *auth.Authenticator // of clients and of joining nodes
	grants  *policy.Grants
	rules   sync.Mutex // held while grants get the state's rules
	heads   seenHeads  // of the others' audit logs
	reads   coalescer[uint64]
	hashes  coalescer[hashedState]
	watch   watchers
	book    addressBook

	leader *leader.Leader // idle unless this node leads

	leaderCalls leaderCalls
	settling    settling

	sandbox    *sandbox.Runtime
	gvisor     *sandbox.GVisor          // set with sandbox
	hostUsers  []sandbox.User           // that the sandboxes can act as
	weaker     []string                 // walls that it does without, as configured
	proved     chan struct{}            // closed once every probe has had a turn
	isolates   atomic.Bool              // the isolation self-test has passed: tasks may run here
	checks     *selfcheck.Checker       // set with sandbox
	devices    *devices.Pool            // nil without sandbox.devices
	announced  atomic.Pointer[fsm.Node] // the last registration
	outputs    *outputs.Store
	disk       *diskspace.Budget
	diskAlerts diskAlerts
	stalls     stalls
	blobs      atomic.Pointer[blobs.Store] // for autopilot, which starts before the features
	offer      atomic.Pointer[offer]       // what the worker has, and the cluster is told
	reloading  sync.Mutex                  // held while offer is replaced
	worker     *worker.Worker
	stopWorker context.CancelFunc
	workerDone chan struct{} // closed when the worker's Run has returned; nil without a worker

	features *feature.Host
	health   atomic.Pointer[health.Service] // the disk can fail before the features exist

	uplink *uplink.Uplink // only on a worker-only node, like lock
	lock   *os.File

	ephemeral bool // see ephemeral.go

	server  atomic.Pointer[api.Server] // nil until the API serves
	api     []*http.Server
	asked   context.Context // of every request over HTTP; outlives ctx by a moment
	endAll  context.CancelFunc
	tcp     net.Listener
	unix    net.Listener
	serving sync.WaitGroup

	ctx        context.Context // ends when the node stops
	cancel     context.CancelCauseFunc
	work       sync.WaitGroup // goroutines that end with ctx
	draining   atomic.Bool
	leaving    atomic.Bool // an ephemeral worker is asking to be removed
	registered atomic.Bool // the cluster has taken this incarnation

	storedResults storedResults
	holding       atomic.Bool   // watchHold is waiting
	stopped       chan struct{} // closed when nothing of the node is left
	stopOnce      sync.Once
	stopErr       error

	leaveFailure atomic.Value // string: see ephemeral.IdleExit
}

// ErrRemoved ends a node that was removed from its cluster.
var ErrRemoved = errors.New("this node was removed from its cluster; its data directory is of no further use")

// ID is the node's ID.
func (n *Node) ID() string { return n.id }

// Addr is the host:port at which the node serves.
func (n *Node) Addr() string { return n.addr }

// Socket is the path of the unix socket for the owner of the data folder.
func (n *Node) Socket() string { return n.folder.socket() }

// Failed is closed when the node can no longer do its work; Cause says why.
// Shutdown is still the caller's to call.
func (n *Node) Failed() <-chan struct{} { return n.ctx.Done() }

// Cause is why the node failed, or nil.
func (n *Node) Cause() error { return context.Cause(n.ctx) }

// fail ends the node's work for a reason. The first one counts.
func (n *Node) fail(err error) {
	intended := errors.Is(err, ErrRemoved) && (n.leaving.Load() || n.folder.wasReplaced())
	if n.ctx.Err() == nil && !intended {
		n.log.Error("the node stops", "reason", err)
	}
	n.cancel(err)
}
