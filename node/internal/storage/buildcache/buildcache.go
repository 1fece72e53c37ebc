// Package buildcache bounds the bytes of each namespace's build cache: the named saves in
// which package internal/imagebuild keeps steps and cache mounts. It has one duty, on the leader.
package buildcache

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"holdfast/fsm"
	"holdfast/internal/units"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/leader"
	"holdfast/node/internal/framework/settings"
	"holdfast/node/internal/storage/blobs"
)

const (
	trimInterval = time.Minute
	// inUseFor is how long a save stays after its last use. A running build renews what it needs twice a minute.
	inUseFor = 2 * time.Minute
)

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
	view := state.View()
	caches := map[string][]fsm.WorkspaceSave{}
	for save := range fsm.WorkspaceSaves.Scan(view, "", "") {
		if save.InBuildCache() {
			caches[save.Namespace] = append(caches[save.Namespace], save)
		}
	}
	var again time.Duration
	for namespace, saves := range caches {
		find := func(digest string) fsm.Blob {
			b, _ := fsm.FindBlob(view, namespace, digest) // a missing one takes no space
			return b
		}
		doomed, waiting := evictable(saves, t.limit(view, namespace), find, t.host.ClusterTime())
		if waiting {
			again = trimInterval
		}
		for _, save := range doomed {
			cmd := fsm.DeleteWorkspaceSave{Namespace: namespace, Name: save.Name, Owner: save.Owner}
			if _, err := t.host.Propose(ctx, save.Owner, fsm.CmdDeleteWorkspaceSave, cmd); err != nil {
				return 0, err
			}
		}
	}
	return again, nil
}

func (t *trimmer) limit(view fsm.View, namespace string) int64 {
	limit, _ := units.ParseSize(maxBytes.Get(view)) // checked when it was set
	if quota := blobs.Feature.Of(t.host).Usage(namespace).QuotaBytes; quota > 0 {
		return min(limit, quota/2)
	}
	return limit
}

// evictable returns the saves to delete now, and whether others wait for a build to end.
func evictable(saves []fsm.WorkspaceSave, limit int64, find func(digest string) fsm.Blob, now time.Time) (doomed []fsm.WorkspaceSave, waiting bool) {
	var images, steps []fsm.WorkspaceSave
	for _, save := range saves {
		if strings.HasPrefix(save.Name, fsm.BuildImagePrefix) {
			images = append(images, save)
		} else {
			steps = append(steps, save)
		}
	}
	for _, save := range append(images, excess(steps, limit, find)...) {
		if now.Sub(time.Unix(0, save.CreatedAt)) < inUseFor {
			waiting = true
		} else {
			doomed = append(doomed, save)
		}
	}
	return doomed, waiting
}

// excess returns the least recently used saves, without which the rest fit. Each step's save has the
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
