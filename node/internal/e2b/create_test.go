package e2b

import (
	"fmt"
	"net/http"
	"testing"
)

func TestSandboxThatFitsNoNodeIsNotSaidToWait(t *testing.T) {
	r := newRig(t)
	r.box.State, r.box.Waiting = "queued", "0 of 1 nodes fit"
	r.handle("GET /v1/workspaces/box/wait", func(*http.Request) any { return conflict })
	r.handle("DELETE /v1/workspaces/box", func(*http.Request) any { return struct{}{} })
	c := &call{Request: r.request}
	_, err := c.awaitNew(t.Context(), &r.box, nil, false)
	r.expect(fmt.Sprint(err), "was not created: 0 of 1 nodes fit")
	r.expect(fmt.Sprint(r.calls), "DELETE")
}
