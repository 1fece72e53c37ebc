package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"

	"holdfast/consensus"
	"holdfast/fsm"
	"holdfast/node/internal/framework/floor"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/parts/results"
	"holdfast/node/internal/storage/images"
	"holdfast/sandbox"
	"holdfast/transport"
)

// registerRetry is the pause between two rounds of asking every known address
// for the leader.
const registerRetry = 100 * time.Millisecond

// registerPatience bounds one candidate, so that a dead one does not use up the
// time of those behind it.
const registerPatience = 2 * time.Second

// refusedPatience is how long the others may refuse this node's certificate: a
// node that joins may be asked for before all of them know it.
const refusedPatience = 10 * time.Second

// errRefused ends a node that could only wait for ever.
var errRefused = errors.New("the other nodes refuse this node's certificate: it was removed from its cluster, or the certificate has expired; join again as a new node")

// errTooOld ends a node of a release that the cluster has left behind.
var errTooOld = errors.New("this release is too old for its cluster: install the one that the other nodes run, and start this node again")

// bareDescription is the part of a description that offers nothing.
func (n *Node) bareDescription() fsm.Node {
	return fsm.Node{
		ID: fsm.NodeID(n.id), Name: n.cfg.Name, Addr: n.addr, Version: Version(),
		Incarnation: n.incarnation, FeatureLevel: n.announcedLevel(), Weaker: n.sandboxes.Weaker,
	}
}

// description is this node as it describes itself to the cluster. A draining
// node offers nothing, so that it gets nothing new.
func (n *Node) description() fsm.Node {
	d := n.bareDescription()
	offer := n.offer.Load()
	d.Labels = offer.Config.NodeLabels()
	if cannot := n.sandboxes.CannotIsolate(); cannot != nil {
		d.Abilities = []string{fsm.MissingAbility + cannot.Ability}
		if n.sandboxes.DoesWithout() && cannot.Ability != fsm.AbilityDataDirectory {
			d.Abilities = []string{images.Ability(runtime.GOARCH)} // with none, it would seem to be stopping
		}
		return d
	}
	if n.draining.Load() || n.departure.Leaving() {
		return d
	}
	d.CPUMillis, d.MemoryBytes = uint32(offer.Capacity.CPUMillis), uint64(offer.Capacity.MemoryBytes)
	for _, a := range n.sandboxes.Abilities() {
		if a.Enforced && a.Need != sandbox.NeedNote {
			d.Abilities = append(d.Abilities, a.Name)
		}
	}
	d.Abilities = append(d.Abilities, images.Ability(runtime.GOARCH))
	d.Abilities = append(d.Abilities, offer.Host.Abilities()...)
	d.Abilities = append(d.Abilities, n.sandboxes.Devices.Abilities()...)
	d.Abilities = append(d.Abilities, fsm.NodeNamespaces(offer.Config.Namespaces).Abilities()...)
	slices.Sort(d.Abilities)
	return d
}

func offersTheSame(a, b fsm.Node) bool {
	sameCapacity := a.CPUMillis == b.CPUMillis && a.MemoryBytes == b.MemoryBytes
	return sameCapacity && slices.Equal(a.Abilities, b.Abilities) && slices.Equal(a.Labels, b.Labels)
}

// register tells the cluster that this incarnation is there, and returns once
// that is committed. It asks the leader it knows of, or any node that it ever
// knew, until ctx ends.
func (n *Node) register(ctx context.Context) error {
	var refusedSince time.Time
	told := ""
	for {
		d := n.description()
		err := n.registerOnce(ctx, d)
		if err == nil {
			n.announced.Store(&d)
			if !offersTheSame(d, n.description()) {
				continue // it has begun to drain or has reloaded, or a probe has a new result
			}
		}
		switch now := n.now(); {
		case !transport.RefusedByPeer(err):
			refusedSince = time.Time{}
		case refusedSince.IsZero():
			refusedSince = now
		case now.Sub(refusedSince) > refusedPatience:
			return fmt.Errorf("%w: %w", errRefused, err)
		}
		var refused *rpc.Error
		if err == nil {
			n.registered.Store(true)
			n.watchHold(d.FeatureLevel)
		}
		if err == nil || errors.As(err, &refused) && refused.Code == rpc.CodeForbidden {
			return err
		}
		if errors.Is(err, floor.ErrCannotUpgrade) {
			return err
		}
		if refused != nil && refused.Code == rpc.CodeTooOld && !n.dropStaleHold(d.FeatureLevel) {
			return fmt.Errorf("%w: %w", errTooOld, err)
		}
		n.log.Debug("not registered yet", "error", err)
		if refused != nil && refused.Code == rpc.CodeInvalid && refused.Message != told {
			told = refused.Message
			n.log.Warn("the cluster rejected this node's registration", "reason", told)
		}
		select {
		case <-time.After(registerRetry):
		case <-ctx.Done():
			return fmt.Errorf("register with the cluster: %w; last: %w", ctx.Err(), err)
		}
	}
}

func (n *Node) registerOnce(ctx context.Context, d fsm.Node) error {
	if err := n.results.Report(ctx); err != nil {
		return err
	}
	if err := n.confirmFloor(ctx); err != nil {
		return err
	}
	return n.askToRegister(ctx, d)
}

