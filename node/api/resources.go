package api

import (
	"holdfast/node/api/internal/clusterapi"
	"holdfast/node/api/internal/core"
	"holdfast/node/api/internal/identityapi"
	"holdfast/node/api/internal/jobapi"
	"holdfast/node/api/internal/mcpapi"
	"holdfast/node/api/internal/ownerapi"
	"holdfast/node/api/internal/previewapi"
	"holdfast/node/api/internal/secretapi"
	"holdfast/node/api/internal/storageapi"
	"holdfast/node/api/internal/taskapi"
	"holdfast/node/api/internal/volumeapi"
	"holdfast/node/api/internal/workspaceapi"
	"holdfast/node/internal/work/jobsocket"
	"holdfast/node/internal/work/taskspec"
)

// registerResources lists every resource of the API, with what it needs. It returns
// the tasks, which also serve the pipelined RPC.
func registerResources(s *core.Server, cfg Config) (*taskapi.Routes, error) {
	backend := adapter{cfg.Backend}
	specs := &taskspec.Admitter{Host: s.Host, Grants: cfg.Grants, RequireLevel: backend.requireLevel}
	lossy, _ := cfg.Backend.(clusterapi.LossyRemover)
	restorer, _ := cfg.Backend.(clusterapi.Restorer)

	// These have routes for any Backend, and more on a node.
	tasks, err := taskapi.Register(s, backend, specs)
	if err != nil {
		return nil, err
	}
	clusterapi.Register(s, backend, lossy, restorer, cfg.Grants)
	identityapi.Register(s, cfg.Minter)
	if !s.IsNode {
		return tasks, nil
	}

	if settler, ok := cfg.Backend.(clusterapi.Settler); ok {
		clusterapi.RegisterSettled(s, settler)
	}
	secretapi.Register(s)
	storage := storageapi.Register(s, specs)
	volumeapi.Register(s)
	jobapi.Register(s, specs, backend.openLog, storage)
	workspaces := workspaceapi.NewManager(s, specs)
	specs.FindSave = workspaces.FindTaskSave
	workspaceapi.Register(s, workspaces, storage)
	ownerapi.Register(s, workspaces)
	previewapi.Register(s, workspaces, cfg.Grants)
	mcpapi.Register(s, workspaces)
	if registerForTests != nil {
		registerForTests(s)
	}
	core.Service(s, jobsocket.Feature).Connect(s) // last: running tasks may call at once
	return tasks, nil
}

// registerForTests adds the routes of this package's example feature.
var registerForTests func(*core.Server)
