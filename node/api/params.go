package api

import (
	"holdfast/node/api/internal/clusterapi"
	"holdfast/node/api/internal/core"
	"holdfast/node/api/internal/workspaceapi"
)

// These parts of requests and responses were released as exported types, and stay for that reason alone.
type (
	// Keyed is the header of every mutation that may be sent again.
	Keyed core.Keyed
	// ReadParams say how fresh a response must be.
	ReadParams core.ReadParams
	// Freshness is in every response.
	Freshness core.Freshness
	// TaskPath is the path of one task.
	TaskPath core.TaskPath
	// NodePath is the path of one node.
	NodePath clusterapi.NodePath
	// WorkspacePath is the path of one workspace.
	WorkspacePath workspaceapi.WorkspacePath
)

// PortPath is the path of a TCP port on a workspace's loopback interface.
type PortPath struct {
	WorkspacePath
	Port int `path:"port" minimum:"1" maximum:"65535"`
}

// ProcessPath is the path of one background process.
type ProcessPath struct {
	WorkspacePath
	Process string `path:"process" maxLength:"128" doc:"Its ID, tag or PID"`
}

// WorkspaceChange is the input of a mutation inside a workspace.
type WorkspaceChange struct {
	Keyed
	WorkspacePath
	RawBody []byte `contentType:"application/json"`
}

// WorkspaceEntryPath names a file or directory in a workspace.
type WorkspaceEntryPath struct {
	WorkspacePath
	Path string `query:"path" doc:"Absolute, or relative to /work"`
}

// WorkspaceFile names a file or directory in a workspace.
type WorkspaceFile struct {
	WorkspacePath
	Path    string `query:"path" doc:"Absolute, or relative to /work"`
	Archive bool   `query:"archive" doc:"The content is a tar. Its names are relative to path in an upload. In a download they are relative to /work or, for a path outside it, to /"`
}
