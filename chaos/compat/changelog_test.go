package compat

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"holdfast/chaos/suite"
)

const unreleased = "Unreleased"

// entry is an item or a paragraph of the changelog.
type entry struct{ release, section, text string }

func (e entry) needsScript() bool {
	return e.release == unreleased && (e.section == "Before you upgrade" || e.section == "Changed behaviour")
}

var link = regexp.MustCompile(`\[([^\]]*)\]\([^)]*\)`)

// plainText leaves out line breaks and the targets of links, which may change.
func plainText(markdown string) string {
	return strings.Join(strings.Fields(link.ReplaceAllString(markdown, "$1")), " ")
}

// parseChangelog returns the entries, and the newest release.
func parseChangelog(changelog string) (entries []entry, newest string) {
	var release, section string
	for line := range strings.Lines(changelog) {
		text := strings.TrimSpace(line)
		switch {
		case strings.HasPrefix(line, "## "):
			release, section = strings.TrimPrefix(text, "## "), ""
		case strings.HasPrefix(line, "### "):
			section = strings.TrimPrefix(text, "### ")
		case text == "" || release == "":
		case strings.HasPrefix(line, " ") && len(entries) > 0:
			last := &entries[len(entries)-1]
			last.text = plainText(last.text + " " + text)
		default:
			entries = append(entries, entry{release, section, plainText(strings.TrimPrefix(text, "- "))})
		}
		if newest == "" && release != unreleased {
			newest = release
		}
	}
	return entries, newest
}

// unguarded describes each entry that no script for the newest release quotes whole.
func unguarded(changelog string, scripts []script) (problems []string) {
	entries, newest := parseChangelog(changelog)
	for _, e := range entries {
		shows := func(s script) bool { return slices.Contains(s.passes, newest) && slices.Contains(s.entries, e.text) }
		if e.needsScript() && !slices.ContainsFunc(scripts, shows) {
			problems = append(problems, fmt.Sprintf("no script has these lines:\n# passes: %s\n# entry: %s", newest, e.text))
		}
	}
	return problems
}

// lateEntries were missing from the notes of their releases. They describe no new change.
var lateEntries = []entry{
	{"0.12.0", "Before you upgrade", "Check files that several steps of a Slurm job appended to. " +
		"In this release `srun` can mix their binary data or records of over 64 KiB, and the job still succeeds. The next release repairs that."},
	{"0.12.0", "Before you upgrade", "Read the conflicts with 0.11.0 if you run Slurm jobs or MCP sweeps. Each names the way to the earlier result."},
	{"0.12.0", "Before you upgrade", "A monitor that runs `cluster status --check` gets the new warnings `workspace_blocked`, `jobs_restarted` and `host_groups_stale`."},
	{"0.12.0", "Before you upgrade", "A dead node's Slurm jobs move after five minutes, and `nodes remove` refuses until then. " +
		"If the node is switched off, run `holdfast nodes declare-dead` first."},
}

// rewrittenEntries returns what a changelog says of released versions, but did not say at the newest release.
func rewrittenEntries(atRelease, changelog string) []entry {
	entries, newest := parseChangelog(changelog)
	known, _ := parseChangelog(strings.Replace(atRelease, "## "+unreleased, "## "+newest, 1))
	return slices.DeleteFunc(entries, func(e entry) bool {
		return e.release == unreleased || slices.Contains(known, e) || slices.Contains(lateEntries, e)
	})
}

func readText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestEachChangeHasAScript(t *testing.T) {
	for _, problem := range unguarded(readText(t, "../../CHANGELOG.md"), readScripts(t)) {
		t.Error(problem)
	}
}

func TestReleasedEntriesAreUnchanged(t *testing.T) {
	suite.Mark(t, suite.Upgrade)
	atRelease := readText(t, filepath.Join(baseline(t, "source"), "CHANGELOG.md"))
	for _, e := range rewrittenEntries(atRelease, readText(t, "../../CHANGELOG.md")) {
		t.Errorf("%s was released without this text, so it belongs under %s: %s", e.release, unreleased, e.text)
	}
}

func TestChangeWithoutAScriptIsFound(t *testing.T) {
	const changelog = `# Changelog
## Unreleased
### Before you upgrade
- Move the [files](files.md) of every
  node.
### Changed behaviour
- A task that waits too long expires.
- A task that waits too long is named. It is also deleted.
### Jobs
- A new option.
## 0.10.0
### Changed behaviour
- A released change.
## 0.9.0
`
	const (
		passes  = "# passes: 0.9.0 0.10.0\n"
		move    = "# entry: Move the files of every node.\n"
		expires = "# entry: A task that waits too long expires.\n"
		waits   = expires + "# entry: A task that waits too long is [named](names.md). It is also deleted.\n"
	)
	for name, c := range map[string]struct {
		script   string
		problems int
	}{
		"all are shown":          {passes + move + waits, 0},
		"no entry is":            {passes, 3},
		"a step of the upgrade":  {passes + waits, 1},
		"only an older release":  {"# passes: 0.9.0\n# fails: 0.10.0\n" + move + waits, 3},
		"an appended sentence":   {passes + move + expires + "# entry: A task that waits too long is named.\n", 1},
		"a line of a later file": {passes + waits + "-- file --\n" + move, 1},
	} {
		if got := unguarded(changelog, []script{parseScript("a.txtar", []byte(c.script))}); len(got) != c.problems {
			t.Errorf("%s: %q, want %d problems", name, got, c.problems)
		}
	}
}

func TestRewrittenEntryIsFound(t *testing.T) {
	const atRelease = "## Unreleased\n- Tasks [wait](a.md).\n## 0.9.0\n- Jobs run.\n"
	for released, want := range map[string]int{
		"- Tasks\n  [wait](b.md).\n## 0.9.0\n- Jobs run.\n":    0,
		"- Tasks wait. They fail.\n## 0.9.0\n- Jobs run.\n":    1,
		"- Tasks wait.\n- They fail.\n## 0.9.0\n- Jobs run.\n": 1,
		"- Tasks wait.\n## 0.9.0\n- Jobs run.\n  They fail.\n": 1,
	} {
		if got := rewrittenEntries(atRelease, "## Unreleased\n- New.\n## 0.10.0\n"+released); len(got) != want {
			t.Errorf("%q: %q", released, got)
		}
	}
}

func TestEntryCopiedToAnotherReleaseIsFound(t *testing.T) {
	const older = "## 0.9.0\n- Jobs run.\n"
	if got := rewrittenEntries("## Unreleased\n"+older, "## 0.10.0\n- Jobs run.\n"+older); len(got) != 1 {
		t.Errorf("%q", got)
	}
}
