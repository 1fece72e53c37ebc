package imagebuild

import (
	"context"
	"fmt"
	"path"
	"slices"

	"holdfast/client"
)

// At feature level 5 a step cannot have mounts. What is at a mount's target is moved aside for
// the step instead, and the mount's files are removed before the step is saved.

// withMounts calls use with the mounts in place. After an error the workspace is of no more use.
func (b *Builder) withMounts(ctx context.Context, mounts []Mount, use func() error) error {
	mounts = slices.DeleteFunc(slices.Clone(mounts), func(m Mount) bool {
		return m.Type == MountSecret && (m.Target == "" || path.Dir(m.Target) == secretsDir) // the sandbox has it there
	})
	mounts = outerFirst(mounts)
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
		b.keepCache(ctx, m, points[i].path)
		if err := b.restore(ctx, points[i]); err != nil {
			return fmt.Errorf("unmount %s: %w", m.Target, err)
		}
	}
	return nil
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
