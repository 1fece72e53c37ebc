package imagebuild

import (
	"archive/tar"
	"cmp"
	"context"
	"fmt"
	"io"
	"io/fs"
	"path"
	"strconv"
	"strings"

	mode "github.com/tonistiigi/dchapes-mode"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/internal/imagebuild/tree"
)

// Copy is a step that adds files, with the rules of COPY in a Dockerfile.
type Copy struct {
	// Archive writes a tar, and is called more than once. Its owners are ignored.
	Archive blob.Source
	// Sources are clean names in Archive, or "." for all of it. Of a directory,
	// the content is copied.
	Sources []string
	// Files are further sources.
	Files []Files
	// Dest is a directory unless there is a single file to copy, Dest does not end
	// in a slash, and no directory is there.
	Dest string
	Mode *fs.FileMode // replaces the permissions of all that Archive has

	Chmod string // as in COPY --chmod: octal, or symbolic such as u+x
	Chown string // USER[:GROUP] for the files and new directories, if the builder HasUsers
}

// Copy adds files. It is cached by their names, permissions and content.
func (b *Builder) Copy(ctx context.Context, c Copy) error {
	chmod, err := parseChmod(c.Chmod)
	if err != nil {
		return err
	}
	content, sources, err := c.examine(ctx)
	if err != nil {
		return err
	}
	dest := b.absolute(c.Dest)
	intoDir := strings.HasSuffix(c.Dest, "/") || path.Base(c.Dest) == "."
	return b.step(ctx, func() (err error) {
		p := placement{chmod: chmod, chown: c.Chown != "", dir: dest}
		if p.owner, err = b.lookUpOwner(ctx, c.Chown); err != nil {
			return err
		}
		if !intoDir {
			resolved, kind, err := b.follow(ctx, dest)
			if err != nil {
				return err
			}
			if kind != "directory" {
				p.dir, p.name = path.Split(resolved)
			}
		}
		return b.place(ctx, p, sources)
	}, "copy", content, dest, intoDir, c.Chmod, c.Chown)
}

// examine returns all sources, and a hash of what they hold.
func (c Copy) examine(ctx context.Context) (digest string, sources []Files, err error) {
	if c.Archive != nil {
		sources = append(sources, Files{Archive: archiveOf(c.selected(ctx))})
	}
	sources = append(sources, c.Files...)
	for _, source := range sources {
		id, err := source.identify(ctx)
		if err != nil {
			return "", nil, err
		}
		digest = hash(digest, id)
	}
	return digest, sources, nil
}

