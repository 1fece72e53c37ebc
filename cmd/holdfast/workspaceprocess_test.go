package main

import (
	"context"
	"strings"
	"testing"

	"holdfast/client"
)

func TestExecSaysWhyAWorkspaceWaits(t *testing.T) {
	for state, want := range map[string]string{"queued": "holdfast: workspace dev waits: node a is cordoned\n", "running": ""} {
		var screen strings.Builder
		asked := make(chan struct{})
		stop := (&app{err: &screen}).tellWhyWorkspaceWaits(t.Context(), 0, func(context.Context) (*client.Workspace, error) {
			close(asked)
			return &client.Workspace{Name: "dev", State: state, Waiting: "node a is cordoned"}, nil
		})
		<-asked
		stop()
		if screen.String() != want {
			t.Errorf("%s: got %q, want %q", state, screen.String(), want)
		}
	}
}
