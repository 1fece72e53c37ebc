// Package identityapi serves who may do what: tokens, signing in, users, roles and namespaces.
package identityapi

import "holdfast/node/api/internal/core"

// maxName bounds the bytes in the name of a token or a role.
const maxName = 128

// Minter is api.Minter.
type Minter interface {
	Mint(join bool) (id string, hash [32]byte, text string, err error)
}

// Routes has the handlers, and what they need.
type Routes struct {
	*core.Server
	minter Minter
}

// Register adds the routes to a server.
func Register(server *core.Server, minter Minter) {
	s := &Routes{Server: server, minter: minter}
	s.registerTokens()
	if !s.IsNode {
		return
	}
	s.registerTokenRotation()
	s.registerPersonalTokens()
	s.registerLogin()
	s.registerAccount()
	s.registerUsers()
	s.registerInvitations()
	s.registerLeftovers()
	s.registerRoles()
	s.registerNamespaces()
}
