// Package jobapi serves jobs and schedules.
package jobapi

import (
	"holdfast/node/api/internal/core"
	"holdfast/node/api/internal/storageapi"
	"holdfast/node/internal/jobs/manager"
	"holdfast/node/internal/taskspec"
)

// Routes has the handlers, and what they need.
type Routes struct {
	*core.Server
	manager *manager.Manager
	storage *storageapi.Routes // for outputs
}

// Register adds the routes to a server.
func Register(server *core.Server, specs *taskspec.Admitter, openLog manager.OpenLog, storage *storageapi.Routes) {
	s := &Routes{Server: server, storage: storage}
	s.manager = &manager.Manager{Host: s.Host, Specs: specs, Refresh: s.Refresh, FindTask: s.TaskIn, OpenLog: openLog}
	s.registerJobs()
	s.registerJobFiles()
	s.registerRerun()
	s.registerUpdate()
	s.registerSchedules()
}
