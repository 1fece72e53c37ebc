package imagebuild

import (
	"archive/tar"
	"cmp"
	"context"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"time"

	"holdfast/client"
)

// A native sandbox cannot mount anything. So on both runtimes, what is at a mount's target is
// moved aside for the step, and the mount's files are removed before the step is saved.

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

	// These are for a cache.
	ReadOnly bool // changes are discarded
	UID, GID int
	Mode     fs.FileMode // as in a tar; default 0755
}

// identifyMounts returns what a step's result depends on.
func (b *Builder) identifyMounts(ctx context.Context, mounts []Mount) (ids []string, err error) {
	for _, m := range mounts {
		if b.Limited {
			return nil, ErrLimited
		}
		var content string
		if m.Files != nil {
			if content, err = m.Files.identify(ctx); err != nil {
				return nil, err
			}
		}
		ids = append(ids, hash(m.Type, m.Target, m.ID, m.Env, m.UID, m.GID, m.Mode, content))
	}
	return ids, nil
}

// withMounts calls use with the mounts in place. After an error the workspace is of no more use.
func (b *Builder) withMounts(ctx context.Context, mounts []Mount, use func() error) error {
	mounts = slices.DeleteFunc(slices.Clone(mounts), func(m Mount) bool {
		return m.Type == MountSecret && (m.Target == "" || path.Dir(m.Target) == secretsDir) // the sandbox has it there
	})
	slices.SortStableFunc(mounts, func(a, b Mount) int { return cmp.Compare(a.Target, b.Target) }) // outer ones first
	var points []mountPoint
	for _, m := range mounts {
		point, err := b.clear(ctx, m.Target)
		if err == nil {
			err = b.fill(ctx, m, point.path)
		}
		if err != nil {
			return fmt.Errorf("mount %s: %w", m.Target, err)
		}
		points = append(points, point)
	}
	if err := use(); err != nil {
		return err
	}
	for i, m := range slices.Backward(mounts) {
		if m.Type == MountCache && !m.ReadOnly {
			if _, err := b.save(ctx, b.cacheKey(m), points[i].path); err != nil {
				fmt.Fprintf(b.log, "the cache mount %s was not kept: %v\n", m.Target, err)
			}
		}
		if err := b.restore(ctx, points[i]); err != nil {
			return fmt.Errorf("unmount %s: %w", m.Target, err)
		}
	}
	return nil
}

// cacheKey names the save of a cache mount. Concurrent builds each work on a copy, and the last one stays.
func (b *Builder) cacheKey(m Mount) string {
	return hash(MountCache, b.cache.owner, m.ID, m.UID, m.GID, m.Mode, b.HasUsers())
}

// mountPoint is a path that has been cleared for a mount.
type mountPoint struct {
	path    string
	hidden  string   // where its file or directory is meanwhile, if it had one
	missing []string // otherwise, the parents that it lacked, the deepest first
}

func (b *Builder) clear(ctx context.Context, target string) (point mountPoint, err error) {
	var kind string
	if point.path, kind, err = b.follow(ctx, target); err != nil {
		return point, err
	}
	if kind != "" {
		point.hidden = "/.holdfast-hidden-" + randomID()
		return point, b.move(ctx, point.path, point.hidden)
	}
	for dir := path.Dir(point.path); dir != "/"; dir = path.Dir(dir) {
		if _, kind, err := b.follow(ctx, dir); kind != "" || err != nil {
			return point, err
		}
		point.missing = append(point.missing, dir)
	}
	return point, nil
}

func (b *Builder) fill(ctx context.Context, m Mount, target string) error {
	if m.Type == MountCache {
		if digest := b.cache.find(b.cacheKey(m)); digest != "" {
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
	case m.Type == MountSecret: // a link, so that the value is never on a disk
		return b.writeEntry(ctx, dir, &tar.Header{Typeflag: tar.TypeSymlink, Name: name, Linkname: path.Join(secretsDir, m.ID), ModTime: time.Now()})
	case m.Type == MountTmpfs:
		return b.writeEntry(ctx, dir, directory(name, owner{}, 0o1777))
	}
	return b.writeEntry(ctx, dir, directory(name, owner{m.UID, m.GID}, int64(cmp.Or(m.Mode, 0o755))))
}

func (b *Builder) restore(ctx context.Context, point mountPoint) error {
	ctx = b.asRoot(ctx)
	name := b.workspace.name
	err := b.eachPart(ctx, point.path, point.path == tmpDir, func(part string) error {
		return b.api.RemoveWorkspaceFile(ctx, name, path.Join(point.path, part), true)
	})
	if err != nil && !client.IsNotFound(err) {
		return err
	}
	if point.hidden != "" {
		return b.move(ctx, point.hidden, point.path)
	}
	for _, dir := range point.missing {
		_ = b.api.RemoveWorkspaceFile(ctx, name, dir, false) // it stays if the command put something there
	}
	return nil
}

// tmpDir may be a mount of the sandbox's own, so it stays while its entries are moved or removed.
const tmpDir = "/tmp"

func (b *Builder) move(ctx context.Context, from, to string) error {
	ctx = b.asRoot(ctx)
	byEntries := from == tmpDir || to == tmpDir
	if byEntries {
		if err := b.writeEntry(ctx, to, directory(".", owner{}, 0o1777)); err != nil {
			return err
		}
	}
	err := b.eachPart(ctx, from, byEntries, func(part string) error {
		_, err := b.api.MoveWorkspaceFile(ctx, b.workspace.name, path.Join(from, part), path.Join(to, part))
		return err
	})
	if err != nil || to != tmpDir {
		return err
	}
	return b.api.RemoveWorkspaceFile(ctx, b.workspace.name, from, false)
}

// eachPart calls take with ".", or with the name of each entry of a directory, which take must remove.
func (b *Builder) eachPart(ctx context.Context, name string, byEntries bool, take func(part string) error) error {
	if !byEntries {
		return take(".")
	}
	for {
		list, err := b.api.ListWorkspaceFiles(ctx, b.workspace.name, name, 1)
		if err != nil {
			return err
		}
		for _, e := range list.Entries {
			if err := take(e.Name); err != nil {
				return err
			}
		}
		if !list.Truncated {
			return nil
		}
	}
}
