// Package previewapi serves the ports of workspaces to browsers, and E2B's API, whose
// sandboxes have their host names under the same domain.
package previewapi

import (
	"holdfast/node/api/internal/core"
	"holdfast/node/internal/taskspec"
	"holdfast/node/internal/workspace/manager"
)

// Routes has the handlers, and what they need.
type Routes struct {
	*core.Server
	workspaces *manager.Manager
	grants     taskspec.Grants
	previews   *previewProxy
}

// Register adds the routes to a server.
func Register(server *core.Server, workspaces *manager.Manager, grants taskspec.Grants) {
	s := &Routes{Server: server, workspaces: workspaces, grants: grants}
	s.previews = newPreviewProxy(s)
	s.registerLinks()
	s.registerE2B()
	s.Hooks.ServeHost = func(c *core.Call) bool { return s.serveE2BHost(c) || s.servePreview(c) }
	s.Hooks.TakeCredential = s.takeE2B
	s.Hooks.Refuse = refuseE2B
}
