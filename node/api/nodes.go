package api

import (
	"context"
	"fmt"
	"net/http"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/blobs"
	"holdfast/node/internal/workspace"
)

func (s *server) registerNodes() {
	register(s, operation{
		id: "list-nodes", method: http.MethodGet, path: "/v1/nodes", tag: "nodes",
		summary: "List nodes", description: "Includes removed nodes. Raft and gossip status reflect the responding node's view.",
		problems: []string{client.CodeUnavailable, client.CodeStaleTooOld},
	}, s.listNodes)
	register(s, operation{
		id: "get-node", method: http.MethodGet, path: "/v1/nodes/{id}", tag: "nodes",
		summary: "Get a node", problems: []string{client.CodeNotFound, client.CodeUnavailable, client.CodeStaleTooOld},
		description: "Returns the node with its capacity, labels and abilities.",
	}, s.getNode)
	register(s, operation{
		id: "drain-node", method: http.MethodPost, path: "/v1/nodes/{id}/drain", tag: "nodes", mutation: true,
		summary: "Drain or undrain a node", description: "Running tasks continue. Workspaces are saved and move.",
		maxBody: 4 << 10, body: client.DrainRequest{},
		problems: []string{client.CodeNotFound, client.CodeConflict, client.CodeUnavailable},
	}, s.drainNode)
	register(s, operation{
		id: "remove-node", method: http.MethodDelete, path: "/v1/nodes/{id}", tag: "nodes", mutation: true, status: http.StatusNoContent,
		summary: "Remove a node permanently", description: "Its certificate is revoked, its attempts are lost, and its ID cannot be reused. " +
			"It is a conflict while the node may have the only copy of a workspace's files: drain it first. " +
			"Removing a server is also a conflict until a majority of the remaining voters hold all stored files. The request makes them start copying: repeat it.",
		problems: []string{client.CodeNotFound, client.CodeConflict, client.CodeUnavailable},
	}, s.removeNode)
}

func init() {
	addRoutes(func(s *server) {
		register(s, operation{
			id: "check-node-removal", access: forAdmin, method: http.MethodGet, path: "/v1/nodes/{id}/removal", tag: "nodes",
			summary: "Check whether a node can be removed", description: "Says which stored files have yet to be copied, which a removal now would lose, and which workspaces are unsaved.",
			problems: []string{client.CodeNotFound, client.CodeUnavailable},
		}, s.checkRemoval)
	})
}

func (s *server) listNodes(ctx context.Context, _ *call, in *readInput) (*reply[client.NodeList], error) {
	fresh, err := s.barrier(ctx, in.ReadParams)
	if err != nil {
		return nil, err
	}
	out := &reply[client.NodeList]{Freshness: fresh, Body: client.NodeList{Nodes: []client.Node{}, Index: fresh.Index}}
	peers := s.cfg.Backend.Peers()
	for _, v := range s.cfg.Backend.State().Nodes() {
		out.Body.Nodes = append(out.Body.Nodes, s.nodeWithDisk(v, peers))
	}
	return out, nil
}

// NodePath is the path of one node.
type NodePath struct {
	ID string `path:"id" maxLength:"128"`
}

type nodeInput struct {
	NodePath
	ReadParams
}

func (s *server) getNode(ctx context.Context, _ *call, in *nodeInput) (*reply[client.Node], error) {
	fresh, err := s.barrier(ctx, in.ReadParams)
	if err != nil {
		return nil, err
	}
	return s.showNode(fsm.NodeID(in.ID), fresh)
}

func (s *server) showNode(id fsm.NodeID, fresh Freshness) (*reply[client.Node], error) {
	v, ok := s.cfg.Backend.State().Node(id)
	if !ok {
		return nil, newProblem(client.CodeNotFound, "no node has the ID %.64q", id)
	}
	node := s.nodeWithDisk(v, s.cfg.Backend.Peers())
	node.UnsavedWorkspaces = workspace.UnsavedOnNode(s.host.State, id)
	return &reply[client.Node]{Freshness: fresh, Body: node}, nil
}

type drainInput struct {
	Keyed
	NodePath
	RawBody []byte `contentType:"application/json"`
}

