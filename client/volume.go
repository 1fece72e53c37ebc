package client

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"holdfast/client/blob"
)

// The modes of a VolumeMount.
const (
	VolumeReadOnly  = "ro"
	VolumeCache     = "cache"
	VolumeReadWrite = "rw"
)

// VolumeMount puts a volume into a sandbox.
type VolumeMount struct {
	Name   string `json:"name" doc:"A volume of the namespace"`
	Target string `json:"target" doc:"Absolute path inside the sandbox"`
	Mode   string `json:"mode,omitempty" enum:"ro,cache,rw" doc:"ro, the default, reads one version; cache is a private writable view that success publishes; rw is the only writer"`
}

// ParseVolumeMount reads NAME:/path[:MODE].
func ParseVolumeMount(text string) (VolumeMount, error) {
	name, rest, _ := strings.Cut(text, ":")
	target, mode, hasMode := strings.Cut(rest, ":")
	switch {
	case name == "" || !path.IsAbs(target):
		return VolumeMount{}, fmt.Errorf("%.200q: want NAME:/path[:MODE], such as models:/models", text)
	case hasMode && mode != VolumeReadOnly && mode != VolumeCache && mode != VolumeReadWrite:
		return VolumeMount{}, fmt.Errorf("%.200q: the mode must be ro, cache or rw", text)
	}
	return VolumeMount{Name: name, Target: path.Clean(target), Mode: mode}, nil
}

// String returns what ParseVolumeMount reads.
func (m VolumeMount) String() string {
	return m.Name + ":" + m.Target + ":" + cmp.Or(m.Mode, VolumeReadOnly)
}

// VolumeMounts is held by pointer, so that a Workspace stays comparable.
type VolumeMounts []VolumeMount

// VolumeRequest describes a new volume.
type VolumeRequest struct {
	Name       string `json:"name" doc:"Up to 63 letters, digits, hyphens and underscores; unique in the namespace"`
	LimitBytes int64  `json:"limit_bytes,omitempty" doc:"The most that it may hold; default 10 GiB"`
	Share      string `json:"share,omitempty" enum:"none,read,write" doc:"What the namespace's other submitters may do; default none"`
}

// VolumeUpdate changes what it sets.
type VolumeUpdate struct {
	LimitBytes int64  `json:"limit_bytes,omitempty" doc:"The most that it may hold"`
	Share      string `json:"share,omitempty" enum:"none,read,write" doc:"What the namespace's other submitters may do"`
	Dismiss    bool   `json:"dismiss,omitempty" doc:"Forget the rollback, and the former name"`

	// Include is a pointer, so that the struct stays comparable.
	Include *[]string `json:"include,omitempty" maxItems:"64" doc:"With share: the files or directories that may be shared although they hold well-known stores of credentials, such as .env"`
}

// The states of a Volume.
const (
	VolumePublished   = "published"   // the latest version has all changes
	VolumeWriting     = "writing"     // its writer runs
	VolumePublishing  = "publishing"  // its writer has ended, and the last changes are on their way
	VolumeUnpublished = "unpublished" // changes cannot be published, or their node is down
)

// Volume is a named directory that outlives the sandboxes which mount it.
type Volume struct {
	Name       string     `json:"name"`
	Namespace  string     `json:"namespace"`
	Owner      string     `json:"owner"`
	Share      string     `json:"share" enum:"none,read,write"`
	CreatedAt  time.Time  `json:"created_at"`
	SizeBytes  int64      `json:"size_bytes" doc:"Of the latest version, as a tar"`
	LimitBytes int64      `json:"limit_bytes"`
	Version    uint64     `json:"version" doc:"0 until something is published"`
	UpdatedAt  *time.Time `json:"updated_at,omitempty"`
	UpdatedBy  string     `json:"updated_by,omitempty" doc:"The principal, task or workspace that published the latest version"`
	State      string     `json:"state" enum:"published,writing,publishing,unpublished" doc:"publishing: the changes of a writer that has ended are on their way; unpublished: they cannot be published, or their node is down"`
	HeldBy     string     `json:"held_by,omitempty" doc:"Its writer, as in: task t12, or: workspace dev"`
	UnsavedOn  string     `json:"unsaved_on,omitempty" doc:"The node that may have changes which the latest version lacks"`
	SaveError  string     `json:"save_error,omitempty" doc:"Why they could not be published"`
	RolledBack bool       `json:"rolled_back,omitempty" doc:"It lacks changes that a writer may have made; see notice"`
	FormerName string     `json:"former_name,omitempty" doc:"Its name in a restored backup, which another volume had taken"`
	Notice     string     `json:"notice,omitempty"`
}

