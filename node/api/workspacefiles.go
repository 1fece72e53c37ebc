package api

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"path"
	"strconv"
	"strings"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/node/internal/sessions"
	"holdfast/node/internal/workdir"
)

const readWorkspaceAction = "read-workspace-file"

func init() {
	addRoutes(func(s *server) {
		register(s, insideRoute(http.MethodGet, "/files", operation{
			id: readWorkspaceAction, produces: blobType, summary: "Download a file or directory from a workspace",
			description: "Links in the path are followed as the sandbox would. Paths outside /work also need the action exec-workspace and the workspace's grants.",
		}), s.readWorkspaceFile)
		register(s, insideRoute(http.MethodPut, "/files", operation{
			id: "write-workspace-file", status: http.StatusNoContent, consumes: []string{blobType}, maxBody: 1 << 62,
			summary: "Upload a file or directory to a workspace", description: "Creates missing parents, and replaces each file atomically. Writing to a link changes its target.",
		}), s.writeWorkspaceFile)
		register(s, insideRoute(http.MethodGet, "/files/stat", operation{
			id: "stat-workspace-file", summary: "Describe a path in a workspace", description: "A symbolic link is described itself, with its target and the target's type.",
		}), func(ctx context.Context, c *call, in *WorkspaceEntryPath) (*reply[client.WorkspaceEntry], error) {
			name, err := workspaceFileName("query.path", in.Path)
			if err != nil {
				return nil, err
			}
			return callWorkspace[client.WorkspaceEntry](ctx, s, c, in.Name, sessions.Request{Op: sessions.OpStat, Path: name})
		})
		register(s, insideRoute(http.MethodGet, "/files/list", operation{
			id: "list-workspace-files", summary: "List a directory in a workspace", description: "Returns at most 10,000 entries. Links below the directory are not followed.",
		}), func(ctx context.Context, c *call, in *listFilesInput) (*reply[client.WorkspaceListing], error) {
			name, err := workspaceFileName("query.path", in.Path)
			if err != nil {
				return nil, err
			}
			return callWorkspace[client.WorkspaceListing](ctx, s, c, in.Name, sessions.Request{Op: sessions.OpList, Path: name, Depth: in.Depth})
		})
		register(s, insideRoute(http.MethodGet, "/files/watch", operation{
			id: "watch-workspace-files", session: sessions.KindStream, produces: ndjson, summary: "Stream the changes in a workspace's directory",
			description: "The response begins once the directory is watched. Each line has a type (create, write, remove, rename, chmod or overflow) and a path, or is an empty heartbeat. The last has an error.",
		}), func(ctx context.Context, c *call, in *watchFilesInput) (*written, error) {
			name, err := workspaceFileName("query.path", in.Path)
			if err != nil {
				return nil, err
			}
			return nil, s.streamLines(ctx, c, in.Name, sessions.Request{Op: sessions.OpWatch, Path: name, Recursive: in.Recursive})
		})
		register(s, insideRoute(http.MethodPost, "/files/mkdir", operation{
			id: "make-workspace-directory", body: client.FileRequest{}, summary: "Create a directory in a workspace", description: "Creates its parents too. It may exist already.",
		}), s.changeWorkspaceFile(sessions.OpMkdir))
		register(s, insideRoute(http.MethodPost, "/files/move", operation{
			id: "move-workspace-file", body: client.FileRequest{}, summary: "Move a file or directory in a workspace",
			description: "Creates the parents of the new name, and replaces a file or empty directory there. Between file systems it runs the workspace's own mv.",
		}), s.changeWorkspaceFile(sessions.OpMove))
		register(s, insideRoute(http.MethodPost, "/files/remove", operation{
			id: "remove-workspace-file", body: client.FileRequest{}, summary: "Remove a file or directory from a workspace",
			description: "A symbolic link is removed itself. The response describes what was removed.",
		}), s.changeWorkspaceFile(sessions.OpRemove))
	})
}

// WorkspaceEntryPath names a file or directory in a workspace.
type WorkspaceEntryPath struct {
	WorkspacePath
	Path string `query:"path" doc:"Absolute, or relative to /work"`
}

type listFilesInput struct {
	WorkspaceEntryPath
	Depth int `query:"depth" default:"1" minimum:"1" maximum:"64" doc:"Levels of directories to list"`
}

type watchFilesInput struct {
	WorkspaceEntryPath
	Recursive bool `query:"recursive" doc:"Also watch the directories below it"`
}

