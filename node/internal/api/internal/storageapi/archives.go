package storageapi

import (
	"archive/tar"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"holdfast/client"
	"holdfast/internal/safetar"
	"holdfast/node/internal/api/internal/core"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/storage/bucketoutput"
)

// This file reads inside a blob that is a tar, such as a task's outputs, with the CLI's decoder.

func (b *blobRoutes) registerArchives(server *core.Server) {
	core.Register(server, core.Operation{
		ID: "list-blob-entries", Access: core.ForViewer, Method: http.MethodGet, Path: "/v1/blobs/{digest}/entries", Tag: "storage", Namespaced: true,
		Summary: "List the files in a blob that is a tar", Long: true, Rate: pipeline.RateNone, Produces: core.NDJSON,
		Problems: []string{client.CodeNotFound, client.CodeUnavailable},
		Description: "Reads the whole blob. Each line has entry (a number for get-blob), name, type, size, modified_at and a link's target. " +
			"A hard link's content is that of its target. A name that is not UTF-8 also comes as escaped_name or escaped_target, which tell it from every other.",
	}, b.listEntries)
}

type archiveEntry struct {
	Entry      int       `json:"entry"` // from 1; it also identifies a name that JSON cannot hold
	Name       string    `json:"name"`
	Type       string    `json:"type"`
	Size       int64     `json:"size"` // including holes
	ModifiedAt time.Time `json:"modified_at,omitzero"`
	Target     string    `json:"target,omitempty"`

	EscapedName   string `json:"escaped_name,omitempty"`
	EscapedTarget string `json:"escaped_target,omitempty"`
}

// escapeName writes the bytes that are not UTF-8 as in \xe9, and likewise a backslash that could
// be mistaken for that. It returns "" if there are none.
func escapeName(name string) string {
	if utf8.ValidString(name) && !strings.Contains(name, `\x`) {
		return ""
	}
	var escaped strings.Builder
	for name != "" {
		r, size := utf8.DecodeRuneInString(name)
		if r == utf8.RuneError && size == 1 || strings.HasPrefix(name, `\x`) {
			fmt.Fprintf(&escaped, `\x%02x`, name[0])
		} else {
			escaped.WriteRune(r)
		}
		name = name[size:]
	}
	return escaped.String()
}

var entryTypes = map[byte]string{tar.TypeReg: "file", tar.TypeDir: "directory", tar.TypeSymlink: "symlink", tar.TypeLink: "hardlink"}

func showEntry(number int, h *tar.Header) archiveEntry {
	shown := archiveEntry{Entry: number, Name: safetar.TrimName(h.Name), Type: cmp.Or(entryTypes[h.Typeflag], "other"), Size: h.Size, Target: h.Linkname}
	if h.Typeflag == tar.TypeLink {
		shown.Target = safetar.TrimName(h.Linkname)
	}
	shown.EscapedName, shown.EscapedTarget = escapeName(shown.Name), escapeName(shown.Target)
	if modified := h.ModTime.UTC(); modified.Year() >= 0 && modified.Year() <= 9999 { // JSON has no others
		shown.ModifiedAt = modified
	}
	return shown
}

// BlobPath names a blob that is to be read.
type BlobPath struct {
	Digest string `path:"digest"`
	Ticket string `query:"ticket" doc:"From list-outputs; without it the request counts as a file operation"`
}

func (b *blobRoutes) listEntries(ctx context.Context, c *core.Call, in *BlobPath) (*core.Written, error) {
	lines := json.NewEncoder(c.W)
	number := 0
	err := b.eachHeader(ctx, c, *in, func(h *tar.Header) error {
		number++
		if number == 1 {
			c.W.Begin(core.NDJSON)
		}
		return lines.Encode(showEntry(number, h))
	})
	if err == nil && number == 0 {
		c.W.Begin(core.NDJSON)
	}
	return nil, archiveProblem(err)
}

func (b *blobRoutes) eachHeader(ctx context.Context, c *core.Call, path BlobPath, visit func(*tar.Header) error) error {
	if bucketoutput.IsDigest(path.Digest) {
		result, release, err := b.openObjects(ctx, c, path)
		if err != nil {
			return err
		}
		defer release()
		return result.Headers(ctx, visit)
	}
	content, release, err := b.open(ctx, c, path, 0)
	if err != nil {
		return err
	}
	defer release()
	return safetar.NewReader(content).Each(visit)
}

// errEntrySent ends the reading of an archive early.
var errEntrySent = errors.New("the entry has been sent")

// sendEntry responds with the content of one file of an archive. Its holes become zeros.
func sendEntry(w *core.Response, content io.Reader, wanted int) error {
	archive := safetar.NewReader(content)
	number := 0
	err := archive.Each(func(h *tar.Header) error {
		number++
		if number < wanted {
			return nil
		}
		if h.Typeflag != tar.TypeReg {
			return problem.InvalidAt("query.entry", "is not a regular file")
		}
		w.Header().Set("Content-Length", strconv.FormatInt(h.Size, 10))
		w.Begin(core.Octets)
		return cmp.Or(archive.CopyTo(sequentialFile{w}, h, nil), errEntrySent)
	})
	switch {
	case errors.Is(err, errEntrySent):
		return nil
	case err == nil:
		return problem.New(client.CodeNotFound, "the archive has only %d entries", number)
	}
	return archiveProblem(err)
}

// sequentialFile is a safetar.File for a copy without extents, which writes in order.
type sequentialFile struct{ io.Writer }

func (f sequentialFile) WriteAt(p []byte, _ int64) (int, error) { return f.Write(p) }

func (sequentialFile) Truncate(int64) error { return errors.ErrUnsupported }

// archiveProblem blames the blob for a fault of its format, and leaves the store's errors as they are.
func archiveProblem(err error) error {
	if errors.Is(err, tar.ErrHeader) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, tar.ErrFieldTooLong) || errors.Is(err, safetar.ErrUnsafe) {
		return problem.New(client.CodeInvalid, "%v", err)
	}
	return err
}
