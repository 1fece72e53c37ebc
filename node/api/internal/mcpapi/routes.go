// Package mcpapi serves the Model Context Protocol and its OAuth server.
package mcpapi

import (
	"holdfast/node/api/internal/core"
	"holdfast/node/api/internal/workspaceapi"
)

// Routes has the handlers, and what they need.
type Routes struct {
	*core.Server
	workspaces *workspaceapi.Routes // for templates
}

// Register adds the routes to a server.
func Register(server *core.Server, workspaces *workspaceapi.Routes) {
	s := &Routes{Server: server, workspaces: workspaces}
	s.registerMCP()
	s.registerOAuthServer()
	s.Hooks.Challenge = s.offerOAuth
}
