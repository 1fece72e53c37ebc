// Package storageapi serves blobs and imported images.
package storageapi

import (
	"holdfast/node/api/internal/core"
	"holdfast/node/internal/taskspec"
)

// Routes has the handlers, and what they need.
type Routes struct {
	*core.Server
	specs *taskspec.Admitter
}

// Register adds the routes to a server.
func Register(server *core.Server, specs *taskspec.Admitter) *Routes {
	s := &Routes{Server: server, specs: specs}
	s.registerBlobs()
	s.registerImages()
	return s
}
