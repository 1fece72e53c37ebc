package taskspec

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/lib/display"
	"holdfast/node/internal/lib/outbound"
	"holdfast/sandbox"
)

// The actions of 'holdfast forward', which a service outside the caller's job needs too.
const (
	ConnectPort     = "connect-port"
	ConnectTaskPort = "connect-task-port"
)

// parseService reads [NAME=]TARGET:PORT.
func parseService(text string) (fsm.Service, error) {
	name, rest, renamed := strings.Cut(text, "=")
	if !renamed {
		rest = name
	}
	target, digits, hasPort := strings.Cut(rest, ":")
	if !renamed {
		name = target
	}
	port, portErr := strconv.ParseUint(digits, 10, 16)
	host, hostErr := outbound.ParseTarget(name, 0)
	switch {
	case target == "" || !hasPort:
		return fsm.Service{}, fmt.Errorf("is %.100q, want [NAME=]TARGET:PORT, as in db:5432", text)
	case portErr != nil || port == 0:
		return fsm.Service{}, fmt.Errorf("has the port %.20q, want 1 to 65535", digits)
	case port == sandbox.ProxyPort:
		return fsm.Service{}, fmt.Errorf("port %d is every sandbox's own proxy: let the server listen on another", port)
	case hostErr != nil || strings.ContainsAny(name, ".:") || host.Host == "localhost":
		// A name with dots could pass for a host to which credentials are sent.
		return fsm.Service{}, fmt.Errorf("%.70q cannot be the service's host name: give it one that starts with a letter and has no dot, as in server=%.70s", name, rest)
	}
	return fsm.Service{Name: host.Host, Target: target, Port: uint16(port)}, nil
}

func convertServices(t *client.TaskSpec, spec *fsm.Spec, f *problem.Faults) {
	switch {
	case len(t.Services) == 0:
		return
	case len(t.Services) > fsm.MaxServices:
		f.Add("services", "has %d, at most %d", len(t.Services), fsm.MaxServices)
		return
	case spec.Network == fsm.NetworkNone:
		f.Add("network", "none cannot be combined with services")
	case coversSecretsDir(spec):
		f.Add("services", "the CA bundle in %s conflicts with a mount or the scratch directory", secretsFolder)
	}
	spec.Shape.HasServices = true
	for i, text := range t.Services {
		service, err := parseService(text)
		if slices.ContainsFunc(spec.Services, func(s fsm.Service) bool { return s.Name == service.Name && s.Target != service.Target }) {
			err = fmt.Errorf("the name %s stands for two targets", service.Name)
		}
		if err != nil {
			f.Add(fmt.Sprintf("services[%d]", i), "%v", err)
		} else if !slices.Contains(spec.Services, service) {
			spec.Services = append(spec.Services, service)
		}
	}
}

func showServices(spec *fsm.Spec, t *client.TaskSpec) {
	for _, s := range spec.Services {
		text := fmt.Sprintf("%s:%d", s.Target, s.Port)
		if s.Name != strings.ToLower(s.Target) {
			text = s.Name + "=" + text
		}
		t.Services = append(t.Services, text)
	}
}

// admitServices fixes the targets of a new spec's services, and checks that the caller may forward to them.
func (s *Admitter) admitServices(c *pipeline.Caller, spec *fsm.Spec, prefix string) *problem.Error {
	if len(spec.Services) == 0 {
		return nil
	}
	// The target may just have been created through another node. Barrier has its own timeout.
	if err := s.Host.Barrier(context.Background()); err != nil {
		return problem.From(err)
	}
	namespace := fsm.NamespaceName(spec.Shape.Namespace)
	spec.Services = slices.Clone(spec.Services)
	for i := range spec.Services {
		service, at := &spec.Services[i], fmt.Sprintf("%sservices[%d]", prefix, i)
		if namesHost(spec, service.Name) {
			return problem.InvalidAt(at, "%s is also an allowed host, or a credential's: give the service another name, as in server=%s:%d", service.Name, service.Target, service.Port)
		}
		stored := service.Bound()
		if service.Step || stored && spec.Workspace != "" {
			continue // a workspace can start without its service, whose connections are refused one by one
		}
		if !stored {
			if err := s.bindService(namespace, service); err != nil {
				return problem.InvalidAt(at, "%v", err)
			}
		}
		err := s.CheckService(c, namespace, *service)
		if errors.Is(err, ErrTargetGone) {
			return problem.InvalidAt(at, "%s, for which this was submitted, is gone: submit the work again", service.Target)
		} else if err != nil {
			p := problem.New(client.CodeGrantDenied, client.SeeErrors)
			p.Errors = []client.ProblemField{{Location: at, Message: "needs the right to forward to " + service.Target + ": " + problem.From(err).Detail}}
			return p
		}
	}
	return nil
}

