// Package secretapi serves stored secrets, and the keyring that encrypts them.
package secretapi

import "holdfast/node/api/internal/core"

// Routes has the handlers, and what they need.
type Routes struct {
	*core.Server
}

// Register adds the routes to a server.
func Register(server *core.Server) {
	s := &Routes{server}
	s.registerSecrets()
	s.registerKeyring()
}
