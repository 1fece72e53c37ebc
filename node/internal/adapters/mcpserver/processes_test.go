package mcpserver

import (
	"net/http"
	"strings"
	"testing"
)

func TestProcessOfAnUnreachableWorkspace(t *testing.T) {
	r := newRetryRig(t)
	r.useAPI(t, func(w http.ResponseWriter, req *http.Request) {
		<-req.Context().Done()
		w.WriteHeader(http.StatusServiceUnavailable)
	})
	_, err := r.getProcess(r.ctx, processArgs{workspaceArgs: workspaceArgs{Workspace: "w"}, Process: "p", WaitSeconds: 1})
	if err == nil || !strings.Contains(err.Error(), "workspace w did not respond") {
		t.Errorf("got %v", err)
	}
}
