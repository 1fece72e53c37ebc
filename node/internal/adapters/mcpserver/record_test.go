package mcpserver

import (
	"testing"

	"holdfast/fsm"
)

func TestRecordCutInACharacterIsText(t *testing.T) {
	var command commandRecord
	command.State = fsm.Succeeded
	command.Result = fsm.CommandResult{Output: []byte("██ 100%")[1:], Truncated: true}
	const want = "█ 100%"
	if p, err := new(call).readCommandOutput(outputArgs{}, command); err != nil || p.Content != want {
		t.Errorf("read_output gives %+v, %v", p, err)
	}
	if got := string(keptOutput(&command.Result).data); got != want {
		t.Errorf("get_task gives %q", got)
	}
	command.Result.Truncated = false
	if p, err := new(call).readCommandOutput(outputArgs{}, command); err != nil || !p.Base64 {
		t.Errorf("binary output that was not cut gives %+v, %v", p, err)
	}
}
