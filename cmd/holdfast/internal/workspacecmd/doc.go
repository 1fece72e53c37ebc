// Package workspacecmd has the commands for workspaces and their templates.
package workspacecmd