// namesHost reports whether a spec's other grants have a host with a name.
func namesHost(spec *fsm.Spec, name string) bool {
	matches := func(text string) bool {
		p, _ := outbound.ParsePattern(text) // it has been checked
		return p.Host == name
	}
	return slices.ContainsFunc(spec.AllowHosts, matches) || slices.ContainsFunc(spec.Credentials, func(c fsm.Credential) bool { return matches(c.Host) })
}

// bindService finds what a target's name stands for now. Of a queued task, it takes the next attempt.
func (s *Admitter) bindService(namespace string, service *fsm.Service) error {
	if w, ok := s.Host.State.Workspace(namespace + "/" + service.Target); ok {
		service.CreatedAt = w.Original().CreatedAt
		return nil
	}
	id, _ := fsm.ParseTaskID(service.Target) // no task has the ID 0
	task, ok := s.Host.State.Task(id)
	if !ok || display.NamespaceOf(task) != namespace {
		return fmt.Errorf("namespace %s has no workspace or task %.70q, and it is no step of the same job: name a task by its ID, as in %s=t42:%d", namespace, service.Target, service.Name, service.Port)
	}
	var spec fsm.Spec
	if err := fsm.Unmarshal(task.SpecBytes, &spec); err != nil {
		return err
	}
	switch {
	case spec.Workspace != "":
		return fmt.Errorf("task %s runs a workspace: name that, as in %s=%s:%d", id, service.Name, spec.Workspace, service.Port)
	case task.Shape.Gang.Follows():
		return fmt.Errorf("task %s is a member of a gang, which others reach only at member 0: name %s", id, task.Shape.Gang.First)
	case task.State.Terminal():
		return fmt.Errorf("task %s has ended", id)
	case spec.Network == fsm.NetworkNone:
		return fmt.Errorf("task %s has no network", id)
	}
	service.Task, service.Attempt = id, presentAttempt(task)
	return nil
}

// presentAttempt is the one that runs, or the next of a queued task.
func presentAttempt(task *fsm.TaskView) uint32 {
	if task.State == fsm.Queued {
		return task.Attempt + 1
	}
	return task.Attempt
}

// RebindServices moves a stored spec's services to the present attempts of their tasks, and returns those
// that have changed. The spec must then be admitted again.
func (s *Admitter) RebindServices(spec *fsm.Spec) (changed []fsm.Service) {
	for i := range spec.Services {
		service := &spec.Services[i]
		target, _ := s.findTarget(fsm.NamespaceName(spec.Shape.Namespace), *service)
		if task := target.task; task != nil && !task.State.Terminal() && presentAttempt(task) != service.Attempt {
			service.Attempt = presentAttempt(task)
			changed = append(changed, *service)
		}
	}
	return changed
}

// ErrTargetGone means that a service's workspace was deleted, or that its task is no longer known.
var ErrTargetGone = errors.New("the service's target is gone")

// CheckService returns nil if a caller may forward to the workspace or task to which a service is bound.
// It does not ask whether that runs.
func (s *Admitter) CheckService(c *pipeline.Caller, namespace string, service fsm.Service) error {
	target, exists := s.findTarget(namespace, service)
	if !exists {
		return ErrTargetGone
	}
	if err := s.Host.Pipeline.Check(c, target.action, target.resource); err != nil {
		return err
	}
	if target.task != nil {
		return s.MayUseAccount(c, target.task)
	}
	if spec := target.workspace.Spec(); spec != nil {
		return s.holdsGrantsOf(c, target.workspace.Task, target.workspace.Owner, spec)
	}
	return nil
}

// serviceTarget is a task or a workspace, and what forwarding to it needs.
type serviceTarget struct {
	action    string
	resource  pipeline.Resource
	task      *fsm.TaskView
	workspace fsm.WorkspaceRecord
}

// findTarget finds no step.
func (s *Admitter) findTarget(namespace string, service fsm.Service) (serviceTarget, bool) {
	resource := pipeline.Resource{Name: service.Target, Namespace: namespace}
	if task, ok := s.Host.State.Task(service.Task); ok && display.NamespaceOf(task) == namespace {
		resource.Kind, resource.Owner = "task", task.Owner
		return serviceTarget{action: ConnectTaskPort, resource: resource, task: task}, true
	}
	w, ok := s.Host.State.Workspace(namespace + "/" + service.Target)
	resource.Kind, resource.Owner = "workspace", w.Owner
	return serviceTarget{action: ConnectPort, resource: resource, workspace: w}, ok && service.CreatedAt != 0 && w.Original().CreatedAt == service.CreatedAt
}
