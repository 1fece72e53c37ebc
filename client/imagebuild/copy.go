package imagebuild

import (
	"archive/tar"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/client/blob"
)

const (
	// Bounds on one step, which hold before the workspace's disk does.
	maxCopyBytes   = 16 << 30
	maxCopyEntries = 1_000_000
	maxOuterLinks  = 1000
	maxNameBytes   = 4096 // PATH_MAX; a tar allows 1 MiB, which compresses to nothing

	linksPerCommand = 10 // their names fit into one command line
	linkScript      = `while [ $# -gt 0 ]; do mkdir -p -- "${2%/*}/" && ln -sfn -- "$1" "$2" || exit; shift 2; done`
)

// Copy is a step that adds files, with the rules of COPY in a Dockerfile.
type Copy struct {
	// Archive writes a tar, and is called more than once.
	Archive blob.Source
	// Sources are clean names in Archive, or "." for all of it. Of a directory,
	// the content is copied.
	Sources []string
	// Dest is a directory unless there is a single file to copy, Dest does not end
	// in a slash, and no directory is there.
	Dest string
	Mode *fs.FileMode // replaces the permissions of all that is copied
}

// Copy adds files. It is cached by their names, permissions and content.
func (b *Builder) Copy(ctx context.Context, c Copy) error {
	content, singleFile, err := c.examine(ctx)
	if err != nil {
		return err
	}
	dest := b.absolute(c.Dest)
	mayRename := singleFile && !strings.HasSuffix(c.Dest, "/") && path.Base(c.Dest) != "."
	return b.step(ctx, func() error {
		dir, newName := dest, ""
		if mayRename {
			e, err := b.api.StatWorkspaceFile(ctx, b.name, dest)
			if err != nil && !client.IsNotFound(err) {
				return err
			}
			if err != nil || cmp.Or(e.TargetType, e.Type) != "directory" {
				dir, newName = path.Split(dest)
			}
		}
		return b.unpack(ctx, c, dir, newName)
	}, "copy", content, dest, mayRename)
}

func (b *Builder) unpack(ctx context.Context, c Copy, dir, newName string) error {
	var links []string // pairs of target and name, which an upload would refuse
	err := b.api.WriteWorkspaceArchive(ctx, b.name, dir, func(w io.Writer) error {
		links = nil
		out := tar.NewWriter(w)
		err := c.each(ctx, func(h *tar.Header, _ bool, content io.Reader) error {
			h.Name = cmp.Or(newName, h.Name)
			if isOuterLink(h) {
				// A header's strings share their memory with all of its PAX records.
				links = append(links, strings.Clone(h.Linkname), strings.Clone(path.Join(dir, h.Name)))
				if len(links) > 2*maxOuterLinks {
					return fmt.Errorf("more than %d links lead out of what is copied", maxOuterLinks)
				}
				return nil
			}
			if err := out.WriteHeader(h); err != nil {
				return err
			}
			_, err := io.Copy(out, content)
			return err
		})
		return cmp.Or(err, out.Close())
	})
	if err != nil {
		return err
	}
	for some := range slices.Chunk(links, 2*linksPerCommand) {
		if err := b.exec(ctx, client.ExecRequest{Command: append([]string{"/bin/sh", "-c", linkScript, "sh"}, some...)}); err != nil {
			return err
		}
	}
	return nil
}

func isOuterLink(h *tar.Header) bool {
	return h.Typeflag == tar.TypeSymlink && (path.IsAbs(h.Linkname) || !fs.ValidPath(path.Join(path.Dir(h.Name), h.Linkname)))
}

// examine returns a hash of what is copied, and whether that is one source that is no directory.
func (c Copy) examine(ctx context.Context) (digest string, singleFile bool, err error) {
	sum := sha256.New()
	err = c.each(ctx, func(h *tar.Header, isSource bool, content io.Reader) error {
		singleFile = isSource && len(c.Sources) == 1
		fmt.Fprintf(sum, "%q %c %o %q %d\n", h.Name, h.Typeflag, h.Mode, h.Linkname, h.Size)
		_, err := io.Copy(sum, content)
		return err
	})
	return fmt.Sprintf("%x", sum.Sum(nil)), singleFile, err
}

// below returns an entry's name under the destination, or "" if it is not copied.
func (c Copy) below(name string, isDir bool) (_ string, isSource bool) {
	name = path.Clean(name)
	for _, source := range c.Sources {
		if name == source && !isDir {
			return path.Base(name), true
		}
		if rest, inside := strings.CutPrefix(name, source+"/"); inside || source == "." && name != "." {
			return rest, false
		}
	}
	return "", false
}

// each visits the entries that are copied, under their new names.
func (c Copy) each(ctx context.Context, visit func(h *tar.Header, isSource bool, content io.Reader) error) error {
	r, w := io.Pipe()
	done := make(chan struct{})
	go func() {
		defer close(done)
		w.CloseWithError(c.Archive(w))
	}()
	defer func() { <-done }()
	defer r.Close()
	defer context.AfterFunc(ctx, func() { w.CloseWithError(ctx.Err()) })()

	in := tar.NewReader(r)
	var bytes int64
	for range maxCopyEntries {
		h, err := in.Next()
		if err == io.EOF {
			_, err = io.Copy(io.Discard, io.LimitReader(r, 1<<20)) // a source may fail at its end
			return err
		} else if err != nil {
			return err
		}
		if len(h.Name) > maxNameBytes || len(h.Linkname) > maxNameBytes {
			return fmt.Errorf("the name or the target of %.100q is longer than %d bytes", h.Name, maxNameBytes)
		}
		if h.Size > maxCopyBytes-bytes {
			break
		}
		bytes += h.Size
		name, isSource := c.below(h.Name, h.Typeflag == tar.TypeDir)
		if name == "" {
			continue
		}
		entry := &tar.Header{Typeflag: h.Typeflag, Name: name, Linkname: h.Linkname, Size: h.Size, Mode: h.Mode & 0o777, ModTime: h.ModTime}
		if h.Typeflag == tar.TypeLink {
			entry.Linkname, _ = c.below(h.Linkname, false)
		}
		if c.Mode != nil {
			entry.Mode = int64(c.Mode.Perm())
		}
		if err := visit(entry, isSource, in); err != nil {
			return err
		}
	}
	return fmt.Errorf("one step copies at most %d GiB in %d files", maxCopyBytes>>30, maxCopyEntries)
}
