package cluster

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"holdfast/client"
)

// JoinSuccessor admits a worker in place of a node, with a copy of its configuration. It does not start it.
func (c *Cluster) JoinSuccessor(ctx context.Context, old *Node) (*Node, error) {
	cl, err := c.Client(c.Running()...)
	if err != nil {
		return nil, err
	}
	defer cl.Close()
	token, err := cl.CreateToken(ctx, client.TokenRequest{Role: "worker", Replaces: old.ID})
	if err != nil {
		return nil, fmt.Errorf("create a join token: %w", err)
	}
	config, err := os.ReadFile(filepath.Join(old.Dir, "config.yaml"))
	if err != nil {
		return nil, err
	}
	n := &Node{Dir: filepath.Join(c.opt.Dir, fmt.Sprintf("node%d", len(c.Nodes)+1)), index: old.index, log: &tail{}}
	if n.Addr, err = FreeAddr(); err != nil {
		return nil, err
	}
	if err := os.MkdirAll(n.Dir, 0o700); err != nil {
		return nil, err
	}
	if err := os.WriteFile(filepath.Join(n.Dir, "config.yaml"), config, 0o600); err != nil {
		return nil, err
	}
	var answer initAnswer
	if err := c.Holdfast(ctx, n, &answer, "join", "--token", token.Secret, "--data", n.Dir, "--listen", n.Addr, "--json"); err != nil {
		return nil, err
	}
	n.ID = answer.NodeID
	c.Nodes = append(c.Nodes, n)
	return n, nil
}
