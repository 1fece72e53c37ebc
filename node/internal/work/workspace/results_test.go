package workspace

import (
	"fmt"
	"testing"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/work/sessions"
)

func TestKilledProcessesDisplaceNoResult(t *testing.T) {
	overnight := sessions.EndedCommand{Process: "overnight", Result: &client.ExecResult{Reason: "exit"}}
	ended := []sessions.EndedCommand{overnight, overnight}
	for i := range 2 * fsm.MaxProcessResults {
		ended = append(ended, sessions.EndedCommand{Process: fmt.Sprint(i), Result: &client.ExecResult{Reason: "signal", Message: sessions.StopNote}})
	}
	got := chooseResults(ended)
	if len(got) != fsm.MaxProcessResults || got[15].Process != "overnight" || got[14].Process != "31" || got[14].Reason != "lost" {
		t.Errorf("got %+v", got)
	}
}
