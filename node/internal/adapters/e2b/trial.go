package e2b

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/internal/imagebuild"
	"holdfast/node/internal/work/sessions"
)

const (
	// trialTimeout allows for pulling a large image.
	trialTimeout = 15 * time.Minute
	// trialQueueTimeout is how long a trial waits for a node that has capacity.
	trialQueueTimeout = 5 * time.Second
	// cleanUpTimeout is for what must happen although the caller has left.
	cleanUpTimeout = 5 * time.Second
)

// UnusableError says why no sandbox can start from a template.
type UnusableError struct{ Reason string }

func (e *UnusableError) Error() string { return e.Reason }

// NeedsTrial reports whether only a start can tell if a spec works.
func NeedsTrial(spec *client.TaskSpec) bool {
	return spec.Image != "" || spec.Env[StartVariable] != "" || spec.Env[ReadyVariable] != ""
}

// Try starts a sandbox from a template's spec and files, and deletes it again. It returns
// a warning, an *UnusableError, or another error if it could not find out.
func Try(ctx context.Context, api *client.Client, template string, spec client.TaskSpec, from string) (warning string, err error) {
	ctx, cancel := context.WithTimeout(ctx, trialTimeout)
	defer cancel()
	req := client.WorkspaceRequest{Name: "trial-" + strings.ToLower(rand.Text()[:12]), Spec: &spec, From: from}
	n := newSandbox{TemplateID: template, Timeout: new(int64(imagebuild.Lease.Seconds()))}
	if err := n.apply(&req); err != nil {
		return "", err
	}
	if _, err := api.CreateWorkspace(sessions.WithMergedSpec(ctx), req); err != nil {
		return "", err
	}
	defer discard(ctx, api, req.Name)
	stopRenewing := imagebuild.KeepAlive(api, req.Name)
	defer stopRenewing()
	w, err := awaitTrial(ctx, api, req.Name)
	if err != nil {
		return "", err
	}
	if w, err = setUp(ctx, api, w, &spec); err != nil {
		return "", err
	}
	if warning, err = tryPrograms(ctx, api, w, template); err != nil {
		return "", err
	}
	err = runStartCommand(ctx, api, w)
	if r, ok := errors.AsType[*refusal](err); ok {
		return "", &UnusableError{r.message}
	}
	return warning, err
}

func tryPrograms(ctx context.Context, api *client.Client, w *client.Workspace, template string) (warning string, err error) {
	failures := map[string]string{}
	for _, program := range []string{"/bin/sh", "/bin/bash", "python3"} {
		r, err := api.ExecWorkspace(ctx, w.Name, client.ExecRequest{
			Command: []string{program, "-c", "1"}, WorkDir: labelsOf(w)[labelDir], Timeout: client.Duration(setUpTimeout),
		}, nil)
		if err != nil {
			return "", err
		}
		if r.Reason == "start_failed" {
			failures[program] = r.Message
		}
	}
	switch {
	case failures["/bin/sh"] != "" && failures["/bin/bash"] != "":
		return "", &UnusableError{fmt.Sprintf("commands need a shell, and none starts in it (%s): choose another image or directory", failures["/bin/sh"])}
	case failures["python3"] != "" && template == "code-interpreter-v1":
		return "", &UnusableError{"the code interpreter needs python3, which it lacks: choose another image"}
	case failures["/bin/bash"] != "":
		return "the template has no /bin/bash, so commands from E2B's SDKs run in /bin/sh", nil
	}
	return "", nil
}

// awaitTrial waits for an image to be pulled, but not for other work to end.
func awaitTrial(ctx context.Context, api *client.Client, name string) (*client.Workspace, error) {
	for {
		limited, cancel := context.WithTimeout(ctx, trialQueueTimeout)
		w, failed := api.WaitWorkspace(limited, name)
		slow := limited.Err() != nil
		cancel()
		if failed == nil {
			return w, nil
		}
		w, err := api.Workspace(ctx, name)
		switch {
		case err != nil:
			return nil, err
		case w.State == "stopped":
			return nil, &UnusableError{"a sandbox did not start from it: " + w.Notice}
		case w.State == "queued" && w.Waiting != "":
			return nil, errors.New("no node can start it now: " + w.Waiting)
		case !slow:
			return nil, failed
		}
	}
}

// discard deletes a workspace whose name nobody has learnt, even if ctx has ended.
func discard(ctx context.Context, api *client.Client, name string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanUpTimeout)
	defer cancel()
	_ = api.DeleteWorkspace(ctx, name) // otherwise its deadline ends it
}
