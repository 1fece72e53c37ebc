// Package execcmd has the exec command, which tasks and workspaces share.
package execcmd
