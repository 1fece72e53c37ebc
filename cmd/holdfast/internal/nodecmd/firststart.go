//go:build linux && !clientonly

package nodecmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"

	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/node"
)

// createNode joins or creates a cluster as the environment asks, and otherwise returns noNode.
// It takes no token from .env, because a file in the current directory must not enrol a machine.
func createNode(ctx context.Context, a *cli.App, cfg node.Config, noNode error) error {
	token, _ := a.Env("HOLDFAST_JOIN_TOKEN")
	file, _ := a.Env("HOLDFAST_JOIN_TOKEN_FILE")
	mayInit, _ := a.Env("HOLDFAST_INIT")
	if mayInit != "" && mayInit != "0" && mayInit != "1" {
		return cli.Usagef("HOLDFAST_INIT is %.20q, want 1 or 0", mayInit)
	}
	if token != "" && file != "" {
		return cli.Usagef("HOLDFAST_JOIN_TOKEN and HOLDFAST_JOIN_TOKEN_FILE are mutually exclusive")
	}
	if cfg.Join.HasSecret() {
		if token != "" || file != "" || mayInit == "1" {
			return cli.Usagef("a join secret takes the place of HOLDFAST_INIT, HOLDFAST_JOIN_TOKEN and HOLDFAST_JOIN_TOKEN_FILE: remove them")
		}
		if err := checkAdvertised(cfg); err != nil {
			return err
		}
		return node.Form(ctx, cfg)
	}
	// Once the file exists, so does the cluster. A first server that has lost its disk must not found another.
	_, err := os.Stat(file)
	hasToken := token != "" || !errors.Is(err, fs.ErrNotExist)
	if !hasToken && mayInit == "1" {
		if err := node.CheckNoPeerServes(ctx, cfg); err != nil {
			return cli.Exit(cli.ExitConflict, fmt.Errorf("%w\nHOLDFAST_INIT would create a second cluster. Set HOLDFAST_JOIN_TOKEN to join the first", err))
		}
		r, err := node.Init(ctx, cfg)
		if err == nil {
			a.Note("created the cluster %s; for an admin token, run here: holdfast token create --role admin", r.ClusterID)
		}
		return err
	}
	if token == "" && file == "" {
		return noNode
	}
	if err := checkAdvertised(cfg); err != nil {
		return err
	}
	if file != "" {
		if token, err = cli.ReadSecret(file); err != nil {
			return err
		}
	}
	r, err := join(ctx, a, cfg, token)
	if err == nil {
		a.Note("joined the cluster %s", r.ClusterID)
	}
	return err
}

// checkAdvertised refuses the addresses of the container image, which suit only a single node.
func checkAdvertised(cfg node.Config) error {
	listen, _ := netip.ParseAddrPort(cfg.Listen)        // a name is neither
	advertised, _ := netip.ParseAddrPort(cfg.Advertise) // likewise
	if listen.Addr().IsUnspecified() && advertised.Addr().IsLoopback() {
		return cli.Usagef("other nodes cannot reach this one at %s: set HOLDFAST_ADVERTISE to its address and port", cfg.Advertise)
	}
	return nil
}
