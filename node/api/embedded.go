package api

import (
	"context"
	"errors"
	"net/http"

	"holdfast/fsm"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/storage/volumes"
)

// A program with its own Backend may restore a backup without importing package node.
func init() { volumes.RebindTemplatesOnRestore() }

// hostFor returns a node's host. Config is exported, so the Backend may also be
// another program's: it gets a host with empty tables and no features, and a
// pipeline made from the Config.
func hostFor(cfg Config) (h *feature.Host, isNode bool) {
	if node, ok := cfg.Backend.(interface{ Host() *feature.Host }); ok {
		return node.Host(), true
	}
	pipe := pipeline.New(func(ctx context.Context, c *pipeline.Caller) (err error) {
		r := c.HTTP
		if r == nil { // the exported Authenticator interface takes nothing else
			r = &http.Request{Header: http.Header{"Authorization": c.Authorization}, RemoteAddr: c.Source}
		}
		c.Principal, c.Role, err = cfg.Authenticator.Authenticate(r.WithContext(ctx))
		return err
	}, cfg.Policy, cfg.Audit, cfg.Now)
	pipe.IgnoreRules = true
	return &feature.Host{
		Log: cfg.Logger, Now: cfg.Now, Pipeline: pipe, State: fsm.New(fsm.Limits{}),
		Barrier:  func(context.Context) error { return nil },
		LeaderID: func() string { return "backend" },
		Propose: func(context.Context, string, fsm.CommandType, any) (fsm.Result, error) {
			return fsm.Result{}, errors.ErrUnsupported
		},
	}, false
}
