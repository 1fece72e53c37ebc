// Package mcpapi serves the Model Context Protocol and its OAuth server.
package mcpapi

import (
	"holdfast/node/api/internal/core"
	"holdfast/node/internal/workspace/manager"
)

// Routes has the handlers, and what they need.
type Routes struct {
	*core.Server
	workspaces *manager.Manager // for templates
}

// Register adds the routes to a server.
func Register(server *core.Server, workspaces *manager.Manager) {
	s := &Routes{Server: server, workspaces: workspaces}
	s.registerMCP()
	s.registerOAuthServer()
	s.Hooks.Challenge = s.offerOAuth
}
