package client

import (
	"context"
	"net/http"
)

// ImageConfig is the part of an image's configuration that holdfast uses.
type ImageConfig struct {
	Env        []string `json:"env,omitempty" doc:"Up to 512 entries of the form NAME=VALUE"`
	Entrypoint []string `json:"entrypoint,omitempty"`
	Cmd        []string `json:"cmd,omitempty"`
	WorkingDir string   `json:"working_dir,omitempty"`
	User       string   `json:"user,omitempty"`
	Volumes    []string `json:"volumes,omitempty"`
	Shell      []string `json:"shell,omitempty" doc:"What SHELL has set, for builds that start from the image"`
	OnBuild    []string `json:"on_build,omitempty" doc:"Its ONBUILD instructions"`
}

// WorkspaceImage describes the image of a workspace, for the architecture of its node.
type WorkspaceImage struct {
	Architecture string      `json:"architecture"`
	Config       ImageConfig `json:"config"`
}

// WorkspaceImage returns the configuration of a workspace's image.
func (c *Client) WorkspaceImage(ctx context.Context, workspace string) (*WorkspaceImage, error) {
	return getAs[WorkspaceImage](ctx, c, "get a workspace's image", workspacePath(workspace)+"/image", nil)
}

// CommitWorkspace saves a writable workspace, and stores its root file system
// without /work as an image. The image takes the name over from any earlier one.
func (c *Client) CommitWorkspace(ctx context.Context, workspace string, req ImageCommit) (*Image, error) {
	return slowCall[Image](ctx, c, "commit workspace", http.MethodPost, workspacePath(workspace)+"/commit", req)
}
