package manager

import (
	"fmt"

	"holdfast/fsm"
	"holdfast/node/internal/work/sessions"
	"holdfast/node/internal/work/workspace"
)

// copiesFiles reports whether a change with an action gives its caller a workspace's files.
func copiesFiles(action string) bool {
	switch action {
	case ReadAction, "fork-workspace", "save-workspace", "commit-workspace":
		return true
	}
	return false
}

// noteRead records a look into a workspace. The pipeline leaves out its owner's.
func (m *Manager) noteRead(c *Request, w fsm.Workspace, req sessions.Request) {
	object := workspace.Resource(w)
	if req.Op == sessions.OpConnect {
		object.Name += fmt.Sprint(":", req.Port)
	} else if req.Path != "" {
		object.Name += fmt.Sprintf(" %.200q", req.Path)
	}
	m.Host.Pipeline.NoteRead(c.Caller, c.Action, object)
}
