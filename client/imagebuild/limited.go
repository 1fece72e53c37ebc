package imagebuild

import (
	"archive/tar"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/client/imagebuild/tree"
)

// This file has what a build does instead below feature level 5.

const (
	// maxCachedSteps is for one principal in one namespace. The oldest go first.
	maxCachedSteps = 50

	maxOuterLinks   = 1000
	linksPerCommand = 10 // their names fit into one command line
	linkScript      = `while [ $# -gt 0 ]; do mkdir -p -- "${2%/*}/" && ln -sfn -- "$1" "$2" || exit; shift 2; done`
)

// ErrLimited is the error for a step that a Limited builder cannot take.
var ErrLimited = errors.New("this needs feature level 5: upgrade every node of the cluster")

// saveLimited stops the workspace, which ends the step's processes.
func (b *Builder) saveLimited(ctx context.Context, key string) (digest string, err error) {
	stopped, err := b.stop(ctx)
	if err != nil {
		return "", err
	}
	if stopped.Save == nil {
		return "", errNoDigest
	}
	if err := b.cache.storeLimited(ctx, stopped.Name, key); err != nil {
		fmt.Fprintln(b.log, "the step was not cached:", err)
	}
	return stopped.Save.Digest, ctx.Err()
}

func (c *cache) storeLimited(ctx context.Context, workspace, key string) error {
	if i := c.index(key); i >= 0 {
		if err := c.remove(ctx, i); err != nil {
			return err
		}
	}
	for len(c.saves) >= maxCachedSteps {
		if err := c.remove(ctx, 0); err != nil {
			return err
		}
	}
	save, err := c.api.CreateWorkspaceSaveWith(ctx, workspace, client.WorkspaceSaveRequest{Name: CachePrefix + key, FilesOnly: true})
	if err == nil {
		c.add(*save)
	}
	return err
}

// writeLimited uses an ordinary upload, and a shell for the links that it would refuse.
func (b *Builder) writeLimited(ctx context.Context, dir string, each entries) error {
	ctx = b.asRoot(ctx)
	var links []string // pairs of target and name
	err := b.api.WriteWorkspaceArchive(ctx, b.workspace.name, dir, archiveOf(func(visit visitor) error {
		links = nil
		return each(func(h *tar.Header, content io.Reader) error {
			if h.Name == "." && h.PAXRecords[tree.IfMissingRecord] != "" {
				return nil
			}
			if !isOuterLink(h) {
				return visit(h, content)
			}
			// A header's strings share their memory with all of its PAX records.
			links = append(links, strings.Clone(h.Linkname), strings.Clone(path.Join(dir, h.Name)))
			if len(links) > 2*maxOuterLinks {
				return fmt.Errorf("more than %d links lead out of what is copied", maxOuterLinks)
			}
			return nil
		})
	}))
	for some := range slices.Chunk(links, 2*linksPerCommand) {
		if err == nil {
			err = b.exec(ctx, client.ExecRequest{Command: append([]string{"/bin/sh", "-c", linkScript, "sh"}, some...)})
		}
	}
	return cmp.Or(err, ctx.Err())
}

func isOuterLink(h *tar.Header) bool {
	inside := !path.IsAbs(h.Linkname) && path.Clean(h.Linkname) == h.Linkname && fs.ValidPath(path.Join(path.Dir(h.Name), h.Linkname))
	return h.Typeflag == tar.TypeSymlink && !inside
}