func (s *server) drainNode(ctx context.Context, c *call, in *drainInput) (*reply[client.Node], error) {
	c.target = in.ID
	var req struct {
		Drain *bool `json:"drain"`
	}
	if p := decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	if req.Drain == nil {
		return nil, invalidAt("body.drain", "is missing: want true or false")
	}
	c.target = fmt.Sprintf("%s drain=%t", in.ID, *req.Drain)
	index, _, err := s.proposeChange(ctx, c, fsm.CmdDrainNode, in.Key, fsm.DrainNode{Node: fsm.NodeID(in.ID), Drain: *req.Drain})
	if err != nil {
		return nil, err
	}
	return s.showNode(fsm.NodeID(in.ID), Freshness{Index: index})
}

type removeInput struct {
	Keyed
	NodePath
	AcceptDataLoss bool `query:"accept_data_loss" doc:"Remove the node at once, even if stored files or unsaved changes are lost"`
}

type emptyOutput struct{ Freshness }

func (s *server) removeNode(ctx context.Context, c *call, in *removeInput) (*emptyOutput, error) {
	c.target = in.ID
	ctx, cancel := context.WithTimeout(ctx, s.limits.ProposeTimeout)
	defer cancel()
	remove := s.cfg.Backend.RemoveNode
	if b, ok := s.cfg.Backend.(lossyRemover); ok && in.AcceptDataLoss {
		c.target, remove = in.ID+" accept_data_loss=true", b.RemoveNodeAtALoss
	}
	if err := remove(ctx, fsm.NodeID(in.ID)); err != nil {
		return nil, fmt.Errorf("remove node %.64q: %w", in.ID, err)
	}
	return &emptyOutput{Freshness{Index: s.cfg.Backend.State().Index()}}, nil
}

// lossyRemover is a Backend whose RemoveNode guards stored files.
type lossyRemover interface {
	RemoveNodeAtALoss(ctx context.Context, id fsm.NodeID) error
}

func (s *server) checkRemoval(ctx context.Context, _ *call, in *NodePath) (*reply[client.RemovalCheck], error) {
	fresh, err := s.barrier(ctx, ReadParams{})
	if err != nil {
		return nil, err
	}
	if _, err := s.showNode(fsm.NodeID(in.ID), fresh); err != nil {
		return nil, err
	}
	check := blobs.Feature.Of(s.host).CheckRemoval(ctx, in.ID)
	check.Workspaces, err = workspace.Feature.Of(s.host).CheckRemoval(ctx, fsm.NodeID(in.ID))
	if err != nil {
		return nil, err
	}
	return &reply[client.RemovalCheck]{fresh, check}, nil
}

// nodeWithDisk is nodeOf with what the node has reported of its disk.
func (s *server) nodeWithDisk(v fsm.NodeView, peers map[fsm.NodeID]Peer) client.Node {
	n := nodeOf(v, peers)
	if v.Removed {
		return n
	}
	d, _ := fsm.NodeDisks.Get(s.host.State, n.ID)
	n.DiskBytes, n.FreeDiskBytes, n.LowDisk = d.TotalBytes, d.FreeBytes, d.Low
	if d.Full && n.NoTasks == "" && n.State != "lost" {
		n.NoTasks = "its disk is full"
	}
	return n
}

func nodeOf(v fsm.NodeView, peers map[fsm.NodeID]Peer) client.Node {
	n := client.Node{
		ID: string(v.ID), Name: v.Name, Addr: v.Addr, Version: v.Version, State: "ready", Role: "worker",
		CPUMillis: int(v.CPUMillis), MemoryBytes: int64(v.MemoryBytes),
		UsedCPUMillis: int(v.UsedCPUMillis), UsedMemoryBytes: v.UsedMemoryBytes, Running: v.Running,
		Abilities: v.Abilities, Weaker: v.Weaker, FeatureLevel: int(v.FeatureLevel), NoTasks: v.NoTasks(),
	}
	if len(v.Abilities) == 1 && strings.HasPrefix(v.Abilities[0], fsm.MissingAbility) {
		n.Abilities = nil
	}
	switch {
	case v.Removed:
		n.State = "removed"
	case v.Lost || !v.Registered:
		n.State = "lost"
	case v.Draining:
		n.State = "draining"
	}
	if len(v.Labels) > 0 {
		n.Labels = labelMap(v.Labels)
	}
	if p, ok := peers[v.ID]; ok {
		n.Gossip = p.Gossip
		if p.Role != "" {
			n.Role = p.Role
		}
	}
	return n
}
