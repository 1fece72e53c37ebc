package imagebuild

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"holdfast/client"
)

// heldImagePrefix starts the names of the saves that only hold an image. The cluster deletes
// them minutes after their last use.
const heldImagePrefix = CachePrefix + "image-"

// held names the saves that a running build still needs: one for each image, and the last
// step of each builder. The cluster does not evict them while they are renewed.
type held struct {
	mu      sync.Mutex
	saves   map[any]string // by what needs it
	renewed time.Time
}

func (h *held) set(user any, save string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.saves == nil {
		h.saves = map[any]string{}
	}
	h.saves[user] = save
}

// renew does nothing if it was called a moment ago.
func (h *held) renew(ctx context.Context, api *client.Client) {
	for _, name := range h.due() {
		_, _ = api.UseBuildSave(ctx, name) // the next renewal tries again
	}
}

func (h *held) due() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	if time.Since(h.renewed) < renewInterval/2 {
		return nil
	}
	h.renewed = time.Now()
	return slices.Collect(maps.Values(h.saves))
}

// holdImage keeps the base usable, even if its name is replaced or deleted during the build.
func (b *Builder) holdImage(ctx context.Context) error {
	req := client.WorkspaceSaveRequest{Name: heldImagePrefix + hash(b.cache.owner, b.spec.Image), Build: &client.BuildSave{ImageOnly: true}}
	_, err := b.api.CreateWorkspaceSave(ctx, b.workspace.name, req)
	if client.HasCode(err, client.CodeConflict) { // the name may be another's
		req.Name = heldImagePrefix + randomID()
		_, err = b.api.CreateWorkspaceSave(ctx, b.workspace.name, req)
	}
	b.held.set(b.spec.Image, req.Name)
	return err
}
