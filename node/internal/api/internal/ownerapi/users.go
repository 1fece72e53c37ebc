package ownerapi

import (
	"context"
	"fmt"
	"net/http"

	"holdfast/client"
	"holdfast/node/internal/api/internal/core"
	"holdfast/node/internal/security/identity"
	"holdfast/node/internal/work/handover"
)

type userPath struct {
	Name string `path:"name" maxLength:"128"`
}

func (in *userPath) owner() client.LeftoverQuery {
	return client.LeftoverQuery{Owner: "user:" + in.Name}
}

type revokeAccessInput struct {
	Name    string `path:"name" maxLength:"128"`
	RawBody []byte `contentType:"application/json"`
}

func (s *Routes) registerUsers(server *core.Server) {
	// The dashboard calls the first two routes. Stored roles and scopes name their actions.
	core.Register(server, core.Operation{
		ID: "list-leftovers", Access: core.ForAuditor, Method: http.MethodGet, Path: "/v1/users/{name}/leftovers", Tag: "users",
		Summary:     "List what a user leaves behind",
		Description: "Returns all that a user and the tokens that they issued own, in all namespaces. The user may have been deleted.",
		Problems:    []string{client.CodeUnavailable},
	}, func(ctx context.Context, c *core.Call, in *userPath) (*leftoversReply, error) {
		return s.list(ctx, c, in.owner())
	})
	core.Register(server, core.Operation{
		ID: "stop-user-leftovers", Access: core.ForAdmin, Method: http.MethodPost, Path: "/v1/users/{name}/leftovers/stop", Tag: "users",
		Summary:     "Stop what a user leaves behind",
		Description: "Revokes the tokens and invitations, pauses the schedules, cancels the jobs and tasks, and stops the workspaces. No files are deleted.",
		Mutation:    true, Long: true, Problems: []string{client.CodeUnavailable, client.CodeStepUpRequired},
		Unwatched: true, // the caller may be revoking their own token
	}, func(ctx context.Context, c *core.Call, in *userPath) (*leftoversReply, error) {
		return s.stop(ctx, c, in.owner())
	})
	core.Register(server, core.Operation{
		ID: "revoke-user-access", Access: core.ForAdmin, Method: http.MethodPost, Path: "/v1/users/{name}/revoke-access", Tag: "users",
		Summary:     "End a user's sessions and personal tokens",
		Description: "With keys, also the tokens and invitations that they issued. Their work goes on, and they can sign in again.",
		Mutation:    true, Long: true, Body: client.AccessRevocation{}, Problems: []string{client.CodeNotFound, client.CodeUnavailable, client.CodeStepUpRequired},
		Unwatched: true, // likewise
	}, s.revokeAccess)
}

func (s *Routes) revokeAccess(ctx context.Context, c *core.Call, in *revokeAccessInput) (*leftoversReply, error) {
	var req client.AccessRevocation
	if p := core.Decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	name := identity.Normalize(in.Name)
	c.Target = name
	if err := s.Refresh(ctx); err != nil {
		return nil, err
	}
	ended, err := handover.RevokeAccess(ctx, s.host, c.Caller, name, req.Keys)
	if err != nil {
		return nil, err
	}
	c.Target = fmt.Sprintf("%s %v", name, ended.Counts)
	return s.reply(ended), nil
}
