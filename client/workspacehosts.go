package client

import (
	"context"
	"net/http"
)

// WorkspaceHosts are the destinations that a workspace can reach.
type WorkspaceHosts struct {
	AllowHosts      []string `json:"allow_hosts" doc:"As in a task's spec"`
	CredentialHosts []string `json:"credential_hosts,omitempty" doc:"Opened by the workspace's credentials, which cannot change"`
	DenyAddresses   []string `json:"deny_addresses,omitempty" doc:"As in a task's spec"`
}

// WorkspaceHostsChange applies its fields in their order.
type WorkspaceHostsChange struct {
	Clear  bool     `json:"clear,omitempty" doc:"First remove all allowed hosts"`
	Remove []string `json:"remove,omitempty" maxItems:"64" doc:"Patterns to remove, as they are listed"`
	Add    []string `json:"add,omitempty" maxItems:"64" doc:"Patterns to add, as in allow_hosts; the policy must permit them"`

	DenyAddresses *[]string `json:"deny_addresses,omitempty" maxItems:"256" doc:"Replaces the denied addresses and ranges; an empty list removes them"`
}

// WorkspaceHosts returns the destinations that a workspace can reach.
func (c *Client) WorkspaceHosts(ctx context.Context, name string) (*WorkspaceHosts, error) {
	return getAs[WorkspaceHosts](ctx, c, "get workspace hosts", workspacePath(name)+"/hosts", nil)
}

// ChangeWorkspaceHosts changes a workspace's hosts without restarting it. When it
// returns, the connections to removed hosts have been closed.
func (c *Client) ChangeWorkspaceHosts(ctx context.Context, name string, change WorkspaceHostsChange) (*WorkspaceHosts, error) {
	if change.DenyAddresses != nil && *change.DenyAddresses == nil {
		change.DenyAddresses = &[]string{} // null would change nothing
	}
	return slowCall[WorkspaceHosts](ctx, c, "change workspace hosts", http.MethodPost, workspacePath(name)+"/hosts", change)
}
