package workspaceapi

import (
	"cmp"
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/api/internal/core"
	"holdfast/node/internal/display"
	"holdfast/node/internal/pipeline"
	"holdfast/node/internal/problem"
	"holdfast/node/internal/taskspec"
)

// builtInTemplates have the names that E2B's SDKs ask for by default. Without an
// image they need no registry, and offer the node's own programs.
var builtInTemplates = map[string]client.TaskSpec{
	"base":                {},
	"code-interpreter-v1": {Resources: client.Resources{MemoryBytes: 1 << 30}},
}

func (s *Routes) registerTemplates() {
	core.Register(s.Server, WorkspaceRoute(core.Operation{
		ID: "create-template", Access: core.ForSubmitter, Method: http.MethodPost, Path: "/v1/templates", Status: http.StatusCreated,
		Summary: "Create a template", Mutation: true, Long: true, Body: client.TemplateRequest{}, Problems: []string{client.CodeGrantDenied},
		Description: "A template grants nothing: the policy is asked for each caller that uses it. One with an image or a start command is first tried in a sandbox. Replacing a built-in template needs an operator.",
	}), s.createTemplate)
	core.Register(s.Server, WorkspaceRoute(core.Operation{
		ID: "list-templates", Access: core.ForViewer, Method: http.MethodGet, Path: "/v1/templates",
		Summary: "List templates", Description: "Includes the built-in templates that the namespace has not replaced.",
	}), s.listTemplates)
	core.Register(s.Server, WorkspaceRoute(core.Operation{
		ID: "delete-template", Access: ForOwnerOrOperator, Method: http.MethodDelete, Path: "/v1/templates/{name}", Status: http.StatusNoContent,
		Summary: "Delete a template", Description: "Its save, and the workspaces made from it, remain.", Mutation: true,
	}), s.deleteTemplate)
}

func showTemplate(t fsm.Template) (client.Template, error) {
	out := client.Template{Name: t.Name, Namespace: t.Namespace, Owner: t.Owner, Save: t.Save, CreatedAt: display.OptionalTime(t.CreatedAt), PublicPorts: t.PublicPorts}
	err := json.Unmarshal(t.Spec, &out.Spec)
	return out, err
}

// savedSpec returns the spec with which a save was made, if the caller may read the save.
func (s *Routes) savedSpec(c *pipeline.Caller, save fsm.WorkspaceSave) (*client.TaskSpec, error) {
	if err := s.Pipe.Check(c, readWorkspaceAction, pipeline.Resource{Kind: "save", Name: save.Name, Owner: save.Owner}); err != nil {
		return nil, err
	}
	if len(save.Spec) == 0 {
		return &client.TaskSpec{}, nil
	}
	var stored fsm.Spec
	err := fsm.Unmarshal(save.Spec, &stored)
	spec := taskspec.Show(&stored)
	spec.Name, spec.Command, spec.Inputs, spec.Secrets = "", nil, nil, nil
	if stored.Durable && stored.Shape.DiskBytes == 0 {
		spec.DiskBytes = 0 // it had the default size; naming that would reserve it
	}
	return spec, err
}

func (s *Routes) createTemplate(ctx context.Context, c *core.Call, in *core.BodyInput) (*core.Reply[client.Template], error) {
	var req client.TemplateRequest
	if p := core.Decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	c.Target = c.Namespace + "/" + req.Name
	// Everybody in the namespace gets these without asking for them.
	if _, builtIn := builtInTemplates[req.Name]; builtIn && s.Pipe.Check(c.Caller, "delete-template", pipeline.Resource{Kind: "template"}) != nil {
		return nil, problem.New(client.CodeForbidden, "only an operator may replace the built-in template %s: choose another name", req.Name)
	}
	t, spec := fsm.Template{Namespace: c.Namespace, Name: req.Name, Owner: c.Principal, Save: req.Save, PublicPorts: req.PublicPorts}, cmp.Or(req.Spec, &client.TaskSpec{})
	if len(spec.Inputs)+len(spec.Secrets) > 0 {
		return nil, problem.InvalidAt("body.spec", "a template has no inputs or inline secrets: use a save for files, and stored secrets")
	}
	if req.Save != "" {
		if _, err := s.Barrier(ctx, core.ReadParams{}); err != nil {
			return nil, err
		}
		save, ok := fsm.WorkspaceSaves.Get(s.Host.State, c.Namespace+"/"+req.Save)
		if !ok {
			return nil, problem.New(client.CodeNotFound, "save %.70q does not exist: make one with holdfast workspace save NAME --name SAVE", req.Save)
		}
		// The template opens these files to the whole namespace.
		if err := s.authorizeOwned(c, readWorkspaceAction, saveResource(save)); err != nil {
			return nil, err
		}
		changes, _ := json.Marshal(spec) // it was just decoded
		var err error
		if spec, err = s.savedSpec(c.Caller, save); err == nil {
			err = json.Unmarshal(changes, spec)
		}
		if t.Blob = save.Blob; err != nil {
			return nil, err
		}
	}
	if req.Replace {
		if err := s.Pipe.Check(c.Caller, "delete-template", pipeline.Resource{Kind: "template", Name: t.Name, Owner: t.Owner}); err != nil {
			return nil, err
		}
	}
	t.Spec, _ = json.Marshal(spec) // it was just decoded
	trial, p := newLaunch("template", c.Principal, client.WorkspaceStart{})
	if p == nil {
		p = s.describeLaunch(c, trial, spec)
	}
	if p != nil {
		return nil, p
	}
	_, exists := fsm.Templates.Get(s.Host.State, c.Target)
	var notice string
	if !exists || req.Replace { // otherwise this is refused below, or is a retry
		if notice, p = s.tryTemplate(ctx, c, t, trial.Spec); p != nil {
			return nil, p
		}
	}
	kind, body := fsm.CmdCreateTemplate, any(t)
	if req.Replace && (exists || s.Host.State.RequireLevel(4, "").Code == fsm.OK) {
		anyOwner := s.Pipe.Check(c.Caller, "delete-template", pipeline.Resource{Kind: "template"}) == nil
		kind, body = fsm.CmdReplaceTemplate, fsm.ReplaceTemplate{Template: t, AnyOwner: anyOwner}
	}
	index, _, err := s.ProposeChange(ctx, c, kind, in.Key, body)
	if err != nil {
		return nil, err
	}
	t.CreatedAt = s.Now().UnixNano()
	out, err := showTemplate(t)
	out.Notice = notice
	out.HostsNotice = s.hostsNotice(trial.Spec)
	return &core.Reply[client.Template]{Freshness: core.Freshness{Index: index}, Body: out}, err
}

