// Package buildcache bounds the bytes of each namespace's build cache: the named saves in
// which package client/imagebuild keeps steps and cache mounts. It has one duty, on the leader.
package buildcache

import (
	"cmp"
	"context"
	"slices"
	"time"

	"holdfast/client/units"
	"holdfast/fsm"
	"holdfast/node/internal/blobs"
	"holdfast/node/internal/feature"
	"holdfast/node/internal/leader"
	"holdfast/node/internal/settings"
)

const trimInterval = time.Minute

var maxBytes = settings.Define("images.build_cache", "Size of each namespace's cached build steps, up to half of its storage quota.", "20GiB", func(text string) error {
	_, err := units.ParseSize(text)
	return err
})

// Feature trims the caches.
var Feature = feature.Define(func(h *feature.Host) (*trimmer, error) {
	t := &trimmer{host: h}
	h.Lead(leader.Duty{Name: "trim build caches", Step: t.step, WakeOn: func(c fsm.Change) bool { return c.Kind == fsm.ChangeTable }})
	return t, nil
})

type trimmer struct {
	host *feature.Host
	last time.Time
}

func (t *trimmer) step(ctx context.Context) (time.Duration, error) {
	state := t.host.State
	if fsm.WorkspaceSaves.Len(state) == 0 {
		return 0, nil
	}
	if wait := time.Until(t.last.Add(trimInterval)); wait > 0 {
		return wait, nil
	}
	t.last = time.Now()
	if state.RequireLevel(fsm.BuildLevel, "").Code != fsm.OK {
		return 0, nil // clients bound their own caches
	}
	view := state.View()
	caches := map[string][]fsm.WorkspaceSave{}
	for save := range fsm.WorkspaceSaves.Scan(view, "", "") {
		if save.InBuildCache() {
			caches[save.Namespace] = append(caches[save.Namespace], save)
		}
	}
	for namespace, saves := range caches {
		find := func(digest string) fsm.Blob {
			b, _ := fsm.FindBlob(view, namespace, digest) // a missing one takes no space
			return b
		}
		for _, save := range excess(saves, t.limit(view, namespace), find) {
			cmd := fsm.DeleteWorkspaceSave{Namespace: namespace, Name: save.Name, Owner: save.Owner}
			if _, err := t.host.Propose(ctx, save.Owner, fsm.CmdDeleteWorkspaceSave, cmd); err != nil {
				return 0, err
			}
		}
	}
	return 0, nil
}

func (t *trimmer) limit(view fsm.View, namespace string) int64 {
	limit, _ := units.ParseSize(maxBytes.Get(view)) // checked when it was set
	if quota := blobs.Feature.Of(t.host).Usage(namespace).QuotaBytes; quota > 0 {
		return min(limit, quota/2)
	}
	return limit
}

// excess returns the oldest saves, without which the rest fit. Each step's save has the
// files of all earlier steps, so a chunk that several have counts once.
func excess(saves []fsm.WorkspaceSave, limit int64, find func(digest string) fsm.Blob) []fsm.WorkspaceSave {
	slices.SortFunc(saves, func(a, b fsm.WorkspaceSave) int { return cmp.Compare(b.CreatedAt, a.CreatedAt) })
	counted := map[string]bool{}
	var used int64
	for i, save := range saves {
		for chunk := range find(save.Blob).Chunks() {
			if !counted[chunk] {
				counted[chunk] = true
				used += find(chunk).Size
			}
		}
		if used > limit {
			return saves[i:]
		}
	}
	return nil
}