// VolumeList holds a namespace's volumes.
type VolumeList struct {
	Volumes []Volume `json:"volumes"`
}

// VolumeEntry describes a file, directory or link in a volume.
type VolumeEntry struct {
	Path       string    `json:"path" doc:"Relative to the top of the volume, which is ."`
	Type       string    `json:"type" enum:"file,directory,symlink,other"`
	Size       int64     `json:"size"`
	Mode       string    `json:"mode" doc:"Octal permissions, such as 644"`
	ModifiedAt time.Time `json:"modified_at"`
	Target     string    `json:"target,omitempty" doc:"Where a symbolic link points"`
}

// VolumeListing describes a path, and what lies below it.
type VolumeListing struct {
	Entry     VolumeEntry   `json:"entry"`
	Entries   []VolumeEntry `json:"entries" doc:"Sorted by path"`
	Truncated bool          `json:"truncated,omitempty" doc:"There are more than 100,000 entries"`
}

// VolumeEdit is a change to a volume's files.
type VolumeEdit struct {
	Op        string `json:"op" enum:"extract,mkdir,chmod,remove"`
	Path      string `json:"path,omitempty" doc:"Relative to the top of the volume"`
	Blob      string `json:"blob,omitempty" doc:"For extract: an uploaded tar, whose names are relative to path"`
	Mode      string `json:"mode,omitempty" doc:"For mkdir and chmod: octal permissions"`
	Recursive bool   `json:"recursive,omitempty" doc:"For remove: also a directory that is not empty"`
}

func volumePath(name string) string { return "/v1/volumes/" + url.PathEscape(name) }

// CreateVolume makes an empty volume.
func (c *Client) CreateVolume(ctx context.Context, req VolumeRequest, opts ...CallOption) (*Volume, error) {
	return mutateAs[Volume](ctx, c, "create volume", http.MethodPost, "/v1/volumes", req, opts)
}

// Volumes lists the namespace's volumes.
func (c *Client) Volumes(ctx context.Context) (*VolumeList, error) {
	return getAs[VolumeList](ctx, c, "list volumes", "/v1/volumes", nil)
}

// VolumesIn is Volumes for another namespace than the client's.
func (c *Client) VolumesIn(ctx context.Context, namespace string) (*VolumeList, error) {
	return workspaceCall[VolumeList](ctx, c, "list volumes", request{method: http.MethodGet, path: "/v1/volumes", query: url.Values{"namespace": {namespace}}}, nil)
}

// Volume describes a volume.
func (c *Client) Volume(ctx context.Context, name string) (*Volume, error) {
	return getAs[Volume](ctx, c, "get volume", volumePath(name), nil)
}

// UpdateVolume changes a volume's limit or sharing, or dismisses its rollback.
func (c *Client) UpdateVolume(ctx context.Context, name string, update VolumeUpdate, opts ...CallOption) (*Volume, error) {
	return mutateAs[Volume](ctx, c, "update volume", http.MethodPatch, volumePath(name), update, opts)
}

// DeleteVolume deletes a volume with its files, unless it is in use.
func (c *Client) DeleteVolume(ctx context.Context, name string, opts ...CallOption) error {
	return c.mutate(ctx, "delete volume", http.MethodDelete, volumePath(name), nil, nil, opts)
}

// VolumeFiles describes a path in the latest version, with depth levels of what lies below it.
func (c *Client) VolumeFiles(ctx context.Context, name, path string, depth int) (*VolumeListing, error) {
	q := url.Values{"path": {path}, "depth": {strconv.Itoa(depth)}}
	return workspaceCall[VolumeListing](ctx, c, "list a volume's files", request{method: http.MethodGet, path: volumePath(name) + "/files/list", query: q}, nil)
}

// ReadVolumeFile returns the content of a file in the latest version.
func (c *Client) ReadVolumeFile(ctx context.Context, name, path string) (io.ReadCloser, error) {
	return c.readVolume(ctx, name, url.Values{"path": {path}})
}