// WorkspaceFile names a file or directory in a workspace.
type WorkspaceFile struct {
	WorkspacePath
	Path    string `query:"path" doc:"Absolute, or relative to /work"`
	Archive bool   `query:"archive" doc:"The content is a tar. Its names are relative to path in an upload. In a download they are relative to /work or, for a path outside it, to /"`
}

// workspaceFileName returns a clean path that is absolute only if it is outside /work.
func workspaceFileName(field, name string) (string, error) {
	clean := path.Clean(strings.TrimPrefix(path.Clean(name)+"/", workdir.Path+"/"))
	if !utf8.ValidString(name) || strings.ContainsRune(name, 0) || len(name) >= unix.PathMax || blob.Within(clean, "..") {
		return "", invalidAt(field, "%.200q must be an absolute path or a relative one inside %s, in UTF-8 and shorter than %d bytes", name, workdir.Path, unix.PathMax)
	}
	return clean, nil
}

func (f *WorkspaceFile) request(op sessions.Op) (sessions.Request, error) {
	name, err := workspaceFileName("query.path", f.Path)
	return sessions.Request{Op: op, Path: name, Archive: f.Archive}, err
}

func (s *server) changeWorkspaceFile(op sessions.Op) func(context.Context, *call, *WorkspaceChange) (*reply[client.WorkspaceEntry], error) {
	return func(ctx context.Context, c *call, in *WorkspaceChange) (*reply[client.WorkspaceEntry], error) {
		var body client.FileRequest
		key, err := s.decodeChange(c, in.Key, in.RawBody, &body)
		switch {
		case err != nil:
			return nil, err
		case body.Path == "":
			return nil, invalidAt("body.path", "is required")
		case (body.To != "") != (op == sessions.OpMove):
			return nil, invalidAt("body.to", "is required for a move, and allowed only there")
		}
		from, badPath := workspaceFileName("body.path", body.Path)
		to, badTo := workspaceFileName("body.to", body.To)
		if err := cmp.Or(badPath, badTo); err != nil {
			return nil, err
		}
		if c.target = fmt.Sprintf("%s/%s %.200q", c.Namespace, in.Name, from); op == sessions.OpMove {
			c.target += fmt.Sprintf(" to %.200q", to)
		}
		return callWorkspace[client.WorkspaceEntry](ctx, s, c, in.Name, sessions.Request{Op: op, Key: key, Path: from, To: to, Recursive: body.Recursive})
	}
}

func (s *server) readWorkspaceFile(ctx context.Context, c *call, in *WorkspaceFile) (*written, error) {
	req, err := in.request(sessions.OpRead)
	if err != nil {
		return nil, err
	}
	session, err := s.enterWorkspace(ctx, c, in.Name, &req)
	if err != nil {
		return nil, err
	}
	defer session.Close()
	_, err = session.Run(ctx, req, sessions.Streams{Output: func(out client.ExecOutput) (err error) {
		if len(out.Stdout) > 0 {
			c.w.begin(blobType)
			_, err = c.w.Write(out.Stdout)
		}
		return err
	}})
	if err == nil {
		c.w.begin(blobType)
	}
	return nil, err
}

type writeWorkspaceInput struct {
	WorkspaceFile
	Mode string `query:"mode" doc:"Octal permissions of a single file; default those of the replaced file, or 644"`
}

func (s *server) writeWorkspaceFile(ctx context.Context, c *call, in *writeWorkspaceInput) (*written, error) {
	body := s.duplexBody(c)
	req, err := in.request(sessions.OpWrite)
	if err != nil {
		return nil, err
	}
	mode, err := strconv.ParseUint(cmp.Or(in.Mode, "0"), 8, 9)
	if req.Mode = fs.FileMode(mode); err != nil {
		return nil, invalidAt("query.mode", "must be octal permissions, such as 755")
	}
	c.target = fmt.Sprintf("%s/%s %.200q", c.Namespace, in.Name, req.Path)
	session, err := s.enterWorkspace(ctx, c, in.Name, &req)
	if err != nil {
		return nil, err
	}
	defer session.Close()
	_, err = session.Run(ctx, req, sessions.Streams{Interrupt: body.end, Input: bodyInputs(body)})
	return &written{}, err
}

// bodyInputs makes a request's raw body the input of a session.
func bodyInputs(body *idleReader) func() (client.ExecInput, error) {
	buf := make([]byte, sessions.ChunkBytes)
	return func() (client.ExecInput, error) {
		n, err := body.Read(buf)
		if body.done(); err != nil && err != io.EOF {
			err = invalidAt("body", "cannot be read: %s", err)
		}
		return client.ExecInput{Stdin: buf[:n]}, err
	}
}
