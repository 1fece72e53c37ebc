package api

import (
	"context"
	"net/http"

	"holdfast/client"
	"holdfast/node/internal/activity"
	"holdfast/node/internal/pipeline"
	"holdfast/node/internal/ui"
)

func init() {
	addRoutes(func(s *server) {
		s.serveDashboard()
		register(s, operation{
			id: "get-activity", access: forViewer, method: http.MethodGet, path: "/v1/cluster/activity", tag: "cluster",
			summary:     "Recent queue depth, throughput, latency and elections",
			description: "Returns the samples that the responding server took.",
		}, func(context.Context, *call, *struct{}) (*reply[client.Activity], error) {
			return &reply[client.Activity]{Body: activity.Feature.Of(s.host).History()}, nil
		})
		register(s, operation{
			id: "list-permissions", access: forSignedIn, method: http.MethodGet, path: "/v1/auth/permissions", tag: "auth",
			summary:     "List the actions that the caller holds",
			description: "Returns the caller's actions in the request's namespace.",
		}, s.listPermissions)
	})
}

// serveDashboard mounts the static files, which are public and not part of the API.
func (s *server) serveDashboard() {
	op := &opState{metrics: s.metrics.of("dashboard")}
	for _, pattern := range []string{"GET /ui", "GET /ui/"} {
		s.public[pattern] = true
		s.mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			c := callOf(r.Context())
			c.op = op
			slot, p := s.guests.enter()
			if p != nil {
				c.refuse(p)
				return
			}
			defer slot.leave()
			ui.Serve(w, r)
		})
	}
}

func (s *server) listPermissions(_ context.Context, c *call, _ *struct{}) (*reply[client.Permissions], error) {
	out := client.Permissions{Namespace: c.Namespace}
	for _, action := range s.pipe.Actions() {
		if s.pipe.Check(c.Caller, action, pipeline.Resource{}) != nil {
			continue
		}
		if _, ownOnly := s.pipe.Decide(c.Caller, action, pipeline.Resource{}); ownOnly {
			action += pipeline.OwnSuffix
		}
		out.Actions = append(out.Actions, action)
	}
	return &reply[client.Permissions]{Body: out}, nil
}
