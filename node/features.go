package node

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/adapters/e2b"
	"holdfast/node/internal/adapters/mcpserver"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/policy"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/monitors/activity"
	"holdfast/node/internal/monitors/clock"
	"holdfast/node/internal/monitors/grade"
	"holdfast/node/internal/monitors/health"
	"holdfast/node/internal/monitors/integrity"
	"holdfast/node/internal/monitors/netmon"
	"holdfast/node/internal/monitors/nodeload"
	"holdfast/node/internal/parts/apierr"
	"holdfast/node/internal/parts/diskwatch"
	"holdfast/node/internal/security/alerts"
	"holdfast/node/internal/security/events"
	"holdfast/node/internal/security/hostgroups"
	"holdfast/node/internal/security/identity"
	"holdfast/node/internal/security/keyring"
	"holdfast/node/internal/security/notify"
	"holdfast/node/internal/security/oauthserver"
	"holdfast/node/internal/security/owners"
	"holdfast/node/internal/security/ratelimit"
	"holdfast/node/internal/security/secrets"
	"holdfast/node/internal/security/tokenusage"
	"holdfast/node/internal/storage/archive"
	"holdfast/node/internal/storage/backups"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/storage/bucketoutput"
	"holdfast/node/internal/storage/buildcache"
	"holdfast/node/internal/storage/hostmounts"
	"holdfast/node/internal/storage/images"
	"holdfast/node/internal/storage/urlinput"
	"holdfast/node/internal/storage/volumes"
	"holdfast/node/internal/storage/workcopy"
	"holdfast/node/internal/storage/workdir"
	"holdfast/node/internal/work/batch"
	"holdfast/node/internal/work/egress"
	"holdfast/node/internal/work/ephemeral"
	"holdfast/node/internal/work/gang"
	"holdfast/node/internal/work/gangnet"
	"holdfast/node/internal/work/jobs"
	"holdfast/node/internal/work/jobsocket"
	"holdfast/node/internal/work/links"
	"holdfast/node/internal/work/partialrestore"
	"holdfast/node/internal/work/programs"
	"holdfast/node/internal/work/servicestep"
	"holdfast/node/internal/work/sessions"
	"holdfast/node/internal/work/slurmjob"
	"holdfast/node/internal/work/waiting"
	"holdfast/node/internal/work/workspace"
)

// features are constructed in this order: each may use those above it, and one that
// wraps the pipeline or another service sees a request before what it wraps.
var features = []feature.Feature{
	events.Feature,        // first, to see what the others audit and report
	keyring.Feature,       // encrypts for secrets, sessions and blobs
	secrets.Feature,       // the credentials of outside services
	notify.Feature,        // sends alerts and sign-in codes
	ratelimit.Feature,     // the pipeline's limiter
	tokenusage.Feature,    // counts the uses of API tokens
	identity.Feature,      // wraps the pipeline: sessions, then API tokens
	owners.Feature,        // guards secrets from the work of those who have left
	oauthserver.Feature,   // wraps identity with the audience of MCP
	alerts.Feature,        // subscribes to events
	attempt.Methods,       // what the hooks below ask of a server
	attempt.Statuses,      // and what a server asks about their attempts
	hostmounts.Feature,    // probes the file systems that tasks mount
	hostmounts.Submounts,  // and those below them
	hostgroups.Feature,    // compares bound accounts with the host's
	blobs.Feature,         // stores for images, jobs, workspaces and backups
	archive.Feature,       // keeps finished tasks in blobs
	images.Feature,        // pulls with secrets, and keeps imports as blobs
	urlinput.HostsFeature, // paces the requests to the hosts of inputs
	urlinput.Feature,      // signs with secrets, and keeps listings as blobs
	bucketoutput.Feature,  // writes outputs with the same keys
	bucketoutput.Sender,   // and sends their parts from any node
	programs.Feature,      // tells jobs whether the nodes' programs have changed
	jobs.Feature,          // runs schedules as their owners, through identity
	jobsocket.Feature,     // wraps identity with the tasks that act for their owners
	jobsocket.Relays,      // and passes their requests on from any node
	sessions.Feature,      // commands, files and ports in running tasks
	links.Feature,         // joins those ports to the sandboxes that use them as services
	gangnet.Feature,       // carries the packets of gangs over links
	egress.Feature,        // shares connections, and updates workspaces' hosts
	workcopy.Feature,      // saves working copies to blobs
	volumes.Feature,       // mounts them as volumes
	workspace.Feature,     // and as the files of workspaces
	buildcache.Feature,    // evicts the saves that builds have cached
	ephemeral.Feature,     // lets workers go once their logs and copies are stored
	backups.Feature,       // reads the state and blobs
	mcpserver.Feature,     // this and e2b translate other protocols for the above
	e2b.Feature,
	partialrestore.Feature,
	clock.Feature,     // ends the grace period after a gap in time
	integrity.Feature, // this and the rest only observe
	waiting.Feature,
	netmon.Responder,
	netmon.Feature,
	blobs.Monitor,
	health.Sender,
	health.Feature,
	activity.Feature,
	nodeload.Feature,
	grade.Feature,
}

