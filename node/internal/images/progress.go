package images

import (
	"context"
	"fmt"
	"time"

	"holdfast/client/units"
	"holdfast/fsm"
	"holdfast/node/rpc"
)

const (
	methodProgress = "images.progress"
	// progressTimeout keeps an unreachable node from holding up the read of a task.
	progressTimeout = 300 * time.Millisecond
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

// Progress describes the pull that a running task waits for, or is "".
func (s *Service) Progress(ctx context.Context, task *fsm.TaskView) (text string) {
	var spec fsm.Spec
	if fsm.Unmarshal(task.SpecBytes, &spec) != nil || spec.Image == nil {
		return ""
	}
	if string(task.Node) == s.host.NodeID {
		text = s.cache.status(cacheKey(&spec))
	} else {
		ctx, cancel := context.WithTimeout(ctx, progressTimeout)
		defer cancel()
		_ = s.host.Peers.Call(ctx, string(task.Node), methodProgress, cacheKey(&spec), &text) // an older node has no such method
	}
	if text == "" {
		return ""
	}
	return fmt.Sprintf("pulling %s: %.300s", spec.Image.Name, text)
}

func (s *Service) serveProgress(_ context.Context, _ string, body []byte) (any, error) {
	var key string
	err := rpc.Decode(body, &key)
	return s.cache.status(key), err
}

// status returns what the filler of an entry last reported.
func (c *cache) status(key string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch e := c.entries[key]; {
	case e == nil || e.filling == nil:
		return ""
	case e.pull.unpacked > 0:
		return units.FormatSize(e.pull.unpacked) + " unpacked"
	case e.pull.err != nil:
		return fmt.Sprintf("%s downloaded; trying again after: %v", units.FormatSize(e.pull.bytes), e.pull.err)
	case e.pull.layers > 0:
		return fmt.Sprintf("layer %d of %d, %s downloaded", e.pull.layer, e.pull.layers, units.FormatSize(e.pull.bytes))
	}
	return "starting"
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
