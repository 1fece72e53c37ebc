package api

import (
	"context"
	"net/http"

	"holdfast/client"
	"holdfast/node/internal/alerts"
)

func init() {
	addRoutes(func(s *server) {
		register(s, operation{
			id: "list-alerts", access: forAuditor, method: http.MethodGet, path: "/v1/alerts", tag: "cluster",
			summary: "List recent alerts and the alert rules", problems: []string{client.CodeUnavailable, client.CodeStaleTooOld},
			description: "The rules include the built-in ones, as the settings changed them.",
		}, s.listAlerts)
		register(s, operation{
			id: "test-alerts", access: forAdmin, method: http.MethodPost, path: "/v1/alerts/test", tag: "cluster",
			summary: "Send a test alert", mutation: true, body: client.AlertTest{}, problems: []string{client.CodeUnavailable, client.CodeNotFound},
			description: "Sends the alert to the named sink, or to every sink if the body is {}.",
		}, s.testAlerts)
	})
}

func (s *server) listAlerts(ctx context.Context, _ *call, in *readInput) (*reply[client.AlertList], error) {
	fresh, err := s.barrier(ctx, in.ReadParams)
	return &reply[client.AlertList]{fresh, alerts.List(s.host.State)}, err
}

func (s *server) testAlerts(ctx context.Context, c *call, in *bodyInput) (*reply[client.Alert], error) {
	var req client.AlertTest
	if p := decode(in.RawBody, &req); p != nil {
		return nil, p
	}
	c.target = req.Sink
	fresh, err := s.barrier(ctx, ReadParams{})
	if err != nil {
		return nil, err
	}
	alert, err := alerts.Feature.Of(s.host).Test(ctx, req.Sink)
	return &reply[client.Alert]{fresh, alert}, err
}
