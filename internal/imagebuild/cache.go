package imagebuild

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"holdfast/client"
)

// CachePrefix starts the names of the saves that hold cached steps and cache mounts.
// The cluster deletes the least recently used when they exceed the setting images.build_cache.
const CachePrefix = "build-cache-"

// cache is one principal's part of the build cache. Anybody can make a save of any
// name, so those of others are never used.
type cache struct {
	api   *client.Client
	owner string
	saves []client.WorkspaceSave // oldest first
}

func hash(parts ...any) string {
	encoded, _ := json.Marshal(parts) // only strings and numbers
	return fmt.Sprintf("%.20x", sha256.Sum256(encoded))
}

func openCache(ctx context.Context, api *client.Client, owner string) (*cache, error) {
	list, err := api.WorkspaceSaves(ctx)
	if err != nil {
		return nil, err
	}
	saves := slices.DeleteFunc(list.Saves, func(s client.WorkspaceSave) bool {
		return s.Owner != owner || !strings.HasPrefix(s.Name, CachePrefix) || strings.HasPrefix(s.Name, heldImagePrefix)
	})
	slices.SortFunc(saves, func(a, b client.WorkspaceSave) int { return a.CreatedAt.Compare(b.CreatedAt) })
	return &cache{api: api, owner: owner, saves: saves}, nil
}

func (c *cache) index(key string) int {
	name := CachePrefix + key
	return slices.IndexFunc(c.saves, func(s client.WorkspaceSave) bool { return s.Name == name })
}

// use returns the digest of a key's save, or "" if there is none that could be restored.
func (c *cache) use(ctx context.Context, key string) (string, error) {
	i := c.index(key)
	if i < 0 {
		return "", nil
	}
	save, err := c.api.UseBuildSave(ctx, c.saves[i].Name)
	switch {
	case client.HasCode(err, client.CodeForbidden): // by a policy or a scope that predates the action
		return c.saves[i].Digest, nil
	case client.IsNotFound(err):
		return "", nil
	case err != nil:
		return "", err
	case save.Owner != c.owner:
		return "", nil
	}
	return save.Digest, nil
}

func (c *cache) add(save client.WorkspaceSave) {
	others := slices.DeleteFunc(c.saves, func(old client.WorkspaceSave) bool { return old.Name == save.Name })
	c.saves = append(others, save)
}

var errNoDigest = errors.New("a build needs the right to read its workspace's files")

// save caches the workspace's files, or those of one directory, and returns their digest.
func (b *Builder) save(ctx context.Context, key, dir string) (string, error) {
	w := b.workspace
	req := client.WorkspaceSaveRequest{Name: CachePrefix + key, FilesOnly: true}
	req.Build = &client.BuildSave{Task: w.running.Task, Attempt: w.running.Attempt, Path: dir}
	save, err := b.api.CreateWorkspaceSave(b.asRoot(ctx), w.name, req)
	if client.HasCode(err, client.CodeConflict) { // the name may be another's
		req.Name = CachePrefix + randomID()
		save, err = b.api.CreateWorkspaceSave(b.asRoot(ctx), w.name, req)
	}
	switch {
	case err != nil:
		return "", err
	case save.Digest == "":
		return "", errNoDigest
	case save.Notice != "":
		fmt.Fprintln(b.log, save.Notice)
	}
	b.cache.add(*save)
	return save.Digest, nil
}

func (c *cache) remove(ctx context.Context, i int) error {
	if err := c.api.DeleteWorkspaceSave(ctx, c.saves[i].Name); err != nil && !client.IsNotFound(err) {
		return err
	}
	c.saves = slices.Delete(c.saves, i, i+1)
	return nil
}

// Prune deletes the caller's cached steps and cache mounts in the namespace, and returns their number.
func Prune(ctx context.Context, api *client.Client) (deleted int, err error) {
	me, err := api.WhoAmI(ctx)
	if err != nil {
		return 0, err
	}
	c, err := openCache(ctx, api, me.Principal)
	if err != nil {
		return 0, err
	}
	for ; len(c.saves) > 0; deleted++ {
		if err := c.remove(ctx, 0); err != nil {
			return deleted, err
		}
	}
	return deleted, nil
}
