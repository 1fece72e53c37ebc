// Package workspaceapi serves workspaces with their saves, templates, files, processes and
// ports, and commands in any running task.
package workspaceapi

import (
	"holdfast/node/api/internal/core"
	"holdfast/node/api/internal/storageapi"
	"holdfast/node/internal/taskspec"
)

// Routes has the handlers, and what they need.
type Routes struct {
	*core.Server
	specs   *taskspec.Admitter
	storage *storageapi.Routes // for committed images
}

// Register adds the routes to a server.
func Register(server *core.Server, specs *taskspec.Admitter, storage *storageapi.Routes) *Routes {
	s := &Routes{Server: server, specs: specs, storage: storage}
	s.registerWorkspaces()
	s.registerStarts()
	s.registerSaves()
	s.registerTemplates()
	s.registerHosts()
	s.registerImage()
	s.registerCommit()
	s.registerExec()
	s.registerProcesses()
	s.registerWorkspaceFiles()
	s.registerPorts()
	return s
}
