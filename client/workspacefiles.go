package client

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"time"
)

// WorkspaceEntry describes a file, directory or link in a workspace.
type WorkspaceEntry struct {
	Name       string    `json:"name"`
	Path       string    `json:"path" doc:"Absolute"`
	Type       string    `json:"type" enum:"file,directory,symlink,other"`
	Size       int64     `json:"size"`
	Mode       string    `json:"mode" doc:"Octal permissions, such as 644"`
	ModifiedAt time.Time `json:"modified_at"`
	Target     string    `json:"target,omitempty" doc:"Where a symbolic link points"`
	TargetPath string    `json:"target_path,omitempty" doc:"The absolute path, without links, of what a symbolic link leads to; absent if it is broken"`
	TargetType string    `json:"target_type,omitempty" doc:"The type of what a symbolic link leads to; absent if it is broken"`
	Created    bool      `json:"created,omitempty" doc:"Only from mkdir: the directory did not exist before"`
	Owner      string    `json:"owner,omitempty" doc:"A name or a number; only in a sandbox that has several users"`
	Group      string    `json:"group,omitempty" doc:"As owner"`

	Metadata *FileMetadata `json:"metadata,omitempty" doc:"As E2B's SDKs set it: the extended attributes user.e2b.KEY, by KEY"`
}

// FileMetadata is held by pointer, so that a WorkspaceEntry stays comparable.
type FileMetadata map[string]string

// WorkspaceListing holds a directory's entries in lexical order, each subdirectory
// followed by its own.
type WorkspaceListing struct {
	Entries   []WorkspaceEntry `json:"entries"`
	Truncated bool             `json:"truncated,omitempty" doc:"There are more than 10,000 entries"`
}

// FileRequest names a path in a workspace: absolute, or relative to /work.
type FileRequest struct {
	Path      string `json:"path"`
	To        string `json:"to,omitempty" doc:"For move: the new name"`
	Recursive bool   `json:"recursive,omitempty" doc:"For remove: also a directory that is not empty"`
}

// FileEvent is a change in a watched directory. A move is a "rename" of the old
// path and a "create" of the new one. After "overflow", changes were missed.
type FileEvent struct {
	Type      string `json:"type,omitempty" enum:"create,write,remove,rename,chmod,overflow"`
	Path      string `json:"path,omitempty" doc:"Relative to the watched directory"`
	Directory bool   `json:"directory,omitempty"`
	Error     string `json:"error,omitempty" doc:"In the last line: why the watch ended"`
}

// StatWorkspaceFile describes a path. A link is described itself, with its target.
func (c *Client) StatWorkspaceFile(ctx context.Context, name, path string) (*WorkspaceEntry, error) {
	return workspaceCall[WorkspaceEntry](ctx, c, "stat", request{method: http.MethodGet, path: workspacePath(name) + "/files/stat", query: url.Values{"path": {path}}}, nil)
}

// ListWorkspaceFiles lists a directory to the given depth; 0 means 1. Links below
// it are not followed.
func (c *Client) ListWorkspaceFiles(ctx context.Context, name, path string, depth int) (*WorkspaceListing, error) {
	q := url.Values{"path": {path}, "depth": {strconv.Itoa(max(depth, 1))}}
	return workspaceCall[WorkspaceListing](ctx, c, "list files", request{method: http.MethodGet, path: workspacePath(name) + "/files/list", query: q}, nil)
}

// MakeWorkspaceDir creates a directory and its parents, unless they exist.
func (c *Client) MakeWorkspaceDir(ctx context.Context, name, path string) (*WorkspaceEntry, error) {
	return c.changeWorkspaceFile(ctx, name, "mkdir", FileRequest{Path: path})
}

// MoveWorkspaceFile renames a file or directory, replacing a file at the new name,
// whose parents it creates. It returns the new entry.
func (c *Client) MoveWorkspaceFile(ctx context.Context, name, from, to string) (*WorkspaceEntry, error) {
	return c.changeWorkspaceFile(ctx, name, "move", FileRequest{Path: from, To: to})
}

// RemoveWorkspaceFile removes a file, a link or a directory, which must be empty
// unless recursive is set.
func (c *Client) RemoveWorkspaceFile(ctx context.Context, name, path string, recursive bool) error {
	_, err := c.changeWorkspaceFile(ctx, name, "remove", FileRequest{Path: path, Recursive: recursive})
	return err
}

func (c *Client) changeWorkspaceFile(ctx context.Context, name, op string, req FileRequest) (*WorkspaceEntry, error) {
	return workspaceCall[WorkspaceEntry](ctx, c, op, request{method: http.MethodPost, path: workspacePath(name) + "/files/" + op}, req)
}

// FileWatcher reports the changes in a directory. The caller must Close it.
type FileWatcher struct {
	body  io.ReadCloser
	lines *json.Decoder
}

// WatchWorkspaceFiles returns once the directory is being watched. The watch ends with ctx.
func (c *Client) WatchWorkspaceFiles(ctx context.Context, name, path string, recursive bool) (*FileWatcher, error) {
	q := url.Values{"path": {path}, "recursive": {strconv.FormatBool(recursive)}}
	body, err := c.openStream(ctx, "watch files", request{method: http.MethodGet, path: workspacePath(name) + "/files/watch", query: q})
	if err != nil {
		return nil, err
	}
	return &FileWatcher{body, json.NewDecoder(body)}, nil
}

// Next waits for a change. After an error, changes are missed until a new watch starts.
func (w *FileWatcher) Next() (e FileEvent, err error) {
	for e.Type == "" {
		if err := w.lines.Decode(&e); err != nil {
			return e, fmt.Errorf("the watch was interrupted: %w", err)
		}
		if e.Error != "" {
			return e, fmt.Errorf("the watch ended: %s", e.Error)
		}
	}
	return e, nil
}

// Close ends the watch.
func (w *FileWatcher) Close() error { return w.body.Close() }
