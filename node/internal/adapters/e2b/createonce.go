package e2b

import (
	"context"
	"encoding/json"
	"net/http"
	"slices"
	"time"

	"holdfast/client"
	"holdfast/fsm"
)

// This file creates a sandbox for requests that share an Idempotency-Key. The request that creates
// the workspace is the only one to prepare or delete it, and carries on if its caller leaves. The
// others wait for the outcome, on any server.

const (
	// labelRequest holds the digest of the request. It is encrypted, since a request has secrets.
	labelRequest = labelPrefix + "request"
	// labelCreating marks a sandbox that is not ready yet.
	labelCreating = labelPrefix + "creating"

	creationPoll = 200 * time.Millisecond
)

// createOnce returns the sandbox with an ID that a key has chosen, and creates it if there is none.
func (c *call) createOnce(ctx context.Context, id string, n *newSandbox) (sandbox, error) {
	encoded, _ := json.Marshal(n) // it was decoded from JSON
	request := digest(string(encoded))
	giveUp := time.After(startWait)
	w, err := c.API.Workspace(ctx, id)
	for {
		if client.IsNotFound(err) {
			created, failed := c.createFirst(ctx, id, n, request)
			if !client.IsConflict(failed) {
				return created, failed
			}
			w, err = c.API.Workspace(ctx, id) // another request may have been faster
			if client.IsNotFound(err) {
				return sandbox{}, failed
			}
		}
		if err != nil {
			return sandbox{}, err
		}
		if !c.createdBy(w, request) {
			return sandbox{}, refuse(http.StatusConflict, "this Idempotency-Key has already created a sandbox with other options: repeat that request unchanged, or use a new key")
		}
		if labelsOf(w)[labelCreating] == "" {
			return c.open(ctx, w)
		}
		if err := c.awaitCreation(ctx, id, giveUp); err != nil {
			return sandbox{}, err
		}
		w, err = c.API.Workspace(ctx, id)
	}
}

// awaitCreation watches this server's state, since calls of the API would use up the caller's rate limit.
func (c *call) awaitCreation(ctx context.Context, id string, giveUp <-chan time.Time) error {
	for {
		select {
		case <-time.After(creationPoll):
		case <-giveUp:
			return refuse(http.StatusTooManyRequests, "an earlier request with this Idempotency-Key is still creating the sandbox: try again")
		case <-ctx.Done():
			return ctx.Err()
		}
		w, _ := fsm.WorkspaceStates.Get(c.host.State, c.Caller.Namespace+"/"+id)
		if !slices.ContainsFunc(w.Labels, func(l fsm.Label) bool { return l.Key == labelCreating }) {
			return nil
		}
	}
}

// requestPurpose keeps a label that was copied to another sandbox from opening.
func requestPurpose(id string) string { return "e2b request for " + id }

func (c *call) createdBy(w *client.Workspace, request string) bool {
	stored, ok := c.openText(requestPurpose(w.Name), labelsOf(w)[labelRequest])
	return ok && string(stored) == request && w.Owner == c.Caller.Principal
}

// createFirst creates a sandbox under a lease, and gives it the requested timeout once it is ready.
func (c *call) createFirst(ctx context.Context, id string, n *newSandbox, request string) (sandbox, error) {
	plan, err := c.plan(ctx, id, n)
	if err != nil {
		return sandbox{}, err
	}
	labels := *plan.Labels
	labels[labelRequest], err = c.sealText(ctx, requestPurpose(id), []byte(request))
	if err != nil {
		return sandbox{}, err
	}
	labels[labelCreating] = "true"
	requested := plan.WorkspaceOptions
	plan.WorkspaceOptions = leased(requested)

	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), creationTimeout)
	defer cancel()
	if _, err := c.launch(ctx, plan); err != nil {
		return sandbox{}, err
	}
	w, err := c.markReady(ctx, id, requested)
	if err != nil {
		return sandbox{}, err // it may have taken effect, and otherwise the lease ends the sandbox
	}
	return c.open(ctx, w)
}
