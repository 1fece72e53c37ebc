package api

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/grade"
	"holdfast/node/internal/pipeline"
)

// accessProblems are those of a change to a namespace, role or token.
var accessProblems = []string{client.CodeNotFound, client.CodeConflict, client.CodeUnavailable}

func init() {
	addRoutes(func(s *server) {
		register(s, operation{
			id: "list-namespaces", access: forSignedIn, method: http.MethodGet, path: "/v1/namespaces", tag: "namespaces",
			summary: "List the namespaces in which the caller has a role", problems: []string{client.CodeUnavailable, client.CodeStaleTooOld},
			description: "Returns each namespace with its quota.",
		}, s.listNamespaces)
		register(s, operation{
			id: "create-namespace", access: forAdmin, method: http.MethodPost, path: "/v1/namespaces", tag: "namespaces", status: http.StatusCreated,
			summary: "Create a namespace", mutation: true, body: client.NamespaceRequest{}, problems: accessProblems,
			description: "Takes the namespace's name and an optional quota.",
		}, s.createNamespace)
		register(s, operation{
			id: "set-namespace-quota", access: forAdmin, method: http.MethodPut, path: "/v1/namespaces/{name}/quota", tag: "namespaces",
			summary: "Replace a namespace's quota", mutation: true, body: client.Quota{}, problems: accessProblems,
			description: "A limit that the body omits is removed.",
		}, s.setQuota)
		register(s, operation{
			id: "delete-namespace", access: forAdmin, method: http.MethodDelete, path: "/v1/namespaces/{name}", tag: "namespaces", status: http.StatusNoContent,
			summary: "Delete an empty namespace", description: "Also deletes its tokens, role bindings and finished tasks.", mutation: true, problems: accessProblems,
		}, s.deleteNamespace)
	})
}

type labelInput struct {
	Keyed
	Name string `path:"name" maxLength:"63"`
}

type labelBodyInput struct {
	Keyed
	Name    string `path:"name" maxLength:"63"`
	RawBody []byte `contentType:"application/json"`
}

func (s *server) namespaceView(n fsm.Namespace) client.Namespace {
	return client.Namespace{
		Name: n.Name, CreatedAt: optionalTime(n.CreatedAt), Quota: client.Quota(n.Quota), Usage: client.NamespaceUsage(s.host.State.NamespaceUsage(n.Name)),
	}
}

func (s *server) listNamespaces(ctx context.Context, c *call, in *readInput) (*reply[client.NamespaceList], error) {
	fresh, err := s.barrier(ctx, in.ReadParams)
	if err != nil {
		return nil, err
	}
	list := client.NamespaceList{Namespaces: []client.Namespace{}}
	// With roles that await a second factor, so that a first sign-in finds its namespace.
	roles := pipeline.Caller{Roles: slices.Concat(c.Roles, c.Dormant)}
	if n, _ := fsm.FindNamespace(s.host.State, fsm.DefaultNamespace); roles.Reaches(n.Name) {
		list.Namespaces = append(list.Namespaces, s.namespaceView(n))
	}
	for n := range fsm.Namespaces.Scan(s.host.State, "", "") {
		if n.Name != fsm.DefaultNamespace && roles.Reaches(n.Name) {
			list.Namespaces = append(list.Namespaces, s.namespaceView(n))
		}
	}
	return &reply[client.NamespaceList]{fresh, list}, nil
}

func (s *server) createNamespace(ctx context.Context, c *call, in *bodyInput) (*reply[client.Namespace], error) {
	var req client.NamespaceRequest
	if p := decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	if grade.Reserved(req.Name) {
		return nil, invalidAt("body.name", "is reserved for the security grade: choose another name")
	}
	return s.putNamespace(ctx, c, in.Key, fsm.PutNamespace{Name: req.Name, Quota: fsm.Quota(req.Quota)})
}

func (s *server) setQuota(ctx context.Context, c *call, in *labelBodyInput) (*reply[client.Namespace], error) {
	var quota client.Quota
	if p := decode(in.RawBody, &quota); p != nil {
		return nil, p
	}
	return s.putNamespace(ctx, c, in.Key, fsm.PutNamespace{Name: in.Name, Quota: fsm.Quota(quota), Update: true})
}

func (s *server) putNamespace(ctx context.Context, c *call, key string, cmd fsm.PutNamespace) (*reply[client.Namespace], error) {
	if err := fsm.ValidateNamespace(cmd.Name); err != nil {
		return nil, newProblem(client.CodeInvalid, "%s", err)
	}
	c.target = cmd.Name
	index, _, err := s.proposeChange(ctx, c, fsm.CmdPutNamespace, key, cmd)
	n, _ := fsm.FindNamespace(s.host.State, cmd.Name)
	n.Quota = cmd.Quota // this node may not have applied it yet
	return &reply[client.Namespace]{Freshness{Index: index}, s.namespaceView(n)}, err
}

func (s *server) deleteNamespace(ctx context.Context, c *call, in *labelInput) (*emptyOutput, error) {
	c.target = in.Name
	index, _, err := s.proposeChange(ctx, c, fsm.CmdDeleteNamespace, in.Key, fsm.DeleteNamespace{Name: in.Name})
	return &emptyOutput{Freshness{Index: index}}, err
}

// whyQueued says why a task of a shape has not started.
func (s *server) whyQueued(shape *fsm.Shape) string {
	if s.exceedsQuota(shape) {
		return fmt.Sprintf("it would exceed the CPU or memory quota of namespace %s", fsm.NamespaceName(shape.Namespace))
	}
	return s.cfg.Backend.Waits(shape)
}

func (s *server) exceedsQuota(shape *fsm.Shape) bool {
	n, _ := fsm.FindNamespace(s.host.State, fsm.NamespaceName(shape.Namespace))
	return n.Quota.Headroom(s.host.State.NamespaceUsage(n.Name), shape) == 0
}