// ReadVolumeArchive returns a file or directory as a tar, whose names are relative to the top of the volume.
func (c *Client) ReadVolumeArchive(ctx context.Context, name, path string) (io.ReadCloser, error) {
	return c.readVolume(ctx, name, url.Values{"path": {path}, "archive": {"true"}})
}

func (c *Client) readVolume(ctx context.Context, name string, q url.Values) (io.ReadCloser, error) {
	return c.openStream(ctx, "read from volume", request{method: http.MethodGet, path: volumePath(name) + "/files", query: q})
}

// WriteVolumeFile publishes a version with a new or replaced file. A mode of 0 keeps the file's, or is 644.
func (c *Client) WriteVolumeFile(ctx context.Context, name, path string, mode fs.FileMode, content blob.Source) error {
	q := url.Values{"path": {path}}
	if mode != 0 {
		q.Set("mode", strconv.FormatUint(uint64(mode.Perm()), 8))
	}
	return c.putStream(ctx, "write to volume", volumePath(name)+"/files", q, content)
}

// EditVolume publishes a version with one change.
func (c *Client) EditVolume(ctx context.Context, name string, edit VolumeEdit, opts ...CallOption) (*Volume, error) {
	return workspaceCall[Volume](ctx, c, "change a volume's files", request{method: http.MethodPost, path: volumePath(name) + "/files"}, edit, opts...)
}

// CopyToVolume publishes a version in which target is a copy of a local file, or has the content
// of a local directory besides its own. It sends only the chunks that the namespace lacks.
// For a shared volume, each store of credentials in the directory needs a line in its IgnoreFile.
func (c *Client) CopyToVolume(ctx context.Context, name, target, local string, progress TransferProgress) (*Volume, error) {
	dir, err := filepath.EvalSymlinks(local)
	if err != nil {
		return nil, err
	}
	top := "."
	if info, err := os.Stat(dir); err == nil && !info.IsDir() {
		dir, top = filepath.Dir(dir), filepath.Base(dir)
	}
	root, err := os.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	defer root.Close()
	// This changes nothing, and is refused for what would be refused after the upload.
	v, err := c.EditVolume(ctx, name, VolumeEdit{Op: "mkdir"})
	if err != nil {
		return nil, err
	}
	var leftOut map[string]bool
	if top == "." && v.Share != "none" {
		if leftOut, err = credentialsToLeaveOut(dir, v.Name); err != nil {
			return nil, err
		}
	}
	ignore := func(entry string, _ bool) bool { return leftOut[entry] }
	// With their final names, the server need not rewrite the uploaded chunks.
	rename := func(entry string) string { return path.Join(".", target, strings.TrimPrefix(entry+"/", top+"/")) }
	archive := blob.Pack(root, blob.PackOptions{Paths: []string{top}, Snapshot: true, Ignore: ignore, Rename: rename, AsSave: true})
	changed, err := c.extractIntoVolume(ctx, v, archive, progress)
	if IsForbidden(err) {
		// The archive may equal a version of somebody else's volume, whose digest gives no access.
		// With a further block at its end it has the same files, and a digest of its own.
		return c.extractIntoVolume(ctx, v, withEmptyBlock(archive), progress)
	}
	return changed, err
}

func withEmptyBlock(archive blob.Source) blob.Source {
	const tarBlockBytes = 512
	return func(w io.Writer) error {
		if err := archive(w); err != nil {
			return err
		}
		_, err := w.Write(make([]byte, tarBlockBytes))
		return err
	}
}

func (c *Client) extractIntoVolume(ctx context.Context, v *Volume, archive blob.Source, progress TransferProgress) (*Volume, error) {
	upload := transfer{client: c, progress: progress, sources: []blob.Source{archive}}
	upload.check = func(*InputLimits) error {
		if size := upload.blobs[0].Size; size > v.LimitBytes {
			return fmt.Errorf("the files take %d MiB, and the limit of volume %s is %d MiB: run holdfast volume update %[2]s --size SIZE", size>>20+1, v.Name, v.LimitBytes>>20)
		}
		return nil
	}
	if err := upload.run(ctx); err != nil {
		return nil, err
	}
	return c.EditVolume(ctx, v.Name, VolumeEdit{Op: "extract", Blob: upload.blobs[0].Digest})
}
