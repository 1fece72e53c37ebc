package e2b

import (
	"cmp"
	"context"
	"crypto/rand"
	"slices"

	"holdfast/client"
)

// snapshot is a named save.
type snapshot struct {
	ID    string   `json:"snapshotID"`
	Names []string `json:"names"`
}

func (c *call) createSnapshot(ctx context.Context) (any, error) {
	var body struct{ Name string }
	if err := c.decode(&body); err != nil {
		return nil, err
	}
	save, err := c.API.CreateWorkspaceSave(ctx, c.r.PathValue("id"), cmp.Or(body.Name, newID(c.Caller.Namespace, rand.Text())))
	if err != nil {
		return nil, err
	}
	return snapshot{save.Name, []string{save.Name}}, nil
}

func (c *call) listSnapshots(ctx context.Context) (any, error) {
	all, err := c.API.WorkspaceSaves(ctx)
	if err != nil {
		return nil, err
	}
	q := c.r.URL.Query()
	saves := slices.DeleteFunc(all.Saves, func(s client.WorkspaceSave) bool {
		return !c.usable(s.Owner) || cmp.Or(q.Get("sandboxID"), s.Workspace) != s.Workspace || cmp.Or(q.Get("name"), s.Name) != s.Name
	})
	saves, err = paginate(c.w.Header(), q, saves, func(s client.WorkspaceSave) string { return position(s.CreatedAt, s.Name) })
	page := []snapshot{}
	for _, s := range saves {
		page = append(page, snapshot{s.Name, []string{s.Name}})
	}
	return page, err
}

// findTemplate lets a program that builds a missing template use one that was made for it.
func (c *call) findTemplate(ctx context.Context) (any, error) {
	name := c.r.PathValue("id")
	_, _, err := c.Template(ctx, name, nil)
	return object{"templateID": name, "public": false}, err
}

func (c *call) deleteSnapshot(ctx context.Context) (any, error) {
	return nil, c.API.DeleteWorkspaceSave(ctx, c.r.PathValue("id"))
}
