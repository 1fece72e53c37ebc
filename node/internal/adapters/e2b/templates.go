package e2b

import (
	"cmp"
	"context"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/internal/lazyregexp"
)

var (
	plainName = lazyregexp.New(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)
	notInName = lazyregexp.New(`[^a-z0-9]+`)
)

// templateID returns the name under which one of E2B's is stored. E2B also allows
// capitals, underscores and a tag, and each tag is a template of its own here.
func templateID(name string) string {
	name = strings.TrimSuffix(name, ":default")
	if plainName.MatchString(name) {
		return name
	}
	readable := notInName().ReplaceAllString(strings.ToLower(name), "-")
	return strings.TrimLeft(strings.TrimRight(readable[:min(len(readable), 50)], "-")+"-"+digest(name)[:8], "-")
}

// findTemplate lets a program that builds a missing template use one that was made for it.
func (c *call) findTemplate(ctx context.Context) (any, error) {
	id := templateID(c.r.PathValue("id"))
	_, _, err := c.Template(ctx, id, nil)
	return object{"templateID": id, "public": false}, err
}

func (c *call) listTemplates(ctx context.Context) (any, error) {
	list, err := c.API.Templates(ctx)
	if err != nil {
		return nil, err
	}
	templates := []object{}
	for _, t := range list.Templates {
		created := *cmp.Or(t.CreatedAt, new(time.Unix(0, 0).UTC()))
		templates = append(templates, object{
			"templateID": t.Name, "aliases": []string{t.Name}, "names": []string{t.Name}, "public": false,
			"buildID": "", "buildStatus": "ready", "envdVersion": envdVersion,
			"cpuCount":   (cmp.Or(t.Spec.Resources.CPUMillis, defaultCPUMillis) + 999) / 1000,
			"memoryMB":   cmp.Or(t.Spec.Resources.MemoryBytes, defaultMemoryBytes) >> 20,
			"diskSizeMB": cmp.Or(t.Spec.DiskBytes, defaultDiskBytes) >> 20,
			"createdAt":  created, "updatedAt": created,
			"createdBy": object{"id": t.Owner, "email": cmp.Or(t.Owner, "(built in)")},
		})
	}
	return templates, nil
}

// A workspace's limits, where its spec has none.
const (
	defaultCPUMillis   = 500
	defaultMemoryBytes = 512 << 20
	defaultDiskBytes   = 8 << 30
)

// deleteTemplate deletes the snapshot or the template that a name stands for.
func (c *call) deleteTemplate(ctx context.Context) (any, error) {
	id := templateID(c.r.PathValue("id"))
	named, _, err := c.Template(ctx, id, nil)
	isTemplate := err == nil && named.FromSave == ""
	if !isTemplate {
		if err := c.API.DeleteWorkspaceSave(ctx, id); !client.IsNotFound(err) {
			return nil, err
		}
	}
	if err := c.API.DeleteTemplate(ctx, id); err != nil {
		return nil, err
	}
	return nil, c.deleteUnusedImages(ctx, id, c.host.Now())
}
