// Package workspaceapi serves workspaces with their saves, templates, files, processes and
// ports, and commands in any running task.
package workspaceapi

import (
	"context"

	"holdfast/client"
	"holdfast/node/api/internal/core"
	"holdfast/node/api/internal/storageapi"
	"holdfast/node/internal/pipeline"
	"holdfast/node/internal/taskspec"
	"holdfast/node/internal/workspace/manager"
)

// Routes has the handlers, and what they need.
type Routes struct {
	*core.Server
	manager *manager.Manager
	storage *storageapi.Routes // for committed images
}

// Register adds the routes to a server.
func Register(server *core.Server, m *manager.Manager, storage *storageapi.Routes) {
	s := &Routes{Server: server, manager: m, storage: storage}
	s.registerWorkspaces()
	s.registerStarts()
	s.registerSaves()
	s.registerTemplates()
	s.registerHosts()
	s.registerTransfer()
	s.registerRestore()
	s.registerImage()
	s.registerCommit()
	s.registerExec()
	s.registerProcesses()
	s.registerWorkspaceFiles()
	s.registerPorts()
	s.registerFetch()
}

// NewManager returns the manager of a server's workspaces.
func NewManager(s *core.Server, specs *taskspec.Admitter) *manager.Manager {
	return &manager.Manager{
		Host: s.Host, Specs: specs, Refresh: s.Refresh,
		AwaitIndex: func(ctx context.Context, index uint64) error {
			_, err := s.Barrier(ctx, core.ReadParams{Consistency: "stale", MinIndex: index})
			return err
		},
		ClientFor: func(c *pipeline.Caller) (*client.Client, error) { return s.ClientFor(c, true) },
	}
}