// selected returns the entries of Archive that are copied, under their new names.
func (c Copy) selected(ctx context.Context) entries {
	return func(visit visitor) error {
		return entriesOf(ctx, c.Archive)(func(h *tar.Header, content io.Reader) error {
			name, isSource := c.below(h.Name, h.Typeflag == tar.TypeDir)
			if name == "" {
				return nil
			}
			entry := &tar.Header{Typeflag: h.Typeflag, Name: name, Linkname: h.Linkname, Size: h.Size, Mode: h.Mode, ModTime: h.ModTime}
			if isSource && len(c.Sources) == 1 {
				entry.PAXRecords = map[string]string{tree.FileRecord: "true"}
			}
			if h.Typeflag == tar.TypeLink {
				entry.Linkname, _ = c.below(h.Linkname, false)
			}
			if c.Mode != nil {
				entry.Mode = tree.UnixMode(*c.Mode) | int64(*c.Mode&0o7000)
			}
			return visit(entry, content)
		})
	}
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

// follow returns where a path leads, and the type of what is there, or "" for nothing.
func (b *Builder) follow(ctx context.Context, name string) (resolved, kind string, err error) {
	e, err := b.api.StatWorkspaceFile(b.asRoot(ctx), b.workspace.name, name)
	switch {
	case client.IsNotFound(err):
		return name, "", nil
	case err != nil:
		return "", "", err
	case e.Type != "symlink":
		return name, e.Type, nil
	case e.TargetPath != "" || path.IsAbs(e.Target):
		return cmp.Or(e.TargetPath, path.Clean(e.Target)), e.TargetType, nil
	}
	return path.Join(path.Dir(name), e.Target), e.TargetType, nil
}

// chmod is the option of COPY. Its zero value changes nothing.
type chmod struct {
	octal    *int64
	symbolic *mode.Set
}

// CheckChmod returns an error if a text is not valid as Copy.Chmod.
func CheckChmod(text string) error {
	_, err := parseChmod(text)
	return err
}

func parseChmod(text string) (chmod, error) {
	if text == "" {
		return chmod{}, nil
	}
	if bits, err := strconv.ParseUint(text, 8, 12); err == nil {
		return chmod{octal: new(int64(bits))}, nil
	}
	set, err := mode.ParseWithUmask(text, 0)
	if err != nil || text[0] >= '0' && text[0] <= '9' {
		return chmod{}, fmt.Errorf("--chmod=%s is not a mode: use one such as 755 or u+x", text)
	}
	return chmod{symbolic: &set}, nil
}

func (c chmod) apply(h *tar.Header) {
	if c.octal != nil {
		h.Mode = *c.octal
	} else if c.symbolic != nil {
		h.Mode = tree.UnixMode(c.symbolic.Apply(h.FileInfo().Mode()))
	}
}

// placement says where sources go, and how they change on the way.
type placement struct {
	dir string
	// name, if set, is what a file becomes in dir. For a directory's content it is created there.
	name    string
	keepTop bool // it gets the directory's owner and mode
	owner   owner
	chown   bool
	chmod   chmod
}

func (b *Builder) place(ctx context.Context, p placement, sources []Files) error {
	for _, source := range sources {
		if err := source.prepare(ctx); err != nil {
			return err
		}
	}
	return b.write(ctx, p.dir, p.entries(ctx, sources))
}

// entries returns what to unpack in p.dir.
func (p placement) entries(ctx context.Context, sources []Files) entries {
	return func(visit visitor) error {
		out := &placer{placement: p, visit: visit}
		for _, source := range sources {
			err := entriesOf(ctx, source.Archive)(func(h *tar.Header, content io.Reader) error {
				if source.Unpack && h.PAXRecords[tree.FileRecord] != "" {
					unpacked, rest, err := unpack(content, out.add)
					if unpacked || err != nil {
						return err
					}
					content = rest
				}
				p.chmod.apply(h)
				return out.add(h, content)
			})
			if err != nil {
				return err
			}
		}
		return nil
	}
}

type placer struct {
	placement
	visit visitor

	hasDir, nameIsDir bool
}

// create adds a directory of the destination, as BuildKit does.
func (p *placer) create(name string) error {
	return p.visit(ifMissing(name, p.owner, *cmp.Or(p.chmod.octal, new(int64(0o755)))&0o777), nil)
}

func (p *placer) add(h *tar.Header, content io.Reader) error {
	if !p.hasDir {
		p.hasDir = true
		if err := p.create("."); err != nil {
			return err
		}
	}
	if p.chown {
		h.Uid, h.Gid = p.owner.uid, p.owner.gid
	}
	if p.name != "" && !p.nameIsDir {
		if h.PAXRecords[tree.FileRecord] != "" {
			h.Name = p.name
			return p.visit(h, content)
		}
		p.nameIsDir = true
		if err := p.create(p.name); err != nil {
			return err
		}
	}
	if path.Join("/", h.Name) == "/" && !p.keepTop {
		return nil
	}
	h.Name = path.Join(".", p.name, path.Join("/", h.Name))
	if h.Typeflag == tar.TypeLink {
		h.Linkname = path.Join(".", p.name, path.Join("/", h.Linkname))
	}
	return p.visit(h, content)
}
