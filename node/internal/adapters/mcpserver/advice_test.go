package mcpserver

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/work/workspace"
	"holdfast/sandbox"
)

// Any message of a server can reach a model, so this translates all of the server's source.
func TestRecommendedToolsExist(t *testing.T) {
	known := map[string]bool{}
	for _, tool := range listTools(t) {
		known[tool.Name] = true
		for argument := range tool.InputSchema.(map[string]any)["properties"].(map[string]any) {
			known[argument] = true
		}
	}
	toolName := regexp.MustCompile(`\b((workspace|template|cluster|run|read|allow)_\w+|(get|submit|cancel|list)_tasks?)\b`)
	anyName := regexp.MustCompile(`\b[a-z]+_[a-z_]+\b`)
	checked := 0
	visit := func(file string, _ fs.DirEntry, err error) error {
		if err != nil || filepath.Ext(file) != ".go" || strings.HasSuffix(file, "_test.go") {
			return err
		}
		source, err := os.ReadFile(file)
		for line := range strings.Lines(string(source)) {
			var names []string
			if strings.Contains(file, "/mcpserver/") {
				names = toolName.FindAllString(line, -1)
			} else if translated := toolTerms.Replace(line); translated != line {
				names = slices.DeleteFunc(anyName.FindAllString(translated, -1), func(name string) bool { return strings.Contains(line, name) })
			}
			for _, name := range names {
				checked++
				if !known[name] {
					t.Errorf("%s recommends %s, which is no tool or argument: %s", file, name, line)
				}
			}
		}
		return err
	}
	for _, dir := range []string{"client", "fsm", "node", "sandbox"} {
		if err := filepath.WalkDir("../../../../"+dir, visit); err != nil {
			t.Fatal(err)
		}
	}
	if checked < 100 {
		t.Errorf("only %d names were found", checked)
	}
}

func TestToolsThatRunCodeAreDestructive(t *testing.T) {
	for _, tool := range listTools(t) {
		arguments := tool.InputSchema.(map[string]any)["properties"].(map[string]any)
		hint := tool.Annotations.DestructiveHint
		if takesCode := arguments["command"] != nil || arguments["code"] != nil; takesCode && (hint == nil || !*hint) {
			t.Errorf("%s does not say that it is destructive", tool.Name)
		}
	}
}

func TestAdviceThatNoToolCanFollowIsReplaced(t *testing.T) {
	var rolledBack fsm.WorkspaceRecord
	rolledBack.Name = "dev"
	rolledBack.State.Rollback = fsm.Rollback{Copy: "copy"}
	notice := workspace.RollbackNotice(rolledBack)
	if got := toolTerms.Replace(notice); !strings.Contains(notice, "holdfast workspace start") || strings.Contains(got, "holdfast") || !strings.HasPrefix(notice, got) {
		t.Errorf("%q became %q", notice, got)
	}
	if got := toolTerms.Replace(client.HostTraffic{Reason: client.DeniedServiceOtherPort}.Advice()); strings.Contains(got, "--") {
		t.Errorf("%q names a flag", got)
	}
}

func TestAdviceAtALimitNamesArguments(t *testing.T) {
	var r sandbox.Result
	r.Reason = sandbox.EndExit
	full := sandbox.Shortage{Memory: true, PIDs: true, Space: "it became full: delete files, or raise --disk"}
	r.AddShortage(full, sandbox.Limits{MemoryBytes: 1 << 20, PIDs: 4}, false)
	if got := toolTerms.Replace(r.Message); !strings.Contains(r.Message, sandbox.TolerateAdvice) || strings.Contains(got, "--") {
		t.Errorf("%q became %q", r.Message, got)
	}
}
