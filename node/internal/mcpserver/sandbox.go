package mcpserver

import (
	"archive/tar"
	"bytes"
	"cmp"
	"context"
	"encoding/base64"
	"fmt"
	"io/fs"
	"path"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
)

// sandboxArgs are what tasks and workspaces have in common.
type sandboxArgs struct {
	Files        []file            `json:"files,omitempty" jsonschema:"Files to create in the working directory /work"`
	Env          map[string]string `json:"env,omitempty" jsonschema:"Environment variables"`
	Image        string            `json:"image,omitempty" jsonschema:"Container image, such as python:3.13-slim; its entrypoint is not used. By default the node's own programs are available, read-only"`
	Writable     bool              `json:"writable,omitempty" jsonschema:"Make the image writable, so that apt-get, pip and sudo work"`
	Runtime      string            `json:"runtime,omitempty" jsonschema:"gvisor for a kernel of its own: real users and root, and in a workspace processes that survive a stop or fork. It needs an image, and builds are slower. Default native"`
	AllowHosts   []string          `json:"allow_hosts,omitempty" jsonschema:"Destinations to open, as HOST (ports 80 and 443), HOST:PORT, *.DOMAIN or * for every public host, subject to the cluster's policy. By default there is no network"`
	Credentials  map[string]string `json:"credentials,omitempty" jsonschema:"Maps an environment variable to the name of a stored secret. The variable holds a placeholder, which becomes the real value in HTTPS request headers to the secret's host"`
	Volumes      []string          `json:"volumes,omitempty" jsonschema:"Existing volumes to mount, as NAME:/path[:MODE]. MODE is ro (default), cache (private, published on success) or rw (one writer at a time; the files outlive the sandbox)"`
	CPUMillis    int               `json:"cpu_millis,omitempty" jsonschema:"CPU limit in thousandths of a core; default 500"`
	MaxCPUMillis int               `json:"max_cpu_millis,omitempty" jsonschema:"Use idle CPUs beyond cpu_millis, up to this"`
	MemoryMiB    int64             `json:"memory_mib,omitempty" jsonschema:"Memory limit; default 512"`
	DiskMiB      int64             `json:"disk_mib,omitempty" jsonschema:"Size of /work. By default a workspace has 8 GiB, and a task half of memory_mib"`
	Processes    int               `json:"processes,omitempty" jsonschema:"Limit on processes and threads"`
}

type file struct {
	Path       string `json:"path" jsonschema:"Relative to /work, such as src/main.py; directories are created"`
	Content    string `json:"content"`
	Base64     bool   `json:"base64,omitempty" jsonschema:"The content is base64"`
	Executable bool   `json:"executable,omitempty"`
}

// decodedFile is a valid file. Its mode is zero unless it must be executable.
type decodedFile struct {
	name    string
	mode    fs.FileMode
	content []byte
}

// spec uploads the files and returns a spec without a command.
func (c *call) spec(ctx context.Context, a sandboxArgs) (client.TaskSpec, error) {
	spec := client.TaskSpec{
		Image: a.Image, NoEntrypoint: a.Image != "", AllowHosts: a.AllowHosts, Credentials: a.Credentials,
		Env: a.Env, Writable: a.Writable, Runtime: a.Runtime, DiskBytes: a.DiskMiB << 20,
		Resources: client.Resources{CPUMillis: a.CPUMillis, MaxCPUMillis: a.MaxCPUMillis, MemoryBytes: a.MemoryMiB << 20, PIDs: a.Processes},
	}
	for _, text := range a.Volumes {
		mount, err := client.ParseVolumeMount(text)
		if err != nil {
			return spec, fmt.Errorf("volumes: %w", err)
		}
		spec.Volumes = append(spec.Volumes, mount)
	}
	if len(a.Files) == 0 {
		return spec, nil
	}
	archive, err := pack(a.Files)
	if err != nil {
		return spec, err
	}
	blobs, err := c.Upload(ctx, nil, blob.Bytes(archive))
	if err == nil {
		spec.Inputs = []client.Input{{Blob: blobs[0].Digest, Archive: true}}
	}
	return spec, err
}

// relative accepts a path with or without the working directory.
func relative(name string) string { return strings.TrimPrefix(path.Clean(name), "/work/") }

func decodeFiles(files []file) (decoded []decodedFile, err error) {
	seen := map[string]bool{}
	for _, f := range files {
		d := decodedFile{name: relative(f.Path), content: []byte(f.Content)}
		if d.name == "." || !blob.ValidName(d.name) || seen[d.name] {
			return nil, fmt.Errorf("file %.200q: each path must be unique and inside /work, such as src/main.py", f.Path)
		}
		seen[d.name] = true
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

// pack returns a tar archive. Equal files give equal bytes, as a retry requires.
func pack(files []file) ([]byte, error) {
	decoded, err := decodeFiles(files)
	if err != nil {
		return nil, err
	}
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, f := range decoded {
		h := tar.Header{Name: f.name, Mode: int64(cmp.Or(f.mode, 0o644)), Size: int64(len(f.content)), ModTime: time.Unix(0, 0)}
		if err := w.WriteHeader(&h); err != nil {
			return nil, err
		}
		if _, err := w.Write(f.content); err != nil {
			return nil, err
		}
	}
	err = w.Close()
	return archive.Bytes(), err
}
