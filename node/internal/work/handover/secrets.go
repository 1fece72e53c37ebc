package handover

import (
	"cmp"
	"context"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/security/owners"
)

// stopActions are what a caller needs to stop one entry of a kind.
var stopActions = map[fsm.OwnedKind]string{
	fsm.OwnedSchedule: "pause-schedule", fsm.OwnedJob: "cancel-job", fsm.OwnedWorkspace: "stop-workspace", fsm.OwnedTask: "cancel-task",
}

// leaver describes work that will ask for a secret although its owner has lost the right to it,
// or is a token of someone who has left. It is not ok for other work.
func leaver(rights *owners.Rights, use owners.SecretUse) (item client.Leftover, ok bool) {
	lacks := rights.Of(use.Owner, use.Namespace).LacksSecret(use.Secret)
	skipsTicks := use.Kind == fsm.OwnedSchedule && lacks != ""
	item = show(use.Owned)
	item.Secret, item.Reason = use.Secret, cmp.Or(lacks, rights.IssuerGone(use.Owner))
	return item, use.Active && !skipsTicks && item.Reason != ""
}

// mayHoldEarlierValue reports whether a workspace's processes began before a secret's value was set.
func mayHoldEarlierValue(state *fsm.State, use owners.SecretUse) bool {
	secret, _ := fsm.Secrets.Get(state, fsm.SecretKey(use.Namespace, use.Secret))
	w, _ := state.Workspace(use.Namespace + "/" + use.ID)
	current := secret.Current()
	if current.Version < 2 || w.CreatedAt > current.CreatedAt {
		return false
	}
	return w.State.Memory.Image() != "" || w.Assigned() && w.Run.StartedAt <= current.CreatedAt
}

// SecretWork returns the work that matters when some secrets are replaced, or nil if there is none.
// A caller who may not list that work only learns how much there is.
func SecretWork(h *feature.Host, c *pipeline.Caller, names []string) *client.SecretWork {
	leavers, holders, rights := newReport(c.Namespace), newReport(c.Namespace), owners.NewRights(h)
	for use := range owners.SecretUses(h.State, c.Namespace, names, now(h)) {
		if item, ok := leaver(rights, use); ok {
			leavers.add(item, nil)
		}
		if use.Kind == fsm.OwnedWorkspace && use.Reads && mayHoldEarlierValue(h.State, use) {
			item := show(use.Owned)
			item.Secret = use.Secret
			holders.add(item, nil)
		}
	}
	if len(leavers.Items)+len(holders.Items) == 0 {
		return nil
	}
	for _, action := range []string{"list-tasks", "list-workspaces"} {
		if h.Pipeline.Check(c, action, pipeline.Resource{Kind: "task"}) != nil {
			leavers.Items, holders.Items = []client.Leftover{}, []client.Leftover{}
		}
	}
	return &client.SecretWork{Leavers: leavers.Leftovers, Holders: holders.Leftovers}
}

// StopLeavers stops the Leavers of SecretWork, as far as the caller could stop each by itself.
func StopLeavers(ctx context.Context, h *feature.Host, c *pipeline.Caller, names []string) client.Leftovers {
	s, rights := &stopper{report: newReport(c.Namespace), host: h, caller: c}, owners.NewRights(h)
	seen := map[string]bool{}
	for use := range owners.SecretUses(h.State, c.Namespace, names, now(h)) {
		item, ok := leaver(rights, use)
		if !ok || seen[item.Kind+"/"+item.ID] {
			continue
		}
		seen[item.Kind+"/"+item.ID] = true
		err := h.Pipeline.Check(c, stopActions[use.Kind], pipeline.Resource{Kind: item.Kind, Name: item.ID, Owner: use.Owner})
		if err != nil {
			s.add(item, err)
		} else {
			s.stop(ctx, item)
		}
	}
	s.cancelTasks(ctx)
	return s.Leftovers
}
