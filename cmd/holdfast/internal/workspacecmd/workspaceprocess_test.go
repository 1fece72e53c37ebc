package workspacecmd

import (
	"context"
	"strings"
	"testing"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

func TestExecSaysWhyAWorkspaceWaits(t *testing.T) {
	for state, want := range map[string]string{"queued": "holdfast: workspace dev waits: node a is cordoned\n", "running": ""} {
		var screen strings.Builder
		asked := make(chan struct{})
		stop := tellWhyWorkspaceWaits(t.Context(), &cli.App{Err: &screen}, 0, func(context.Context) (*client.Workspace, error) {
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