func (s *Routes) listTemplates(ctx context.Context, c *core.Call, in *core.ReadInput) (*core.Reply[client.TemplateList], error) {
	fresh, err := s.Barrier(ctx, in.ReadParams)
	if err != nil {
		return nil, err
	}
	byName := map[string]client.Template{}
	for name, spec := range builtInTemplates {
		byName[name] = client.Template{Name: name, Namespace: c.Namespace, Spec: spec}
	}
	for _, t := range fsm.Templates.List(s.Host.State, c.Namespace+"/") {
		if byName[t.Name], err = showTemplate(t); err != nil {
			return nil, err
		}
	}
	list := slices.SortedFunc(maps.Values(byName), func(a, b client.Template) int { return strings.Compare(a.Name, b.Name) })
	return &core.Reply[client.TemplateList]{Freshness: fresh, Body: client.TemplateList{Templates: list}}, nil
}

type deleteTemplateInput struct {
	core.Keyed
	Name string `path:"name" maxLength:"63"`
}

func (s *Routes) deleteTemplate(ctx context.Context, c *core.Call, in *deleteTemplateInput) (*core.Freshness, error) {
	c.Target = c.Namespace + "/" + in.Name
	cmd := fsm.DeleteTemplate{Namespace: c.Namespace, Name: in.Name}
	if s.Pipe.Check(c.Caller, c.Op.ID, pipeline.Resource{Kind: "template"}) != nil {
		cmd.Owner = c.Principal
	}
	if t, ok := fsm.Templates.Get(s.Host.State, c.Target); ok {
		if err := s.Pipe.Check(c.Caller, c.Op.ID, pipeline.Resource{Kind: "template", Name: t.Name, Owner: t.Owner}); err != nil {
			return nil, err
		}
	}
	index, _, err := s.ProposeChange(ctx, c, fsm.CmdDeleteTemplate, in.Key, cmd)
	return &core.Freshness{Index: index}, err
}

// resolveTemplate returns the files and spec that a name stands for. The caller's own
// save comes before a template, so that nobody else can put something in its place.
func (s *Routes) resolveTemplate(ctx context.Context, c *pipeline.Caller, name string) (req resolvedTemplate, err error) {
	if err := s.Pipe.Authorize(c, "create-workspace", pipeline.Resource{Name: name}); err != nil {
		return req, err
	}
	if _, err := s.Barrier(ctx, core.ReadParams{}); err != nil {
		return req, err
	}
	name = strings.TrimSuffix(name, ":default") // the tag that E2B implies
	view := s.Host.State.View()
	save, isSave := fsm.WorkspaceSaves.Get(view, c.Namespace+"/"+name)
	t, isTemplate := fsm.Templates.Get(view, c.Namespace+"/"+name)
	spec, builtIn := builtInTemplates[name]
	switch {
	case isSave && (save.Owner == c.Principal || !isTemplate && !builtIn):
		req.FromSave = name
		req.author, req.createdAt = save.Owner, save.CreatedAt
		req.Spec, err = s.savedSpec(c, save)
	case isTemplate:
		if save, _ := fsm.WorkspaceSaves.Get(view, c.Namespace+"/"+t.Save); save.Blob != t.Blob {
			return req, pipeline.Errorf(client.CodeConflict, "the save %q of template %q was deleted: create the template again", t.Save, name)
		}
		req.From, req.Spec, req.publicPorts = t.Blob, &client.TaskSpec{}, t.PublicPorts
		req.author, req.createdAt = t.Owner, t.CreatedAt
		err = json.Unmarshal(t.Spec, req.Spec)
	case builtIn:
		req.Spec = &spec
	default:
		err = pipeline.Errorf(client.CodeNotFound, "template %.70q does not exist: see holdfast template list, or create it with holdfast template create", name)
	}
	return req, err
}
