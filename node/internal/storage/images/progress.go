package images

import (
	"fmt"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/units"
	"holdfast/node/internal/framework/attempt"
)

// cacheKey names an unpacked image. One for a writable root is unpacked differently.
func cacheKey(spec *fsm.Spec) string {
	registry, repository, _ := split(spec.Image.Name)
	key := keyOf(spec.Shape.Namespace, registry, repository, spec.Image.Digest, spec.Image.Blob)
	if spec.ForBuild() {
		key = keyOf(key, "build")
	}
	if spec.Runtime != "" {
		return keyOf(key, "owners")
	}
	if spec.Writable {
		return keyOf(key, "writable")
	}
	return key
}

// showPull has an attempt say how far the pull of its image is.
func (s *Service) showPull(a *attempt.Attempt) (hide func()) {
	key, name := cacheKey(a.Spec), a.Spec.Image.Name
	return a.Show(func(status *attempt.Status) {
		if code, text := s.cache.status(key); text != "" {
			status.Wait(code, name, fmt.Sprintf("pulling %s: %.300s", name, text))
		}
	})
}

// status returns what the filler of an entry last reported.
func (c *cache) status(key string) (code, text string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch e := c.entries[key]; {
	case e == nil || e.filling == nil:
		return "", ""
	case e.pull.unpacked > 0:
		return client.WaitFetching, units.FormatSize(e.pull.unpacked) + " unpacked"
	case e.pull.err != nil:
		return client.WaitRegistry, fmt.Sprintf("%s downloaded; trying again after: %v", units.FormatSize(e.pull.bytes), e.pull.err)
	case e.pull.layers > 0:
		return client.WaitFetching, fmt.Sprintf("layer %d of %d, %s downloaded", e.pull.layer, e.pull.layers, units.FormatSize(e.pull.bytes))
	}
	return client.WaitFetching, "starting"
}

// pullState is how far a download has come.
type pullState struct {
	layer, layers int
	bytes         int64
	unpacked      int64
	err           error // of the last try, until data arrives again
}

func (c *cache) report(e *entry, state pullState) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e.pull = state
}
