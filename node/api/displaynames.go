package api

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/pipeline"
)

func init() {
	addRoutes(func(s *server) {
		register(s, operation{
			id: "list-names", access: forSignedIn, method: http.MethodGet, path: "/v1/names", tag: "cluster", rate: pipeline.RateFollowUp, repeated: []string{"id"},
			summary:     "Look up the names of nodes and tokens",
			description: "Returns display names for owners and nodes. It leaves out a name that several nodes share, and the tokens of namespaces whose tasks the caller cannot list.",
		}, s.listNames)
	})
}

type namesInput struct {
	IDs []string `query:"id,explode" maxItems:"100" doc:"A node's ID, or token:ID"`
}

func (s *server) listNames(_ context.Context, c *call, in *namesInput) (*reply[client.Names], error) {
	names := map[string]string{}
	for _, principal := range in.IDs {
		id, isToken := strings.CutPrefix(principal, "token:")
		t, _ := fsm.FindToken(s.host.State, id)
		if !isToken || t.Name == "" {
			continue
		}
		if home := t.TermsOrZero().Namespace; home == "" || s.pipe.Check(c.Caller, "list-tasks", pipeline.Resource{Namespace: home}) == nil {
			names[principal] = t.Name
		}
	}
	nodes, bearers := s.host.State.Nodes(), map[string]int{}
	for _, n := range nodes {
		if !n.Removed {
			bearers[n.Name]++
		}
	}
	for _, n := range nodes {
		if n.Name != "" && bearers[n.Name] <= 1 && slices.Contains(in.IDs, string(n.ID)) {
			names[string(n.ID)] = n.Name
		}
	}
	return &reply[client.Names]{Body: client.Names{Names: names}}, nil
}
