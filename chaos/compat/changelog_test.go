package compat

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
)

// shortestReference keeps a directive from matching an entry by chance.
const shortestReference = 20

// guardedEntries returns the unreleased changelog entries that need a script, and the newest release.
func guardedEntries(changelog string) (entries []string, newest string) {
	guarded := false
	for line := range strings.Lines(changelog) {
		text := strings.TrimSpace(line)
		switch {
		case text == "## Unreleased" || text == "":
		case strings.HasPrefix(line, "## "):
			return entries, strings.TrimPrefix(text, "## ")
		case strings.HasPrefix(line, "### "):
			guarded = text == "### Before you upgrade" || text == "### Changed behaviour"
		case !guarded:
		case strings.HasPrefix(line, " ") && len(entries) > 0:
			entries[len(entries)-1] += " " + text
		default:
			entries = append(entries, strings.TrimPrefix(text, "- "))
		}
	}
	return entries, ""
}

// unguarded describes each entry that lacks a script of its own for the newest release.
func unguarded(changelog string, scripts []script) (problems []string) {
	entries, newest := guardedEntries(changelog)
	covered := map[string]bool{}
	for _, s := range scripts {
		if !slices.Contains(s.passes, newest) {
			continue
		}
		for _, start := range s.entries {
			matches := slices.DeleteFunc(slices.Clone(entries), func(entry string) bool { return !strings.HasPrefix(entry, start) })
			if len(matches) == 1 && len(start) >= shortestReference {
				covered[matches[0]] = true
			}
		}
	}
	for _, entry := range entries {
		if !covered[entry] {
			problems = append(problems, fmt.Sprintf("no script with \"# passes: %s\" has \"# entry: \" and the start of: %s", newest, entry))
		}
	}
	return problems
}

func TestEachChangeHasAScript(t *testing.T) {
	changelog, err := os.ReadFile("../../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, problem := range unguarded(string(changelog), readScripts(t)) {
		t.Error(problem)
	}
}

func TestChangeWithoutAScriptIsFound(t *testing.T) {
	const changelog = `# Changelog
## Unreleased
### Before you upgrade
- Move the files of every
  node.
### Changed behaviour
- A task that waits too long expires.
- A task that waits too long is named.
### Jobs
- A new option.
## 0.10.0
### Changed behaviour
- A released change.
`
	const (
		passes = "# passes: 0.9.0 0.10.0\n"
		move   = "# entry: Move the files of every node.\n"
		waits  = "# entry: A task that waits too long expires\n# entry: A task that waits too long is\n"
	)
	for name, c := range map[string]struct {
		script   string
		problems int
	}{
		"all are shown":          {passes + move + waits, 0},
		"no entry is":            {passes, 3},
		"a step of the upgrade":  {passes + waits, 1},
		"only an older release":  {"# passes: 0.9.0\n# fails: 0.10.0\n" + move + waits, 3},
		"one start for two":      {passes + move + "# entry: A task that waits too long\n", 2},
		"too short a start":      {passes + waits + "# entry: Move\n", 1},
		"a line of a later file": {passes + waits + "-- file --\n" + move, 1},
	} {
		if got := unguarded(changelog, []script{parseScript("a.txtar", []byte(c.script))}); len(got) != c.problems {
			t.Errorf("%s: %q, want %d problems", name, got, c.problems)
		}
	}
}
