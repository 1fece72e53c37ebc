package health

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/workspace"
)

// workspaceFacts is a workspace with what the checks need of its task and node.
type workspaceFacts struct {
	fsm.Workspace
	state     fsm.WorkspaceState
	durable   bool
	runningOn fsm.NodeID // empty unless it runs
	homeLost  bool       // the node with its files is lost
	// unsavedSince is zero if all is saved. Until its node is asked, it is the earliest possible time.
	unsavedSince time.Time
}

func (w workspaceFacts) failing() bool { return w.state.SaveError != "" }

func workspacesOf(state *fsm.State) (all []workspaceFacts) {
	view := state.View()
	for row := range fsm.Workspaces.Scan(view, "", "") {
		w := workspaceFacts{Workspace: row}
		w.state, w.durable = fsm.WorkspaceStates.Get(view, row.Key())
		if task, ok := state.Task(row.Task); ok && task.State == fsm.Running {
			w.runningOn = task.Node
		}
		home, _ := state.Node(w.state.Copy.Node)
		w.homeLost = home.Lost
		if w.state.Dirty {
			w.unsavedSince = time.Unix(0, cmp.Or(row.SavedAt, row.CreatedAt))
		}
		all = append(all, w)
	}
	return all
}

// askAges asks the nodes of some running workspaces since when they have unsaved changes.
func (s *Service) askAges(ctx context.Context, all []workspaceFacts, wanted func(workspaceFacts) bool) {
	nodes := map[fsm.NodeID]bool{}
	for _, w := range all {
		if w.runningOn != "" && !w.homeLost && wanted(w) {
			nodes[w.runningOn] = true
		}
	}
	if len(nodes) == 0 {
		return
	}
	ages := workspace.Feature.Of(s.host).Unsaved(ctx, nodes)
	for i := range all {
		switch age, known := ages[all[i].Task]; {
		case known && age > 0:
			all[i].unsavedSince = s.host.Now().Add(-age)
		case known:
			all[i].unsavedSince = time.Time{}
		}
	}
}

// affected is the workspaces that have a problem.
type affected struct {
	total   int
	visible []workspaceFacts // those that the viewer may learn of
}

func (f *facts) workspacesWhere(viewer Viewer, condition func(workspaceFacts) bool) (a affected) {
	for _, w := range f.workspaces {
		if !condition(w) {
			continue
		}
		a.total++
		if viewer.Workspace != nil && viewer.Workspace(w.Workspace) {
			a.visible = append(a.visible, w)
		}
	}
	return a
}

// problem describes the workspaces with a predicate in the singular and the plural.
// In next, NAME stands for the arguments that select a workspace.
func (a affected) problem(one, many, next string) *client.ClusterProblem {
	p := &client.ClusterProblem{Next: next}
	for _, w := range a.visible {
		p.Subjects = append(p.Subjects, w.Key())
	}
	subject := count(a.total, "workspace")
	if len(a.visible) > 0 {
		subject = pick(a.total, "Workspace ", "Workspaces ") + list(p.Subjects, a.total)
	}
	p.Summary = subject + " " + pick(a.total, one, many)
	if a.total == 1 && len(a.visible) == 1 {
		p.Next = strings.ReplaceAll(next, "NAME", "--namespace "+a.visible[0].Namespace+" "+a.visible[0].Name)
	}
	return p
}

// oldestChange returns since when a visible workspace has unsaved changes, or nil.
func (a affected) oldestChange() *time.Time {
	var times []time.Time
	for _, w := range a.visible {
		if !w.unsavedSince.IsZero() {
			times = append(times, w.unsavedSince)
		}
	}
	if len(times) == 0 {
		return nil
	}
	return new(slices.MinFunc(times, time.Time.Compare).UTC().Truncate(time.Second))
}

func saveFailing(f *facts, viewer Viewer) *client.ClusterProblem {
	a := f.workspacesWhere(viewer, workspaceFacts.failing)
	if a.total == 0 {
		return nil
	}
	p := a.problem("has changes that cannot be saved. They exist only on its node.", "have changes that cannot be saved. They exist only on their nodes.",
		"Fix the cause, then run 'holdfast workspace save NAME'. Do not remove its node before that.")
	p.Since = a.oldestChange()
	if len(a.visible) > 0 {
		p.Cause = a.visible[0].state.SaveError
	}
	if len(a.visible) > 0 && a.total > 1 {
		p.Cause = fmt.Sprintf("%s: %s", a.visible[0].Key(), p.Cause)
	}
	return p
}

func stranded(f *facts, viewer Viewer) *client.ClusterProblem {
	a := f.workspacesWhere(viewer, func(w workspaceFacts) bool { return w.state.Dirty && w.homeLost })
	if a.total == 0 {
		return nil
	}
	p := a.problem("may have unsaved changes on a lost node.", "may have unsaved changes on a lost node.",
		"Start that node again; 'holdfast workspace get NAME' names it. Otherwise the workspace resumes from its last save.")
	p.Since = a.oldestChange()
	return p
}

func rolledBack(f *facts, viewer Viewer) *client.ClusterProblem {
	a := f.workspacesWhere(viewer, func(w workspaceFacts) bool { return w.state.Rollback.Copy != "" && !w.state.Rollback.Seen })
	if a.total == 0 {
		return nil
	}
	return a.problem("resumed from its last save, and may lack later changes.", "resumed from their last saves, and may lack later changes.",
		"Tell the owner. 'holdfast workspace get NAME' says what can be recovered, and 'holdfast workspace start NAME' dismisses this.")
}

func oldMode(f *facts, viewer Viewer) *client.ClusterProblem {
	a := f.workspacesWhere(viewer, func(w workspaceFacts) bool { return !w.durable })
	if a.total == 0 {
		return nil
	}
	next := "Run 'holdfast workspace stop NAME', then 'holdfast workspace start NAME'."
	if f.status.FeatureLevel < fsm.WorkspaceLevel {
		next = "Upgrade every node first. " + next
	}
	const mode = " still in the mode of feature level 2, in which a restart of the node loses unsaved changes."
	return a.problem("is"+mode, "are"+mode, next)
}