// attemptHooks prepare each attempt. attempt.Phases says what belongs in each phase, and TestHookOrder
// why one hook precedes another. The executor puts reuse.Store.Hook first.
var attemptHooks = attempt.Phases{
	Admit:   []attempt.Hook{attempt.NamespaceHook, hostmounts.Hook, owners.Hook, attempt.DiskHook, bucketoutput.Hook, attempt.DevicesHook},
	Base:    []attempt.Hook{grade.Hook, batch.Hook, images.Hook},
	Account: []attempt.Hook{owners.AccountHook, hostgroups.Hook, owners.OfferedHook, hostmounts.SubmountHook, owners.HiddenHook},
	Files:   []attempt.Hook{volumes.Hook, workdirHook, workspace.TaskHook, sessions.Hook, servicestep.Hook, workspace.Hook},
	Environment: []attempt.Hook{
		egress.Hook, jobs.Hook, jobs.ItemHook, jobs.RestartHook, programs.Hook, slurmjob.Hook, jobsocket.Hook,
		attempt.DriversHook, attempt.UsageHook,
	},
	Launch: []attempt.Hook{gangnet.Hook, attempt.DeadlineHook, secrets.Hook, gang.Hook},
}

var workdirHook = workdir.Hook(workcopy.ShareInput)

// inputSources add to what a working directory starts with, in this order.
var inputSources = []workdir.DefinedInputs{jobs.InputsFromItems, jobs.InputsFromSteps, workspace.InputsFromLastSave}

// resumers upload the parts of the results that the node has stored before a restart.
var resumers = map[string]attempt.Resumer{
	workdir.PartKind: workdir.Resume, volumes.PartKind: volumes.Resume, gang.PartKind: gang.Resume, workdir.GangPartKind: workdir.ResumeGang,
}

// These tell lower layers about the features above them. They apply to the whole process, so a
// program that opens stored state without starting a node has them too.
func init() {
	workdir.UseInputs(inputSources)

	// How the outputs of a job's tasks are told apart in a bucket.
	bucketoutput.NameItems(jobs.OwnDir)
	bucketoutput.DigestRows(jobs.DigestTaskRows)
}

// requireControls refuses a list without a security control. Nothing else calls
// most of them, so a node would serve without one and show no error.
func requireControls(list []feature.Feature) error {
	for name, control := range map[string]feature.Feature{
		"rate limiter": ratelimit.Feature, "session checks": identity.Feature, "token audience check": oauthserver.Feature,
		"security events": events.Feature, "alerts": alerts.Feature, "key rotation": keyring.Feature, "state comparison": integrity.Feature,
		"check of secrets' readers": owners.Feature,
	} {
		if !slices.Contains(list, control) {
			return fmt.Errorf("this build lacks a security control, the %s: add it to the list in node/features.go", name)
		}
	}
	return nil
}

