package client

import (
	"archive/tar"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"os"
	"path"
	"time"

	"holdfast/client/blob"
)

// CodeRegistryFailed means that an image's registry could not be reached or gave
// an unusable response. Nothing was submitted.
const CodeRegistryFailed = "registry_failed"

// Image is an imported image.
type Image struct {
	Name          string    `json:"name"`
	Digest        string    `json:"digest" doc:"Of the manifest or index; the image ID for an archive without one"`
	Size          int64     `json:"size" doc:"Bytes of its layers as archived"`
	Architectures []string  `json:"architectures"`
	Owner         string    `json:"owner"`
	ImportedAt    time.Time `json:"imported_at"`

	RolledBack bool   `json:"rolled_back,omitempty" doc:"Only from a commit: the workspace resumed from a save that may lack changes"`
	Notice     string `json:"notice,omitempty" doc:"Only from a commit: what the workspace has lost"`
}

// ImageList holds a namespace's imported images, sorted by name.
type ImageList struct {
	Images []Image `json:"images"`
}

// ImageImport names an archive whose files have been uploaded.
type ImageImport struct {
	Name  string            `json:"name" maxLength:"512" doc:"The reference that tasks will use"`
	Files map[string]string `json:"files" doc:"The blob digest of each file in the archive, by its clean relative path"`
}

// ImportImage stores a "docker save" archive, an OCI archive or a root file system under
// a name, which it takes over from any earlier image.
// The archive is a tar, optionally gzipped. Layers that
// the namespace already has are not sent again. progress may be nil.
func (c *Client) ImportImage(ctx context.Context, name string, archive io.ReaderAt, progress TransferProgress, opts ...CallOption) (*Image, error) {
	if plain, err := gzip.NewReader(io.NewSectionReader(archive, 0, math.MaxInt64)); err == nil {
		f, err := os.CreateTemp("", "holdfast-image-")
		if err != nil {
			return nil, err
		}
		defer os.Remove(f.Name())
		defer f.Close()
		defer context.AfterFunc(ctx, func() { f.Close() })() // ends the copy
		if _, err := io.Copy(f, io.LimitReader(plain, blob.MaxChunks*blob.MaxChunkBytes)); err != nil {
			return nil, fmt.Errorf("decompress the archive: %w", errors.Join(ctx.Err(), err))
		}
		archive = f
	}
	sources, files, err := imageFiles(archive)
	if errors.Is(err, errNoManifest) {
		sources, files, err = rootFSFiles(archive)
	}
	if err != nil {
		return nil, fmt.Errorf("not a complete 'docker save' or OCI archive, or tar of a root file system: %w", err)
	}
	blobs, err := c.Upload(ctx, progress, sources...)
	if err != nil {
		return nil, err
	}
	req := ImageImport{Name: name, Files: map[string]string{}}
	for file, i := range files {
		req.Files[file] = blobs[i].Digest
	}
	return mutateAs[Image](ctx, c, "import image", http.MethodPost, "/v1/images", req, opts)
}

var errNoManifest = errors.New("it has neither manifest.json nor index.json")

// imageFiles returns the files in an archive, and their indexes by path.
func imageFiles(archive io.ReaderAt) (sources []blob.Source, files map[string]int, err error) {
	files, links := map[string]int{}, map[string]string{}
	r := io.NewSectionReader(archive, 0, math.MaxInt64)
	isImage := false
	for entries := tar.NewReader(r); ; {
		h, err := entries.Next()
		if err == io.EOF {
			break
		}
		if err != nil {
			return nil, nil, err
		}
		switch name := path.Join(".", h.Name); h.Typeflag {
		case tar.TypeReg:
			offset, _ := r.Seek(0, io.SeekCurrent)
			files[name] = len(sources)
			sources = append(sources, blob.Section(archive, offset, h.Size))
			isImage = isImage || name == "index.json" || name == "manifest.json"
		case tar.TypeSymlink: // Docker links repeated layers
			links[name] = path.Join(path.Dir(name), h.Linkname)
		case tar.TypeLink:
			links[name] = path.Join(".", h.Linkname)
		}
	}
	if !isImage {
		return nil, nil, errNoManifest
	}
	for name, target := range links {
		if i, ok := files[target]; ok {
			files[name] = i
		}
	}
	return sources, files, nil
}

// ImageCommit names the image to make of a workspace.
type ImageCommit struct {
	Name   string       `json:"name" maxLength:"512" doc:"The reference that tasks will use"`
	Config *ImageConfig `json:"config,omitempty" doc:"Replaces the whole configuration of the workspace's image"`

	From    string `json:"from,omitempty" doc:"The digest of a save to take the changes from, in place of the workspace's current files"`
	KeepTmp bool   `json:"keep_tmp,omitempty" doc:"Include the files in /tmp, if the save has them"`
}

// CommitWorkspace saves a writable workspace, and stores its root file system
// without /work as an image. The image takes the name over from any earlier one.
func (c *Client) CommitWorkspace(ctx context.Context, workspace, name string) (*Image, error) {
	return c.CommitWorkspaceWith(ctx, workspace, ImageCommit{Name: name})
}

// Images lists the namespace's imported images.
func (c *Client) Images(ctx context.Context) (*ImageList, error) {
	return getAs[ImageList](ctx, c, "list images", "/v1/images", nil)
}

// DeleteImage removes an imported image. Tasks that were submitted with it still run.
func (c *Client) DeleteImage(ctx context.Context, name string, opts ...CallOption) error {
	return c.mutate(ctx, "delete image", http.MethodDelete, "/v1/images/"+url.PathEscape(name), nil, nil, opts)
}

// ForgetImage is DeleteImage, after which the name refers to its registry again. It also takes
// the name of an image that was deleted earlier.
func (c *Client) ForgetImage(ctx context.Context, name string, opts ...CallOption) error {
	return c.mutate(ctx, "delete image", http.MethodDelete, "/v1/images/"+url.PathEscape(name)+"?forget=true", nil, nil, opts)
}
