//go:build race

package sandbox

import (
	"cmp"
	"os"
)

// A program with the race detector is linked dynamically, and cannot run in a guest. Tests name
// a static build of the same source.
func init() { agentSource = cmp.Or(os.Getenv("TESTED_HOLDFAST"), agentSource) }
