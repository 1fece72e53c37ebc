package imagebuild

import (
	"archive/tar"
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"sync/atomic"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/internal/imagebuild/tree"
)

// Bounds on one step, which hold before the workspace's disk does.
const (
	maxCopyEntries = 1_000_000
	maxNameBytes   = 4096 // PATH_MAX; a tar allows 1 MiB, which compresses to nothing
)

// Files are one source of a Copy or a Mount.
type Files struct {
	// Archive writes a tar in the format of package tree, and is called more than once.
	Archive blob.Source
	// ID, if set, stands for the content, so that a cached step does not read it.
	ID string
	// Prepare, if set, is called before Archive, for what may take long.
	Prepare func(context.Context) error
	// Unpack replaces a source that is a tar, compressed or not, by its content.
	Unpack bool
}

// File returns a source that is one file.
func File(name string, mode int64, content *io.SectionReader) Files {
	return Files{Archive: archiveOf(func(visit visitor) error {
		h := &tar.Header{Typeflag: tar.TypeReg, Name: name, Mode: mode, Size: content.Size(), ModTime: time.Now()}
		h.PAXRecords = map[string]string{tree.FileRecord: "true"}
		return visit(h, io.NewSectionReader(content, 0, h.Size))
	})}
}

// Files returns a source in the result of the steps so far. b must take no further step.
func (b *Builder) Files(ctx context.Context, s client.FileSelection) Files {
	return Files{
		ID:      hash(b.key, s),
		Prepare: b.resume,
		Archive: func(w io.Writer) error {
			r, err := b.api.ReadBuildFiles(b.asRoot(ctx), b.workspace.name, s)
			if client.IsNotFound(err) {
				return fmt.Errorf("the stage or image has no file %s", s.Path)
			} else if err != nil {
				return err
			}
			defer r.Close()
			_, err = io.Copy(w, r)
			return err
		},
	}
}

func (f Files) prepare(ctx context.Context) error {
	if f.Prepare == nil {
		return nil
	}
	return f.Prepare(ctx)
}

// identify returns a hash of the names, modes, owners and content.
func (f Files) identify(ctx context.Context) (string, error) {
	if f.ID != "" {
		return hash(f.ID, f.Unpack), nil
	}
	if err := f.prepare(ctx); err != nil {
		return "", err
	}
	sum := sha256.New()
	err := entriesOf(ctx, f.Archive)(func(h *tar.Header, content io.Reader) error {
		fmt.Fprintf(sum, "%q %c %o %d:%d %q %d %v\n", h.Name, h.Typeflag, h.Mode, h.Uid, h.Gid, h.Linkname, h.Size, h.PAXRecords)
		_, err := io.Copy(sum, content)
		return err
	})
	return hash(sum.Sum(nil), f.Unpack), err
}

// visitor may change the header.
type visitor func(h *tar.Header, content io.Reader) error

// entries is an archive that calls a visitor for each entry.
type entries func(visitor) error

func archiveOf(each entries) blob.Source {
	return func(w io.Writer) error {
		out := tar.NewWriter(w)
		err := each(func(h *tar.Header, content io.Reader) error {
			h.Format = tar.FormatPAX // others round times to seconds
			if err := out.WriteHeader(h); err != nil || h.Size == 0 {
				return err
			}
			_, err := io.Copy(out, content)
			return err
		})
		if err != nil {
			return err // without the end of a tar
		}
		return out.Close()
	}
}

func entriesOf(ctx context.Context, archive blob.Source) entries {
	return func(visit visitor) error {
		r, w := io.Pipe()
		done := make(chan struct{})
		go func() {
			defer close(done)
			w.CloseWithError(archive(w))
		}()
		defer func() { <-done }()
		defer r.Close()
		defer context.AfterFunc(ctx, func() { w.CloseWithError(ctx.Err()) })()

		if err := readEntries(r, visit); err != nil {
			return err
		}
		_, err := io.Copy(io.Discard, io.LimitReader(r, 1<<20)) // a source may fail at its end
		return err
	}
}

// readEntries visits the entries of a tar, with only what a build uses of their headers.
func readEntries(r io.Reader, visit visitor) error {
	in := tar.NewReader(r)
	var bytes int64
	for range maxCopyEntries {
		h, err := in.Next()
		if err == io.EOF {
			return nil
		} else if err != nil {
			return err
		}
		if len(h.Name) > maxNameBytes || len(h.Linkname) > maxNameBytes {
			return fmt.Errorf("the name or the target of %.100q is longer than %d bytes", h.Name, maxNameBytes)
		}
		if h.Size > tree.MaxBytes-bytes {
			break
		}
		entry := &tar.Header{Typeflag: h.Typeflag, Name: cmp.Or(h.Name, "."), Linkname: h.Linkname, Mode: h.Mode & 0o7777, Uid: h.Uid, Gid: h.Gid, ModTime: h.ModTime}
		switch h.Typeflag {
		case tar.TypeXGlobalHeader: // written by git archive
			continue
		case tar.TypeReg, tar.TypeGNUSparse, tar.TypeCont:
			entry.Typeflag = tar.TypeReg
			entry.Size = h.Size
		}
		bytes += entry.Size
		for _, record := range []string{tree.FileRecord, tree.IfMissingRecord} {
			if h.PAXRecords[record] != "" {
				entry.PAXRecords = map[string]string{record: "true"}
			}
		}
		if err := visit(entry, in); err != nil {
			return err
		}
	}
	return fmt.Errorf("one step copies at most %d GiB in %d files", tree.MaxBytes>>30, maxCopyEntries)
}

// write unpacks entries into a directory of the workspace.
func (b *Builder) write(ctx context.Context, dir string, each entries) error {
	var lostOwner atomic.Bool // the upload may outlast an error
	err := b.api.WriteBuildFiles(b.asRoot(ctx), b.workspace.name, dir, archiveOf(func(visit visitor) error {
		return each(func(h *tar.Header, content io.Reader) error {
			if max(uint(h.Uid), uint(h.Gid)) > tree.MaxID {
				lostOwner.Store(true)
			}
			return visit(h, content)
		})
	}))
	if lostOwner.Load() && b.HasUsers() {
		fmt.Fprintf(b.log, "user and group IDs above %d became 65534: to choose others, use --chown\n", tree.MaxID)
	}
	return err
}

// writeEntry creates what has no content.
func (b *Builder) writeEntry(ctx context.Context, dir string, h *tar.Header) error {
	return b.write(ctx, dir, func(visit visitor) error { return visit(h, nil) })
}

func directory(name string, o owner, mode int64) *tar.Header {
	return &tar.Header{Typeflag: tar.TypeDir, Name: name, Uid: o.uid, Gid: o.gid, Mode: mode, ModTime: time.Now()}
}

func ifMissing(name string, o owner, mode int64) *tar.Header {
	h := directory(name, o, mode)
	h.PAXRecords = map[string]string{tree.IfMissingRecord: "true"}
	return h
}
