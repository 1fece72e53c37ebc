package workspacecmd

import (
	"strings"
	"testing"

	"holdfast/client"
)

func TestListMarksAWorkspaceThatHasYetToStart(t *testing.T) {
	if note := noteOf(&client.Workspace{State: "running", Phase: "starting"}); !strings.Contains(note, "starting") {
		t.Errorf("while it starts: %q", note)
	}
	if note := noteOf(&client.Workspace{State: "running", Phase: "running"}); note != "" {
		t.Errorf("while it runs: %q", note)
	}
}
