package imagebuild

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"

	"holdfast/client"
)

// cutSession is a server that dies while a command runs.
type cutSession struct{}

func (cutSession) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{StatusCode: http.StatusOK, Body: io.NopCloser(strings.NewReader("{}\n{"))}, nil
}

func TestStepStartsAgainIfItsServerIsLost(t *testing.T) {
	api, err := client.NewWithTransport(client.Config{Addrs: []string{"server.invalid:1"}}, cutSession{})
	if err != nil {
		t.Fatal(err)
	}
	defer api.Close()
	b := &Builder{api: api, log: io.Discard, workspace: &workspace{name: "build"}}
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	if err := b.exec(ctx, client.ExecRequest{}); !client.IsUnavailable(err) || !b.interrupted(ctx, err) {
		t.Errorf("the step does not start again after %v", err)
	}
	cancel()
	if err := b.exec(ctx, client.ExecRequest{}); b.interrupted(ctx, err) {
		t.Errorf("a cancelled step starts again after %v", err)
	}
}
