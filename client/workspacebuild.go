package client

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/url"
	"strconv"

	"holdfast/client/blob"
)

// This file has what package imagebuild needs of a workspace. Use it only if
// WorkspaceImage.BuildSupport is set: an older server ignores some of the options.

// FileSelection is a source of COPY in a Dockerfile.
type FileSelection struct {
	Path    string   // from the root; it may have wildcards
	Parents bool     // keep the directories of Path, or those after "/./" in it
	Exclude []string // patterns, as in .dockerignore
}

// BuildSave makes a named save an entry of the build cache. It replaces the caller's
// save of that name, and is deleted when the cache is full.
type BuildSave struct {
	Task    string `json:"task" doc:"Refuse the save unless this is still the workspace's task"`
	Attempt int    `json:"attempt" doc:"Refuse the save unless this is still the task's attempt"`
	Path    string `json:"path,omitempty" maxLength:"4096" doc:"Save only this directory"`
}

// FetchRequest names what to download through a workspace's egress proxy.
type FetchRequest struct {
	URL string `json:"url" maxLength:"8192" doc:"An http or https URL on one of the workspace's allowed hosts"`
}

// ReadBuildFiles downloads files of a writable workspace with their owners and modes, in
// the format of package imagebuild/tree.
func (c *Client) ReadBuildFiles(ctx context.Context, name string, s FileSelection) (io.ReadCloser, error) {
	return c.readWorkspace(ctx, name, url.Values{"path": {s.Path}, "build": {"true"}, "parents": {strconv.FormatBool(s.Parents)}, "exclude": s.Exclude})
}

// WriteBuildFiles unpacks a tar into a directory of a writable workspace, with its owners,
// modes and links.
func (c *Client) WriteBuildFiles(ctx context.Context, name, dir string, tar blob.Source) error {
	return c.writeWorkspace(ctx, name, url.Values{"path": {dir}, "build": {"true"}}, tar)
}

// RestoreBuildFiles is WriteBuildFiles for a tar that the namespace stores.
func (c *Client) RestoreBuildFiles(ctx context.Context, name, dir, digest string) error {
	return c.writeWorkspace(ctx, name, url.Values{"path": {dir}, "build": {"true"}, "blob": {digest}}, func(io.Writer) error { return nil })
}

// FetchThroughWorkspace downloads a URL as a command in the workspace would.
func (c *Client) FetchThroughWorkspace(ctx context.Context, name string, req FetchRequest) (body io.ReadCloser, err error) {
	encoded, err := json.Marshal(req)
	if err != nil {
		return nil, err
	}
	err = c.tryWithStepUp(ctx, "download", func(ctx context.Context, addr string) error {
		resp, err := c.open(ctx, addr, request{
			method: http.MethodPost, path: workspacePath(name) + "/fetch", body: bytes.NewReader(encoded),
			header: http.Header{"Content-Type": {"application/json"}},
		})
		if err == nil {
			body = resp.Body
		}
		return err
	})
	return body, err
}
