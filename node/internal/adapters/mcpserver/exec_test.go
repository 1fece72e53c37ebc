package mcpserver

import (
	"encoding/json"
	"net/http"
	"testing"

	"holdfast/client"
	"holdfast/node/internal/lib/inprocess"
	"holdfast/node/internal/work/sessions"
)

func TestCommandThatAStopEndsIsAnError(t *testing.T) {
	for message, failed := range map[string]bool{"": false, sessions.StopNote: true} {
		serve := func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", "application/x-ndjson")
			_ = json.NewEncoder(w).Encode(client.ExecOutput{Result: &client.ExecResult{Reason: "exit", Message: message}})
		}
		api, err := client.NewWithTransport(client.Config{Addrs: []string{"this-server:0"}}, inprocess.Transport(serve))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(api.Close)
		c := &call{Client: api}
		report, err := c.execWorkspace(t.Context(), execArgs{workspaceArgs: workspaceArgs{Workspace: "w"}})
		if err != nil || c.failed != failed || report.Message != message {
			t.Errorf("%q: failed is %v, with %+v, %v", message, c.failed, report, err)
		}
	}
}
