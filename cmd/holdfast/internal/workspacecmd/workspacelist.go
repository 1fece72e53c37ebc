package workspacecmd

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/clispec"
)

var workspaceStates = []string{"queued", "running", "asleep", "stopped"}

// shownState tells a stopped workspace that has kept its processes from one that has not.
func shownState(w *client.Workspace) string {
	if w.Asleep {
		return "asleep"
	}
	return w.State
}

// noteOf also marks a workspace whose state is running although its node has yet to start it.
func noteOf(w *client.Workspace) string {
	note := cmp.Or(w.Waiting, w.Notice)
	if note == "" && w.Phase == "starting" {
		return "its node is starting it, which may wait for memory or an image"
	}
	return note
}

// workspaceFilter selects workspaces. A namespace has at most 1,000, so the
// server sends them all.
type workspaceFilter struct {
	states        []string
	labels        map[string]string
	owner, search string
}

func (f workspaceFilter) matches(w *client.Workspace) bool {
	for key, want := range f.labels {
		if got, ok := labelsOfWorkspace(w)[key]; !ok || got != want {
			return false
		}
	}
	if len(f.states) > 0 && !slices.Contains(f.states, w.State) && !slices.Contains(f.states, shownState(w)) {
		return false
	}
	if f.owner != "" && f.owner != w.Owner {
		return false
	}
	return strings.Contains(w.Name, strings.ToLower(f.search))
}

func labelsOfWorkspace(w *client.Workspace) map[string]string {
	if w.Labels == nil {
		return nil
	}
	return *w.Labels
}

func workspaceListCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "list", Short: "List workspaces", Args: cli.ExactArgs(0), Aliases: []string{"ls"},
		Example: `  holdfast workspace list
  holdfast workspace list --label team=ml --state running
  holdfast workspace list -q --owner user:alice | xargs -rn1 holdfast workspace stop`,
	}
	var filter workspaceFilter
	f := c.Flags()
	f.StringSliceVar(&filter.states, "state", nil, "queued, running, asleep, or stopped, which includes asleep (repeatable)")
	labelWords := f.StringArrayP("label", "l", nil, "key=value that they must have (repeatable)")
	metadataWords := f.StringArray("metadata", nil, "E2B's name for --label (repeatable)")
	f.StringVar(&filter.owner, "owner", "", "their owner, as in user:alice or token:k7m2qx4t9a")
	f.StringVar(&filter.search, "search", "", "part of their name")
	_ = c.RegisterFlagCompletionFunc("state", cobra.FixedCompletions(workspaceStates, cobra.ShellCompDirectiveNoFileComp))
	c.RunE = cli.CallAndPrint(a, func(ctx context.Context, cl *client.Client, _ []string) (*client.WorkspaceList, error) {
		var err error
		if filter.labels, err = clispec.ParseLabels(slices.Concat(*labelWords, *metadataWords)); err != nil {
			return nil, cli.Usagef("--label: %w", err)
		}
		for _, state := range filter.states {
			if !slices.Contains(workspaceStates, state) {
				return nil, cli.Usagef("--state: %q: want queued, running, asleep or stopped", state)
			}
		}
		list, err := cl.Workspaces(ctx)
		if err != nil {
			return nil, err
		}
		list.Workspaces = slices.DeleteFunc(list.Workspaces, func(w client.Workspace) bool { return !filter.matches(&w) })
		return list, nil
	}, func(l *client.WorkspaceList) {
		t := a.Table("NAME", "STATE", "TASK", "OWNER", "SAVED", "UNSAVED", "NOTE")
		for _, w := range l.Workspaces {
			t.Row(w.Name, shownState(&w), w.Task, w.Owner, cli.Stamp(w.SavedAt), unsavedFor(w), noteOf(&w))
		}
		t.PrintThings(a.Out)
	})
	return c
}