// buildFeatures constructs the request pipeline and every feature. Call it
// before the mux serves, because features add RPC methods.
func (n *Node) buildFeatures(methods *rpc.Server) error {
	identify := func(ctx context.Context, c *pipeline.Caller) (err error) {
		c.Principal, c.Role, err = n.auth.Verify(ctx, c.Source, c.Authorization)
		return err
	}
	n.features = &feature.Host{
		NodeID: n.id, ClusterID: n.clusterID, DataDir: n.cfg.Data, Log: n.log, Metrics: n.registry, Now: n.now,
		Pipeline: pipeline.New(identify, policy.Default(), n.audit, n.now), AuditLog: n.audit, Certificate: n.identity.PeerCertificate,
		State: n.state, Barrier: n.refresh, Age: func() (time.Duration, bool) { return n.group.Age() }, Propose: n.proposeCommand,
		Servers: n.serverIDs, RPC: methods, Peers: n.peers.RPC, Bulk: n.peers.Bulk,
		Leader: n.leader, LeaderID: func() string { return n.group.Leader().ID },
		LeaderTerm: func() (string, uint64) { l := n.group.Leader(); return l.ID, l.Term },
	}
	n.features.Pipeline.State = n.state
	n.features.Pipeline.Available = n.floor.CheckAction
	n.features.Grants = n.grants
	n.features.LocalAccount = identity.StoredHostAccount(n.cfg.Sandbox.LocalAccount)
	if err := n.buildHost(); err != nil {
		return err
	}
	n.diskRecorder = &diskwatch.Recorder{State: n.state, Commit: n.leader.Commit, Emit: n.emit, Now: n.now}
	n.connectBlobs()
	n.connectHealth()
	n.connectEphemeral()
	return nil
}

// Host gives the API the node's features and pipeline.
func (b backend) Host() *feature.Host { return b.n.features }

// proposeCommand implements feature.Host.Propose.
func (n *Node) proposeCommand(ctx context.Context, principal string, t fsm.CommandType, body any) (fsm.Result, error) {
	var id fsm.RequestID
	_, _ = rand.Read(id[:]) // never fails
	cmd, err := fsm.NewCommand(t, id, principal, body)
	if err != nil {
		return fsm.Result{}, err
	}
	result, index, err := backend{n}.Propose(ctx, cmd)
	if err != nil {
		return result, err
	}
	return result, cmp.Or(apierr.From(n.group.WaitApplied(ctx, index)), result.Err())
}

// buildHost completes n.features and constructs the features.
func (n *Node) buildHost() (err error) {
	if err := requireControls(features); err != nil {
		return err
	}
	n.features.Outcomes = n.outcomes
	n.features.OffersAccounts = len(n.cfg.Sandbox.AccountUIDs) > 0
	n.features.Disk = n.disk
	n.features.CheckTerms = n.worker.CheckTerms
	n.features.Devices = n.sandboxes.Devices
	n.features.CredentialHelpers = n.cfg.CredentialHelpers
	n.features.MemoryBytes = n.offer.Load().Capacity.MemoryBytes
	n.features.SandboxMemory = n.sandboxes.MemoryBytes
	n.features.TakenMemory = n.sandboxes.TakenMemory
	n.features.Agent = n.sandboxes.Agent
	if n.sandboxes.GVisor != nil {
		n.features.BootGuest = n.sandboxes.GVisor.Boot
		n.features.MaxSpares = n.sandboxes.SpareLimit()
	}
	reporter := &diskwatch.Reporter{Node: fsm.NodeID(n.id), Budget: n.disk, Send: n.reportDisk, Memory: func() (offered, taken int64) {
		return n.offer.Load().Capacity.MemoryBytes, n.sandboxes.TakenMemory()
	}}
	n.features.Go(reporter.Run)
	n.publishOffer()
	if err = n.features.Build(features...); err == nil {
		n.features.Transfers.Serve(n.features.RPC, n.registry)
		n.attachGrade()
		links.Feature.Of(n.features).Auth = n.mux
		workcopy.Feature.Of(n.features).CountHeld(n.results.Held)
	}
	return err
}

func (n *Node) connectEphemeral() {
	s := ephemeral.Feature.Of(n.features)
	s.Remove = n.removeMember
	s.RemoveAtALoss = n.removeMemberAtALoss
}
