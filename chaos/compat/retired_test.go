package compat

import (
	"strings"
	"testing"
)

const upgradeNotes = "../../docs/operate/upgrades.md"

// retired lists the released scripts that no longer run, because they passed although their use was broken.
// Each cites the heading of its break in the notes on upgrades.
var retired = map[string]string{
	"background-awaited": "Background processes",    // it gave only the new binary a flag
	"key-table-copied":   "Copies of the key table", // it accepted a warning in place of the table
}

func TestRetiredScriptsCiteTheirBreaks(t *testing.T) {
	_, conflicts, _ := strings.Cut(readText(t, upgradeNotes), "\n## Conflicts between releases\n")
	conflicts, _, _ = strings.Cut(conflicts, "\n## ")
	for name, heading := range retired {
		if !strings.Contains(conflicts, "\n### "+heading+"\n") {
			t.Errorf("%s cites %q, which is not among the conflicts in %s", name, heading, upgradeNotes)
		}
	}
}
