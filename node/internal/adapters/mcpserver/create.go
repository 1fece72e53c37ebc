package mcpserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"reflect"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/storage/workcopy"
	"holdfast/node/internal/work/sessions"
	"holdfast/node/internal/work/taskspec"
)

type createArgs struct {
	workspaceArgs
	sandboxArgs
	From               string `json:"from,omitempty" jsonschema:"Start with the current files, image, limits, hosts and credentials of this workspace. Other arguments override them. Its own name restarts a stopped workspace. A save's digest works too"`
	Template           string `json:"template,omitempty" jsonschema:"Start with the files, image, limits and hosts of a template or named save, from template_list. Other arguments override them"`
	IdleTimeoutSeconds int    `json:"idle_timeout_seconds,omitempty" jsonschema:"Save and stop after this long without use; default 1800"`
}

// plan is what a sandbox is made from.
type plan struct {
	client.WorkspaceRequest
	later  []decodedFile // to write once it runs
	notice string

	omittedVolumes []client.VolumeMount // that its source writes
}

func (c *call) plan(ctx context.Context, a createArgs) (p plan, err error) {
	changes, err := a.spec()
	if err != nil {
		return p, err
	}
	wantsNoHosts := a.AllowHosts != nil && len(a.AllowHosts) == 0
	apply := func(base *client.WorkspaceRequest) error {
		if wantsNoHosts && a.From != "" { // ApplyChanges takes an empty list for an absent one
			base.Spec.AllowHosts = nil
		}
		if a.Services != nil && len(a.Services) == 0 {
			base.Spec.Services = nil
		}
		return taskspec.ApplyChanges(base.Spec, &changes)
	}
	unchanged := reflect.ValueOf(changes).IsZero() && len(a.Files) == 0
	switch {
	case a.Template != "" && a.From != "":
		err = errors.New("give either template or from")
	case a.Template != "":
		p.WorkspaceRequest, err = requestOf(ctx).Template(ctx, a.Template, apply)
	case a.From != "" && a.From == a.Workspace && unchanged:
		p.From = a.From // without a spec, a restart keeps the old one
		return p, nil
	case a.From != "":
		p.WorkspaceRequest, p.omittedVolumes, p.notice, err = requestOf(ctx).Source(ctx, a.Workspace, a.From, apply)
		p.InMemory = p.InMemory && a.DiskMiB == 0 && a.Runtime != client.RuntimeGVisor
	default:
		p.Spec = &changes
	}
	if err != nil {
		return p, err
	}
	if wantsNoHosts && len(p.Spec.AllowHosts) > 0 {
		p.notice = workcopy.JoinNotices(p.notice, "it has the template's hosts, which an empty allow_hosts does not clear: remove them from a workspace with workspace_hosts")
	}
	if wantsNoHosts && len(p.Spec.Credentials) > len(a.Credentials) {
		p.notice = workcopy.JoinNotices(p.notice, "it can still reach the hosts of the credentials that it inherits")
	}
	if wantsNoHosts && len(p.Spec.Services) > len(a.Services) {
		p.notice = workcopy.JoinNotices(p.notice, "it can still reach the services that it inherits: an empty list of services clears those")
	}
	p.later, err = c.addFiles(ctx, p.Spec, a.Files)
	return p, err
}

func (c *call) createWorkspace(ctx context.Context, a createArgs) (workspaceSummary, error) {
	p, err := c.plan(ctx, a)
	if err != nil {
		return workspaceSummary{}, err
	}
	p.Name = a.Workspace
	p.IdleTimeout = cmp.Or(client.Duration(seconds(a.IdleTimeoutSeconds)), p.IdleTimeout)
	options := sessions.OptionsOf(ctx)
	options.MergedSpec = !fsm.ValidDigest(a.From) // a digest's source may be unknown, and the server then checks what its files need
	created, err := c.CreateWorkspace(sessions.WithOptions(ctx, options), p.WorkspaceRequest, c.once...)
	if err != nil {
		return workspaceSummary{}, err
	}
	waiting, cancel := context.WithTimeout(ctx, defaultWait)
	defer cancel()
	w, err := c.WaitWorkspace(waiting, created.Name)
	if err != nil && waiting.Err() == nil {
		return workspaceSummary{}, err
	}
	w = cmp.Or(w, created)                           // it exists, and may still be queued
	if !strings.Contains(w.Notice, created.Notice) { // only the response to the creation says what it lacks
		w.Notice = workcopy.JoinNotices(created.Notice, w.Notice)
	}
	for _, volume := range p.omittedVolumes {
		p.notice = workcopy.JoinNotices(p.notice, "it does not inherit volume "+volume.Name+", which has one writer at a time")
	}
	w.Notice = workcopy.JoinNotices(p.notice, w.Notice)
	if err := c.write(ctx, w.Name, p.later); err != nil {
		return workspaceSummary{}, fmt.Errorf("workspace %s was created, but lacks files outside /work, which workspace_write_files can add: %w", w.Name, err)
	}
	return summarizeWorkspace(w), nil
}
