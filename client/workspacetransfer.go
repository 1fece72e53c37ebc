package client

import (
	"context"
	"net/http"
)

// WorkspaceTransfer names a workspace's new owner.
type WorkspaceTransfer struct {
	Owner      string `json:"owner" doc:"user:NAME or token:ID"`
	DropGrants bool   `json:"drop_grants,omitempty" doc:"Remove the mounts, hosts, credentials and secrets, and with them the saved processes"`
}

// TransferWorkspace stops a workspace and gives it, with its named saves, to another owner.
// Its sessions and previews end.
func (c *Client) TransferWorkspace(ctx context.Context, name string, req WorkspaceTransfer) (*Workspace, error) {
	return slowCall[Workspace](ctx, c, "transfer workspace", http.MethodPost, workspacePath(name)+"/transfer", req)
}
