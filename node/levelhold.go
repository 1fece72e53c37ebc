package node

import (
	"os"
	"strconv"
	"strings"
	"time"

	"holdfast/fsm"
)

const holdPoll = 250 * time.Millisecond

// FeatureLevel returns the highest feature level that this release supports.
func FeatureLevel() int { return fsm.FeatureLevel }

// levelHold is a file with the highest feature level that the node may announce.
// Unlike replicated state or a configuration key, it works under a leader of any
// release, and an older binary ignores it after a rollback.
func (f folder) levelHold() string { return f.path("hold-feature-level") }

func (n *Node) announcedLevel() uint32 { return n.folder.allowedLevel(n.featureLevel()) }

// allowedLevel applies the hold, if there is one, to the level that a release supports.
func (f folder) allowedLevel(supported uint32) uint32 {
	text, err := os.ReadFile(f.levelHold())
	if err != nil {
		return supported
	}
	held, _ := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 32) // no number holds the first level
	return min(max(uint32(held), fsm.BaseFeatureLevel), supported)
}

// dropStaleHold deletes a hold after the cluster refused its level as too old.
func (n *Node) dropStaleHold(announced uint32) bool {
	if announced < n.featureLevel() {
		_ = os.Remove(n.folder.levelHold()) // it may be gone already
	}
	return announced < n.announcedLevel()
}

// watchHold registers again when a hold is lifted.
func (n *Node) watchHold(announced uint32) {
	if announced == n.featureLevel() || n.draining.Load() || n.holding.Swap(true) {
		return
	}
	n.log.Info("holding the feature level until the file is deleted", "level", announced, "file", n.folder.levelHold())
	n.work.Go(func() {
		for n.announcedLevel() == announced {
			select {
			case <-time.After(holdPoll):
			case <-n.ctx.Done():
				return
			}
		}
		n.holding.Store(false)
		if err := n.register(n.ctx); err != nil && n.ctx.Err() == nil {
			n.log.Warn("could not announce the feature level", "error", err)
		}
	})
}
