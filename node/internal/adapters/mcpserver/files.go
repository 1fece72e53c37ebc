package mcpserver

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"io"
	"io/fs"
	"path"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/storage/workdir"
	"holdfast/node/internal/work/sessions"
	"holdfast/node/internal/work/workspace"
)

// maxWrites bounds the files of one call, because each is an audited API request.
const maxWrites = 100

type file struct {
	Path       string `json:"path" jsonschema:"Absolute, or relative to the working directory, such as src/main.py; directories are created"`
	Content    string `json:"content"`
	Base64     bool   `json:"base64,omitempty" jsonschema:"The content is base64"`
	Executable bool   `json:"executable,omitempty"`
}

// decodedFile is a valid file with an absolute path. Its mode is zero unless it must be executable.
type decodedFile struct {
	path    string
	mode    fs.FileMode
	content []byte
}

// workDir returns where a workspace's commands start. It reads the state, since a token's
// scopes may allow only file operations. Those refuse a workspace that the caller may not use.
func (c *call) workDir(ctx context.Context, name string) (string, error) {
	if err := c.host.Barrier(ctx); err != nil {
		return "", &problem.From(err).Problem
	}
	record, _ := c.host.State.Workspace(requestOf(ctx).Caller.Namespace + "/" + name)
	return workspace.WorkDir(record.Spec()), nil
}

// openedFile is a workspace's file. The notice says if it is not where its name says.
type openedFile struct {
	io.ReadCloser
	path, notice string
}

// openFile looks for a relative name in the working directory, and then in /work, where
// a workspace's inputs are.
func (c *call) openFile(ctx context.Context, workspace, name string, offset int64) (openedFile, error) {
	dir, err := c.workDir(ctx, workspace)
	if err != nil {
		return openedFile{}, err
	}
	asked, err := resolve(dir, name)
	if err != nil {
		return openedFile{}, err
	}
	content, err := sessions.ReadFileFrom(ctx, c.Client, workspace, asked, offset)
	inWork, _ := resolve(workdir.Path, name) // it has just been accepted
	if err == nil || inWork == asked {
		return openedFile{ReadCloser: content, path: asked}, err
	}
	outOfReach := client.IsConflict(err) && !blob.Within(asked, workdir.Path) && !c.may(ctx, "exec-workspace", workspace)
	if !client.IsNotFound(err) && !outOfReach {
		return openedFile{}, err
	}
	content, failed := sessions.ReadFileFrom(ctx, c.Client, workspace, inWork, offset)
	if failed != nil {
		return openedFile{}, err
	}
	return openedFile{content, inWork, fmt.Sprintf("%s was not found, so this is %s", asked, inWork)}, nil
}

// may reports whether the caller holds an action on a workspace.
func (c *call) may(ctx context.Context, action, name string) bool {
	caller := requestOf(ctx).Caller
	record, exists := c.host.State.Workspace(caller.Namespace + "/" + name)
	return exists && c.host.Pipeline.Check(caller, action, workspace.Resource(record.Workspace)) == nil
}

func resolve(dir, name string) (string, error) {
	if strings.HasPrefix(name, "~/") {
		return "", fmt.Errorf("file %.200q: only a shell expands ~, so spell out the home directory", name)
	}
	return path.Clean(workspace.ResolvePath(dir, name)), nil
}

// relative returns the name of an input or output, which may be given with /work.
func relative(name string) string { return strings.TrimPrefix(path.Clean(name), workdir.Path+"/") }

func decodeFiles(dir string, files []file) (decoded []decodedFile, err error) {
	seen := map[string]bool{}
	for _, f := range files {
		d := decodedFile{content: []byte(f.Content)}
		if d.path, err = resolve(dir, f.Path); err != nil {
			return nil, err
		}
		if d.path == dir || !blob.ValidName(d.path[1:]) || seen[d.path] {
			return nil, fmt.Errorf("file %.200q: each path must be unique and name a file, such as src/main.py", f.Path)
		}
		seen[d.path] = true
		if f.Base64 {
			if d.content, err = base64.StdEncoding.DecodeString(f.Content); err != nil {
				return nil, fmt.Errorf("file %q: %w", f.Path, err)
			}
		}
		if f.Executable {
			d.mode = 0o755
		}
		decoded = append(decoded, d)
	}
	return decoded, nil
}

// addFiles makes the files in /work an input of a spec. It returns the others, which only a running workspace can take.
func (c *call) addFiles(ctx context.Context, spec *client.TaskSpec, files []file) (others []decodedFile, _ error) {
	decoded, err := decodeFiles(cmp.Or(spec.WorkDir, workdir.Path), files)
	if err != nil {
		return nil, err
	}
	var inputs []decodedFile
	for _, f := range decoded {
		if path.IsAbs(relative(f.path)) {
			others = append(others, f)
		} else {
			inputs = append(inputs, f)
		}
	}
	if len(others) > maxWrites {
		return nil, fmt.Errorf("too many files outside %s: %d (max %d)", workdir.Path, len(others), maxWrites)
	}
	if len(inputs) == 0 {
		return others, nil
	}
	archive, err := pack(inputs)
	if err != nil {
		return nil, err
	}
	blobs, err := c.Upload(ctx, nil, blob.Bytes(archive))
	if err != nil {
		return nil, err
	}
	spec.Inputs = append(spec.Inputs, client.Input{Blob: blobs[0].Digest, Archive: true})
	return others, nil
}

// pack returns a tar archive. Equal files give equal bytes, as a retry requires.
func pack(files []decodedFile) ([]byte, error) {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, f := range files {
		h := tar.Header{Name: relative(f.path), Mode: int64(cmp.Or(f.mode, 0o644)), Size: int64(len(f.content)), ModTime: time.Unix(0, 0)}
		if err := w.WriteHeader(&h); err != nil {
			return nil, err
		}
		if _, err := w.Write(f.content); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return archive.Bytes(), err
}

func (c *call) write(ctx context.Context, name string, files []decodedFile) error {
	for i, f := range files {
		if err := c.WriteWorkspaceFile(ctx, name, f.path, f.mode, blob.Bytes(f.content)); err != nil {
			return fmt.Errorf("%d of %d files were written: %w", i, len(files), err)
		}
	}
	return nil
}
