package datadir

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"holdfast/fsm"
)

// LevelHold is a file with the highest feature level that the node may announce.
// Unlike replicated state or a configuration key, it works under a leader of any
// release, and an older binary ignores it after a rollback.
func (f Dir) LevelHold() string { return f.Path("hold-feature-level") }

// heldLevel returns the level in the hold file, if there is one.
func (f Dir) heldLevel() (level uint32, held bool) {
	text, err := os.ReadFile(f.LevelHold())
	number, _ := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 32) // no number holds the first level
	return max(uint32(number), fsm.BaseFeatureLevel), err == nil
}

// AllowedLevel applies the hold, if there is one, to the level that a release supports.
func (f Dir) AllowedLevel(supported uint32) uint32 {
	level, held := f.heldLevel()
	if !held {
		return supported
	}
	return min(max(level, fsm.FloorLevel), supported) // a lower one was written after the start
}

// CheckLevelHold refuses a hold that this release cannot honour, because it would raise the level beyond it.
func (f Dir) CheckLevelHold() error {
	if level, held := f.heldLevel(); held && level < fsm.FloorLevel {
		return fmt.Errorf("%s must contain a feature level of at least %[2]d, in plain digits. To keep a downgrade to 0.14.0 possible, write %[2]d to it. "+
			"A cluster below that level cannot be downgraded after this upgrade: make a backup and delete that file", f.LevelHold(), fsm.FloorLevel)
	}
	return nil
}
