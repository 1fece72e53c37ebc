package e2b

import (
	"cmp"
	"context"
	"crypto/rand"
	"net/http"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/internal/imagebuild"
)

// snapshot is a named save.
type snapshot struct {
	ID    string   `json:"snapshotID"`
	Names []string `json:"names"`
}

func (c *call) createSnapshot(ctx context.Context) (any, error) {
	var body struct {
		Name string
		memoryChoice
	}
	if err := c.decode(&body); err != nil {
		return nil, err
	}
	if err := c.checkSnapshotName(ctx, body.Name); err != nil {
		return nil, err
	}
	req := client.WorkspaceSaveRequest{Name: cmp.Or(body.Name, newID(c.Caller.Namespace, rand.Text())), FilesOnly: body.filesOnly(), Replace: body.Name != ""}
	save, err := c.API.CreateWorkspaceSave(c.watchLosses(ctx), c.r.PathValue("id"), req)
	if err != nil {
		return nil, cmp.Or(c.failForLoss(ctx), err)
	}
	return snapshot{save.Name, []string{save.Name}}, nil
}

// checkSnapshotName refuses a name that is in use, unless by the caller's own snapshot.
func (c *call) checkSnapshotName(ctx context.Context, name string) error {
	if name == "" {
		return nil
	}
	all, err := c.API.WorkspaceSaves(ctx)
	if err != nil {
		return nil // a key may lack that action, and the save checks the owner itself
	}
	if i := slices.IndexFunc(all.Saves, func(s client.WorkspaceSave) bool { return s.Name == name }); i >= 0 {
		if all.Saves[i].Owner != c.Caller.Principal {
			return refuse(http.StatusConflict, "somebody else in the namespace has a snapshot called "+name+": choose another name")
		}
		return nil
	}
	if _, _, err := c.Template(ctx, name, nil); err == nil {
		return refuse(http.StatusConflict, "the snapshot would hide the template "+name+": choose another name")
	}
	return nil
}

func (c *call) listSnapshots(ctx context.Context) (any, error) {
	q := c.r.URL.Query()
	if err := checkFilters(q, "sandboxID", "name"); err != nil {
		return nil, err
	}
	all, err := c.API.WorkspaceSaves(ctx)
	if err != nil {
		return nil, err
	}
	saves := slices.DeleteFunc(all.Saves, func(s client.WorkspaceSave) bool {
		internal := strings.HasPrefix(s.Name, imagebuild.CachePrefix) || strings.HasPrefix(s.Name, forkSavePrefix)
		return !c.usable(s.Owner) || internal ||
			cmp.Or(q.Get("sandboxID"), s.Workspace) != s.Workspace || cmp.Or(q.Get("name"), s.Name) != s.Name
	})
	saves, err = paginate(c.w.Header(), q, saves, func(s client.WorkspaceSave) string { return position(s.CreatedAt, s.Name) })
	page := []snapshot{}
	for _, s := range saves {
		page = append(page, snapshot{s.Name, []string{s.Name}})
	}
	return page, err
}
