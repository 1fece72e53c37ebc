package owners

import (
	"context"
	"errors"
	"fmt"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/lib/outcome"
	"holdfast/node/internal/security/secrets"
)

// Feature keeps new values of secrets from the work of those who have lost the right to them.
// It also tells the scheduler which work would only wait for its owner.
var Feature = feature.Define(func(h *feature.Host) (struct{}, error) {
	secrets.Feature.Of(h).Guard = func(ctx context.Context, view fsm.View, task *attempt.Task) error {
		why := withheld(view, NewRights(h), task)
		if why == "" {
			return nil
		}
		reportWaiting(h, task, why)
		// The server postpones the attempt itself, so that this does not depend on the worker.
		return task.Postpone(ctx, h, waitReason(why, &task.Spec))
	}
	h.Leader.Loop.Barred = func(task *fsm.TaskView) bool { return barred(h, task) }
	return struct{}{}, nil
})

var waitingForOwner = outcome.Define(outcome.Activity{
	Code:          "owner_lost_right",
	Summary:       "Tasks or workspaces wait, because {nodes} found that their owners{subjects} have lost the right to a secret, a mount or a host account.",
	Next:          "Run 'holdfast user leftovers' to list that work, then stop it. Work without a host account can also be transferred.",
	AboutSubjects: true,
	Expiry:        time.Minute, // exceeds the pause between two attempts
})

func reportWaiting(h *feature.Host, task *attempt.Task, why string) {
	h.Outcomes.Report(waitingForOwner, task.Owner, errors.New(why))
}

func accountWaitReason(why string) client.WaitReason {
	return client.WaitReason{Code: client.WaitOwner, Text: why + "; an admin can undo that, or cancel this work"}
}

func waitReason(why string, spec *fsm.Spec) client.WaitReason {
	if spec.RunAs != nil { // it cannot be transferred
		return accountWaitReason(why)
	}
	return client.WaitReason{Code: client.WaitOwner, Text: why + "; an admin can transfer or stop this work"}
}

// withheld says why a task may not have the values that its secrets have in a view, or returns "".
func withheld(view fsm.View, rights *Rights, task *attempt.Task) string {
	since := admittedAt(view, task)
	for _, name := range readSecrets(&task.Spec) {
		secret, exists := fsm.Secrets.Get(view, fsm.SecretKey(task.Namespace(), name))
		if !exists || secret.SetWhileEntitled(task.Owner, since) {
			continue
		}
		if why := rights.Of(task.Owner, task.Namespace()).LacksSecret(name); why != "" {
			return fmt.Sprintf("secret %s is newer than this work, whose owner has lost the right to it: %s", name, why)
		}
	}
	return ""
}

// admittedAt returns when a task's owner was admitted with it. Jobs and workspaces get
// further tasks without their owner.
func admittedAt(view fsm.View, task *attempt.Task) int64 {
	if w, ok := fsm.Workspaces.Get(view, task.Namespace()+"/"+task.Spec.Workspace); ok {
		return min(w.CreatedAt, task.SubmittedAt)
	}
	if j, ok := fsm.Jobs.Get(view, task.Shape.Step.Job.Key()); ok {
		return min(j.SubmittedAt, task.SubmittedAt)
	}
	return task.SubmittedAt
}

// lostRight names a secret, mount or key that a task needs and its owner has lost, or returns "".
func lostRight(h *feature.Host, task *attempt.Task) string {
	rights := NewRights(h)
	why := withheld(h.State.View(), rights, task)
	if why == "" && h.Grants.HasOwnRules() {
		why = rights.Of(task.Owner, task.Namespace()).ForbidsStart(&task.Spec)
	}
	return why
}

// obstacle says what a task must wait for before anything is prepared for it, or returns "".
var obstacle = attempt.DefineMethod("owner", func(_ context.Context, h *feature.Host, task *attempt.Task, _ struct{}) (string, error) {
	why := lostRight(h, task)
	if why != "" {
		reportWaiting(h, task, why)
	}
	return why, nil
})

// Hook postpones an attempt that needs what a rule has since forbidden to its owner.
// It limits the mounts of any other to what its owner is permitted.
var Hook attempt.Hook = func(ctx context.Context, a *attempt.Attempt) error {
	// The secrets' own hook decides last. Asking here spares a waiting task from fetching its inputs again and again.
	mayBeWaiting := max(a.Key.Attempt, a.Spec.Shape.Gang.Attempt) > 1 && len(a.Spec.UseSecrets) > 0
	if !mayBeWaiting && len(a.Spec.Mounts) == 0 && len(storageKeys(a.Spec)) == 0 {
		return nil
	}
	why, err := obstacle.Call(ctx, a, struct{}{})
	if err != nil {
		return err
	}
	if why == "" {
		return limitMounts(ctx, a)
	}
	return &attempt.Outage{WaitReason: waitReason(why, a.Spec)}
}

// ForbidsCredential reports whether a rule forbids a running task's owner a credential of the proxy.
func ForbidsCredential(h *feature.Host, task *attempt.Task, name string) bool {
	return h.Grants.HasOwnRules() && NewRights(h).Of(task.Owner, task.Namespace()).ForbidsKey(name) != ""
}
