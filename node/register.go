package node

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/storage/images"
	"holdfast/node/rpc"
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

// description is this node as it describes itself to the cluster. A draining
// node offers nothing, so that it gets nothing new.
func (n *Node) description() fsm.Node {
	d := fsm.Node{
		ID: fsm.NodeID(n.id), Name: n.cfg.Name, Addr: n.addr, Version: Version(),
		Incarnation: n.incarnation, FeatureLevel: n.announcedLevel(), Weaker: n.weaker,
	}
	offer := n.offer.Load()
	d.Labels = offer.cfg.labels()
	if cannot := n.cannotIsolate(); cannot != nil {
		d.Abilities = []string{fsm.MissingAbility + cannot.Ability}
		if n.doesWithoutSandboxes() && cannot.Ability != fsm.AbilityDataDirectory {
			d.Abilities = []string{images.Ability(runtime.GOARCH)} // with none, it would seem to be stopping
		}
		return d
	}
	if n.draining.Load() || n.leaving.Load() {
		return d
	}
	d.CPUMillis, d.MemoryBytes = uint32(offer.capacity.CPUMillis), uint64(offer.capacity.MemoryBytes)
	for _, a := range n.abilities() {
		if a.Enforced && a.Need != sandbox.NeedNote {
			d.Abilities = append(d.Abilities, a.Name)
		}
	}
	d.Abilities = append(d.Abilities, images.Ability(runtime.GOARCH))
	d.Abilities = append(d.Abilities, offer.host.Abilities()...)
	d.Abilities = append(d.Abilities, n.devices.Abilities()...)
	d.Abilities = append(d.Abilities, fsm.NodeNamespaces(offer.cfg.Namespaces).Abilities()...)
	slices.Sort(d.Abilities)
	return d
}

func offersTheSame(a, b fsm.Node) bool {
	sameCapacity := a.CPUMillis == b.CPUMillis && a.MemoryBytes == b.MemoryBytes
	return sameCapacity && slices.Equal(a.Abilities, b.Abilities) && slices.Equal(a.Labels, b.Labels)
}

func (c *Config) labels() []fsm.Label {
	var out []fsm.Label
	for k, v := range c.Labels {
		out = append(out, fsm.Label{Key: k, Value: v})
	}
	slices.SortFunc(out, func(a, b fsm.Label) int { return cmp.Compare(a.Key, b.Key) })
	return out
}

// registrable asks what the cluster would say of such a node: who starts one
// must hear it, and not the others, again and again.
func (c *Config) registrable() error {
	cmd, err := fsm.NewCommand(fsm.CmdRegisterNode, fsm.RequestID{}, "", fsm.RegisterNode{Node: fsm.Node{
		ID: "this node", Name: c.Name, Addr: c.advertised(), Incarnation: 1, Labels: c.labels(),
		CPUMillis: uint32(max(0, c.CPUMillis)), MemoryBytes: uint64(max(0, c.MemoryBytes)),
	}})
	if err != nil {
		return err
	}
	return fsm.Check(cmd)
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
	if err := n.reportStoredResults(ctx); err != nil {
		return err
	}
	return n.askLeader(ctx, methodRegister, d, func(ctx context.Context) error { return n.registerHere(ctx, d) })
}

// askLeader makes an idempotent call from a node that may know no leader yet. If this node leads, it calls here instead.
func (n *Node) askLeader(ctx context.Context, method string, req any, here func(context.Context) error) error {
	if n.workerOnly() {
		return n.callLeader(ctx, method, req, nil)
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
		for id := range n.book.all() {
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
	servers := rpc.Client{Open: n.openServerStream}
	err := servers.Call(ctx, id, method, req, nil)
	var refused *rpc.Error
	if errors.As(err, &refused) && refused.Code == rpc.CodeNotLeader && refused.Leader != "" && refused.Leader != id {
		if refused.Leader == n.id {
			return here(ctx)
		}
		if _, known := n.book.get(refused.Leader); !known {
			n.note(refused.Leader, refused.LeaderAddr)
		}
		err = servers.Call(ctx, refused.Leader, method, req, nil)
	}
	return err
}

// registerHere is the leader's part.
func (n *Node) registerHere(ctx context.Context, d fsm.Node) error {
	if err := n.refuseDuplicate(ctx, d); err != nil {
		return err
	}
	before, _ := n.state.Node(d.ID)
	r, err := n.leader.Register(ctx, n.group, d, func() { n.note(string(d.ID), d.Addr) })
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

// note remembers a node's address; a full disk only costs the hint.
func (n *Node) note(id, addr string) {
	if err := n.book.set(id, addr); err != nil {
		n.log.Warn("address book not stored", "error", err)
	}
}