func (n *Node) askToRegister(ctx context.Context, d fsm.Node) error {
	req := registration{Node: d, Finishing: n.results.Finishing()}
	return n.askLeader(ctx, methodRegister, req, func(ctx context.Context) error { return n.registerHere(ctx, d, req.Finishing...) })
}

// registration is the request of methodRegister.
type registration struct {
	fsm.Node
	Finishing []fsm.AttemptRef `cbor:"740,keyasint,omitempty"` // see fsm.RegisterFinishing
}

// askLeader makes an idempotent call from a node that may know no leader yet. If this node leads, it calls here instead.
func (n *Node) askLeader(ctx context.Context, method string, req any, here func(context.Context) error) error {
	if n.workerOnly() {
		return n.peers.CallLeader(ctx, method, req, nil)
	}
	leader := n.group.Leader()
	if leader.Self {
		ctx, cancel := context.WithTimeout(ctx, registerPatience)
		defer cancel()
		return here(ctx)
	}
	candidates := []string{leader.ID}
	if leader.ID == "" {
		candidates = candidates[:0]
		for id := range n.book.All() {
			if id != n.id {
				candidates = append(candidates, id)
			}
		}
		slices.Sort(candidates)
	}
	err := errors.New("no other node is known: set peers in the configuration")
	var refusal error
	for _, id := range candidates {
		if err = n.askLeaderAt(ctx, id, method, req, here); err == nil {
			return nil
		}
		if refused, ok := errors.AsType[*rpc.Error](err); ok && refused.Code == rpc.CodeTooOld {
			return err // only the leader says so
		}
		if transport.RefusedByPeer(err) {
			refusal = err // says more than that another one is out of reach
		}
	}
	return cmp.Or(refusal, err)
}

// askLeaderAt asks one node, and the leader that it points to.
func (n *Node) askLeaderAt(ctx context.Context, id, method string, req any, here func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, registerPatience)
	defer cancel()
	servers := rpc.Client{Open: n.peers.OpenServerStream}
	err := servers.Call(ctx, id, method, req, nil)
	var refused *rpc.Error
	if errors.As(err, &refused) && refused.Code == rpc.CodeNotLeader && refused.Leader != "" && refused.Leader != id {
		if refused.Leader == n.id {
			return here(ctx)
		}
		if _, known := n.book.Get(refused.Leader); !known {
			n.peers.Note(refused.Leader, refused.LeaderAddr)
		}
		err = servers.Call(ctx, refused.Leader, method, req, nil)
	}
	return err
}

// registerHere is the leader's part.
func (n *Node) registerHere(ctx context.Context, d fsm.Node, finishing ...fsm.AttemptRef) error {
	if err := n.duplicates.CheckRegistration(ctx, d); err != nil {
		return err
	}
	before, _ := n.state.Node(d.ID)
	r, err := n.leader.Register(ctx, n.group, d, func() { n.peers.Note(string(d.ID), d.Addr) }, finishing...)
	if err != nil {
		return n.leaderError(err)
	}
	switch r.Code {
	case fsm.OK:
		if before.Lost {
			n.log.Info("a lost worker is back", "name", d.Name, "node", d.ID)
		}
	case fsm.CodeForbidden:
		return rpc.Errorf(rpc.CodeForbidden, "node %s was removed from the cluster, or never admitted: %s", d.ID, r.Detail)
	case fsm.CodeConflict:
		return rpc.Errorf(rpc.CodeTooOld, "%s", r.Detail)
	default:
		return rpc.Errorf(rpc.CodeInvalid, "register node %s: %s: %s", d.ID, r.Code, r.Detail)
	}
	return nil
}

// announceChanges registers again when a probe or a reload has changed what this node offers.
func (n *Node) announceChanges() {
	for {
		select {
		case <-n.sandboxes.Checks.Probed():
		case <-n.ctx.Done():
			return
		}
		announced := n.announced.Load()
		if announced == nil || offersTheSame(*announced, n.description()) {
			continue
		}
		if err := n.register(n.ctx); err != nil && n.ctx.Err() == nil {
			n.log.Warn("could not announce this node's abilities", "error", err)
		}
	}
}

func (n *Node) answerStoredResults(ctx context.Context, peer string, body []byte) (any, error) {
	var report fsm.Report
	if err := rpc.Decode(body, &report); err != nil {
		return nil, rpc.Errorf(rpc.CodeInvalid, "stored results of node %s: %v", peer, err)
	}
	if string(report.Node) != peer {
		return nil, rpc.Errorf(rpc.CodeForbidden, "node %s reports for %s", peer, report.Node)
	}
	if !n.group.Leader().Self {
		return nil, n.leaderError(&consensus.NotLeaderError{})
	}
	return nil, n.storedResultsHere(ctx, report)
}

// storedResultsHere is the leader's part.
func (n *Node) storedResultsHere(ctx context.Context, report fsm.Report) error {
	if refusal := n.floor.CheckMethod(results.Method); refusal != nil { // also for this node's own
		return refusal
	}
	result, err := n.leader.ReportStored(ctx, report)
	if err != nil {
		return n.leaderError(err)
	}
	if result.Code != fsm.OK {
		return rpc.Errorf(rpc.CodeInvalid, "%s", result.Detail)
	}
	n.log.Info("a worker has reported the results that it stored before its restart", "node", report.Node, "results", len(report.Reports), "accepted", result.Count)
	return nil
}
