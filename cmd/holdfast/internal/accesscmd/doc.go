// Package accesscmd has the commands that manage users, tokens, roles and namespaces.
package accesscmd
