package api

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/identity"
)

// Actions on other users' sessions; everyone may list and revoke their own.
const (
	listAllSessions  = "list-all-sessions"
	revokeAnySession = "revoke-any-session"
)

func init() {
	addRoutes(func(s *server) {
		problems := []string{client.CodeNotFound, client.CodeConflict, client.CodeUnavailable, client.CodeStepUpRequired}
		register(s, operation{
			id: "list-users", access: forAuditor, method: http.MethodGet, path: "/v1/users", tag: "users", summary: "List users",
			description: "Returns the users without their credentials.",
		}, s.listUsers)
		register(s, operation{
			id: "create-user", access: forAdmin, method: http.MethodPost, path: "/v1/users", tag: "users", summary: "Create a user",
			mutation: true, status: http.StatusCreated, body: client.UserRequest{}, problems: problems,
			description: "Takes the user's name, role, password and groups.",
		}, s.createUser)
		register(s, operation{
			id: "update-user", access: forAdmin, method: http.MethodPatch, path: "/v1/users/{name}", tag: "users", summary: "Change, disable or reset a user",
			mutation: true, body: client.UserUpdate{}, problems: problems,
			description: "Changes only the fields that the body sets.",
		}, s.updateUser)
		register(s, operation{
			id: "delete-user", access: forAdmin, method: http.MethodDelete, path: "/v1/users/{name}", tag: "users", summary: "Delete a user",
			mutation: true, status: http.StatusNoContent, problems: problems,
			description: "Also ends the user's sessions.",
		}, s.deleteUser)
		s.pipe.Define(listAllSessions, forAuditor)
		s.pipe.Define(revokeAnySession, forAdmin)
		register(s, operation{
			id: "list-sessions", access: forSignedIn, method: http.MethodGet, path: "/v1/sessions", tag: "users", summary: "List sessions",
			description: "Listing another user's sessions needs the action list-all-sessions.",
		}, s.listSessions)
		register(s, operation{
			id: "revoke-session", access: forSignedIn, method: http.MethodDelete, path: "/v1/sessions/{id}", tag: "users", summary: "Revoke a session",
			mutation: true, status: http.StatusNoContent, problems: problems,
			description: "Revoking another user's session needs the action revoke-any-session.",
		}, s.revokeSession)
	})
}

func (s *server) listUsers(ctx context.Context, _ *call, in *readInput) (*reply[client.UserList], error) {
	fresh, err := s.barrier(ctx, in.ReadParams)
	if err != nil {
		return nil, err
	}
	users := []client.User{}
	for u := range fsm.Users.Scan(s.host.State, "", "") {
		users = append(users, identity.Feature.Of(s.host).Describe(u))
	}
	return &reply[client.UserList]{fresh, client.UserList{Users: users}}, nil
}

func (s *server) createUser(ctx context.Context, c *call, in *bodyInput) (*reply[client.User], error) {
	var req client.UserRequest
	if p := decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	c.target = fmt.Sprintf("%.100s %.64s", req.Name, req.Role)
	u, err := identity.Feature.Of(s.host).CreateUser(ctx, c.Caller, req)
	return &reply[client.User]{Body: u}, err
}

type updateUserInput struct {
	Name    string `path:"name" maxLength:"128"`
	RawBody []byte `contentType:"application/json"`
}

func (s *server) updateUser(ctx context.Context, c *call, in *updateUserInput) (*reply[client.User], error) {
	var req client.UserUpdate
	if p := decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	recorded := req
	if req.Password != nil {
		recorded.Password = new("reset")
	}
	change, _ := json.Marshal(recorded) // strings and booleans always encode
	c.target = fmt.Sprintf("%s %.300s", in.Name, change)
	u, err := identity.Feature.Of(s.host).UpdateUser(ctx, c.Caller, in.Name, req)
	return &reply[client.User]{Body: u}, err
}

type userPath struct {
	Name string `path:"name" maxLength:"128"`
}

func (s *server) deleteUser(ctx context.Context, c *call, in *userPath) (*emptyOutput, error) {
	c.target = in.Name
	return &emptyOutput{}, identity.Feature.Of(s.host).DeleteUser(ctx, c.Caller, in.Name)
}

type listSessionsInput struct {
	ReadParams
	User string `query:"user" maxLength:"128" doc:"Only this user's sessions"`
}

func (s *server) listSessions(ctx context.Context, c *call, in *listSessionsInput) (*reply[client.SessionList], error) {
	fresh, err := s.barrier(ctx, in.ReadParams)
	if err != nil {
		return nil, err
	}
	svc, user := identity.Feature.Of(s.host), identity.Normalize(in.User)
	if denied := s.pipe.Check(c.Caller, listAllSessions, c.route()); denied != nil {
		self, err := svc.Self(c.Caller)
		if err != nil && user == "" { // an API token has no sessions of its own
			return &reply[client.SessionList]{fresh, client.SessionList{Sessions: []client.SessionInfo{}}}, nil
		}
		if err != nil || user != "" && user != self.Name {
			s.pipe.Denied(c.Caller, listAllSessions, user, client.CodeForbidden)
			return nil, denied
		}
		user = self.Name
	}
	sessions, err := svc.Sessions(c.Caller, user)
	return &reply[client.SessionList]{fresh, client.SessionList{Sessions: sessions}}, err
}

func (s *server) revokeSession(ctx context.Context, c *call, in *revokeInput) (*emptyOutput, error) {
	if _, err := s.barrier(ctx, ReadParams{}); err != nil {
		return nil, err
	}
	svc := identity.Feature.Of(s.host)
	session, found := fsm.Sessions.Get(s.host.State, in.ID)
	self, err := svc.Self(c.Caller)
	own := err == nil && self.Name == session.User
	if !found || !own && s.pipe.Check(c.Caller, revokeAnySession, c.route()) != nil {
		return nil, newProblem(client.CodeNotFound, "no such session: see 'holdfast session list'")
	}
	c.target = session.ID + " " + session.User
	if !own {
		if err := svc.RequireStepUp(c.Caller); err != nil {
			return nil, err
		}
	}
	return &emptyOutput{}, svc.Revoke(ctx, c.Caller, session.ID)
}
