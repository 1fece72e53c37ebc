package client

import (
	"archive/tar"
	"bufio"
	"compress/gzip"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"net/url"
	"path"
	"time"

	"holdfast/client/blob"
	"holdfast/internal/spool"
	"holdfast/internal/units"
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

	LeftOut *[]string `json:"left_out,omitempty" doc:"Only from a commit: the first 1,000 private files of a home that the image lacks"`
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

const (
	// archiveFactor times the size of the largest image bounds an archive, which may also have
	// other platforms and other images.
	archiveFactor = 2
	// maxArchiveNamesBytes bounds the memory for the names in a "docker save" or OCI archive.
	maxArchiveNamesBytes = 32 << 20
)

var errImageTooLarge = errors.New("the image is too large")

// ImportImage stores a "docker save" archive, an OCI archive or a root file system under
// a name, which it takes over from any earlier image.
// The archive is a tar, optionally gzipped. Layers that
// the namespace already has are not sent again. progress may be nil.
func (c *Client) ImportImage(ctx context.Context, name string, archive io.ReaderAt, progress TransferProgress, opts ...CallOption) (*Image, error) {
	stream := bufio.NewReader(io.NewSectionReader(archive, 0, math.MaxInt64))
	if isGzip(stream) {
		return c.ImportImageStream(ctx, name, stream, progress, opts...)
	}
	limit, err := c.maxImageBytes(ctx)
	if err != nil {
		return nil, err
	}
	if n, _ := archive.ReadAt(make([]byte, 1), archiveFactor*limit); n > 0 {
		return nil, archiveTooLarge(limit)
	}
	return c.importTar(ctx, name, archive, limit, progress, opts)
}

// ImportImageStream is ImportImage for an archive that can be read only once. It needs a temporary file.
func (c *Client) ImportImageStream(ctx context.Context, name string, archive io.Reader, progress TransferProgress, opts ...CallOption) (*Image, error) {
	limit, err := c.maxImageBytes(ctx)
	if err != nil {
		return nil, err
	}
	plain, err := spool.Copy(ctx, &gunzipper{from: archive}, archiveFactor*limit)
	if errors.Is(err, spool.ErrTooLarge) {
		return nil, archiveTooLarge(limit)
	}
	if err != nil {
		return nil, fmt.Errorf("copy the archive to a temporary file: %w", err)
	}
	defer plain.Close()
	return c.importTar(ctx, name, plain.Content(), limit, progress, opts)
}

func (c *Client) maxImageBytes(ctx context.Context) (int64, error) {
	const largest = blob.MaxBytes
	limits, err := c.inputLimits(ctx)
	if err != nil || limits == nil || limits.ImageBytes == 0 {
		return largest, err
	}
	return min(limits.ImageBytes, largest), nil
}

func archiveTooLarge(limit int64) error {
	return fmt.Errorf("%w: the setting images.max_size allows %s, and the archive has more than twice that: import a single, smaller image, or have an admin raise it",
		errImageTooLarge, units.FormatSize(limit))
}

func isGzip(r *bufio.Reader) bool {
	magic, _ := r.Peek(3) // the next read meets the error too
	return string(magic) == "\x1f\x8b\x08"
}

// gunzipper decompresses a stream if it is gzipped. It looks only at its first Read, which may block.
type gunzipper struct{ from, plain io.Reader }

func (g *gunzipper) Read(p []byte) (int, error) {
	if g.plain == nil {
		buffered := bufio.NewReader(g.from)
		g.plain = buffered
		if isGzip(buffered) {
			plain, err := gzip.NewReader(buffered)
			if err != nil {
				return 0, err
			}
			g.plain = plain
		}
	}
	return g.plain.Read(p)
}

func (c *Client) importTar(ctx context.Context, name string, archive io.ReaderAt, limit int64, progress TransferProgress, opts []CallOption) (*Image, error) {
	sources, files, err := imageFiles(archive)
	if errors.Is(err, errNoManifest) {
		sources, files, err = rootFSFiles(archive, limit)
	}
	if errors.Is(err, errImageTooLarge) {
		return nil, err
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
	namesBytes := 0
	for entries := tar.NewReader(r); ; {
		h, err := entries.Next()
		if err == io.EOF {
			break
		}
		if err != nil {
			return nil, nil, err
		}
		const overheadBytes = 256
		namesBytes += len(h.Name) + len(h.Linkname) + overheadBytes
		if namesBytes > maxArchiveNamesBytes { // only a root file system has that many
			return nil, nil, errNoManifest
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

	Include []string `json:"include,omitempty" maxItems:"64" doc:"Files or directories in a home to include although they hold credentials or only their owner may read them; absolute, or starting with ~/"`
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
