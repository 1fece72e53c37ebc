package imagebuild

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"holdfast/client"
)

const (
	// CachePrefix starts the names of the saves that hold cached steps.
	CachePrefix = "build-cache-"
	// maxCachedSteps is for one principal in one namespace. The oldest go first.
	maxCachedSteps = 50
)

// cache is one principal's cached steps. Anybody can make a save of any name, so those
// of others are never used.
type cache struct {
	api   *client.Client
	key   string                 // of the steps so far
	saves []client.WorkspaceSave // oldest first
}

func hash(parts ...any) string {
	encoded, _ := json.Marshal(parts) // only strings and numbers
	return fmt.Sprintf("%.20x", sha256.Sum256(encoded))
}

func openCache(ctx context.Context, api *client.Client, owner string, base ...any) (*cache, error) {
	list, err := api.WorkspaceSaves(ctx)
	if err != nil {
		return nil, err
	}
	saves := slices.DeleteFunc(list.Saves, func(s client.WorkspaceSave) bool {
		return s.Owner != owner || !strings.HasPrefix(s.Name, CachePrefix)
	})
	slices.SortFunc(saves, func(a, b client.WorkspaceSave) int { return a.CreatedAt.Compare(b.CreatedAt) })
	return &cache{api: api, key: hash(owner, base), saves: saves}, nil
}

func (c *cache) find() int {
	return slices.IndexFunc(c.saves, func(s client.WorkspaceSave) bool { return s.Name == CachePrefix+c.key })
}

// advance adds a step to the key, and returns the digest of its files if they are cached.
func (c *cache) advance(inputs []any) string {
	c.key = hash(c.key, inputs)
	if i := c.find(); i >= 0 {
		return c.saves[i].Digest
	}
	return ""
}

// store keeps a workspace's files as the result of the last step.
func (c *cache) store(ctx context.Context, workspace string) error {
	if i := c.find(); i >= 0 {
		if err := c.remove(ctx, i); err != nil {
			return err
		}
	}
	for len(c.saves) >= maxCachedSteps {
		if err := c.remove(ctx, 0); err != nil {
			return err
		}
	}
	save, err := c.api.CreateWorkspaceSaveWith(ctx, workspace, client.WorkspaceSaveRequest{Name: CachePrefix + c.key, FilesOnly: true})
	if err == nil {
		c.saves = append(c.saves, *save)
	}
	return err
}

func (c *cache) remove(ctx context.Context, i int) error {
	if err := c.api.DeleteWorkspaceSave(ctx, c.saves[i].Name); err != nil && !client.IsNotFound(err) {
		return err
	}
	c.saves = slices.Delete(c.saves, i, i+1)
	return nil
}

// Prune deletes the caller's cached steps in the namespace, and returns their number.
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
