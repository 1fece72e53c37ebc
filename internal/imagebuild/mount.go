package imagebuild

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"io/fs"
	"path"
	"slices"
	"strings"

	"holdfast/client"
)

// The types of a Mount.
const (
	MountBind   = "bind"   // a copy of Files
	MountCache  = "cache"  // a directory that the caller's steps and builds pass on
	MountSecret = "secret" // see ReserveSecret
	MountTmpfs  = "tmpfs"  // an empty directory
)

// Mount is what RUN --mount gives one command. Neither the image nor the cached step has it.
type Mount struct {
	Type   string
	Target string // absolute; a secret with Env needs none
	ID     string // of a cache or a secret
	Env    string // a variable for the secret
	Files  *Files // of a bind mount, or what a new cache starts with

	ReadOnly bool // a secret always is

	// These are for a cache or a secret.
	UID, GID int
	Mode     fs.FileMode // as in a tar; default 0755 and 0400
}

// identifyMounts returns what a step's result depends on.
func (b *Builder) identifyMounts(ctx context.Context, mounts []Mount) (ids []string, err error) {
	for _, m := range mounts {
		var content string
		if m.Files != nil {
			if content, err = m.Files.identify(ctx); err != nil {
				return nil, err
			}
		}
		ids = append(ids, hash(m.Type, m.Target, m.ID, m.Env, m.UID, m.GID, m.Mode, m.ReadOnly, content))
	}
	return ids, nil
}

// execWithMounts runs a command with its mounts. After an error the workspace is of no more use.
func (b *Builder) execWithMounts(ctx, asUser context.Context, c Command, req client.ExecRequest) error {
	mounts := outerFirst(slices.DeleteFunc(slices.Clone(c.Mounts), func(m Mount) bool { return m.Target == "" }))
	source := func(i int) string { return fmt.Sprint(client.BuildMountsDir, "/", i) }
	for i, m := range mounts {
		mount := client.BuildMount{Target: m.Target, ReadOnly: m.ReadOnly}
		if m.Type == MountSecret {
			mount = client.BuildMount{Target: m.Target, ReadOnly: true, Secret: m.ID, UID: uint32(m.UID), GID: uint32(m.GID), Mode: uint32(cmp.Or(m.Mode, 0o400))}
		} else if err := b.fill(ctx, m, source(i)); err != nil {
			return fmt.Errorf("mount %s: %w", m.Target, err)
		}
		req.BuildMounts = append(req.BuildMounts, mount)
	}
	if c.Script != "" {
		script := File(path.Base(ScriptPath), 0o755, io.NewSectionReader(strings.NewReader(c.Script), 0, int64(len(c.Script))))
		if err := b.place(ctx, placement{dir: path.Dir(ScriptPath)}, []Files{script}); err != nil {
			return err
		}
	}
	if err := b.exec(asUser, req); err != nil {
		return err
	}
	for i, m := range mounts {
		if m.Type == MountSecret {
			continue
		}
		b.keepCache(ctx, m, source(i))
		if err := b.api.RemoveWorkspaceFile(b.asRoot(ctx), b.workspace.name, source(i), true); err != nil {
			return fmt.Errorf("unmount %s: %w", m.Target, err)
		}
	}
	return nil
}

func outerFirst(mounts []Mount) []Mount {
	slices.SortStableFunc(mounts, func(a, b Mount) int { return cmp.Compare(a.Target, b.Target) })
	return mounts
}

// keepCache saves the directory of a mount, if that is a writable cache.
func (b *Builder) keepCache(ctx context.Context, m Mount, dir string) {
	if m.Type != MountCache || m.ReadOnly {
		return
	}
	if _, err := b.save(ctx, b.cacheKey(m), dir); err != nil {
		fmt.Fprintf(b.log, "the cache mount %s was not kept: %v\n", m.Target, err)
	}
}

// cacheKey names the save of a cache mount. Concurrent builds each work on a copy, and the last one stays.
func (b *Builder) cacheKey(m Mount) string {
	return hash(MountCache, b.cache.owner, m.ID, m.UID, m.GID, m.Mode, b.HasUsers())
}

func (b *Builder) fill(ctx context.Context, m Mount, target string) error {
	if m.Type == MountCache {
		digest, err := b.cache.use(ctx, b.cacheKey(m))
		if err != nil {
			return err
		}
		if digest != "" {
			err := b.api.RestoreBuildFiles(b.asRoot(ctx), b.workspace.name, target, digest)
			if !client.IsNotFound(err) { // otherwise it has been evicted
				return err
			}
		}
	}
	dir, name := path.Split(target)
	switch {
	case m.Files != nil:
		return b.place(ctx, placement{dir: dir, name: name, keepTop: true}, []Files{*m.Files})
	case m.Type == MountTmpfs:
		return b.writeEntry(ctx, dir, directory(name, owner{}, 0o1777))
	}
	return b.writeEntry(ctx, dir, directory(name, owner{m.UID, m.GID}, int64(cmp.Or(m.Mode, 0o755))))
}
