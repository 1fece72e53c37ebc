package fsm

import (
	"errors"
	"fmt"
)

const (
	// MaxCommandOutputBytes bounds CommandResult.Output.
	MaxCommandOutputBytes = 8 << 10
	// MaxCommandMessageBytes bounds CommandResult.Message.
	MaxCommandMessageBytes = 1 << 10
)

// CommandResult is how the command of a workspace with Spec.OneCommand ended. It outlasts the
// sandbox, so that the workspace need not run until somebody has asked.
type CommandResult struct {
	Task      TaskID `cbor:"1,keyasint,omitempty"` // the workspace's at the time; set by the state
	Process   string `cbor:"2,keyasint"`
	ExitCode  int32  `cbor:"3,keyasint,omitempty"`
	Reason    string `cbor:"4,keyasint,omitempty"`
	Message   string `cbor:"5,keyasint,omitempty"`
	Output    []byte `cbor:"6,keyasint,omitempty"` // the end of stdout and stderr together
	Truncated bool   `cbor:"7,keyasint,omitempty"`
}

// RecordCommand stores a CommandResult for a workspace's current attempt.
type RecordCommand struct {
	By     WorkspaceAttempt `cbor:"1,keyasint"`
	Result CommandResult    `cbor:"2,keyasint"`
}

func (c *RecordCommand) validate() error {
	r := c.Result
	if len(r.Output) > MaxCommandOutputBytes || len(r.Message) > MaxCommandMessageBytes {
		return fmt.Errorf("a command's result has at most %d bytes of output, and %d of message", MaxCommandOutputBytes, MaxCommandMessageBytes)
	}
	return errors.Join(validateText("process", r.Process, 1, maxNameBytes), validateText("reason", r.Reason, 0, maxNameBytes))
}

// CmdRecordCommand applies RecordCommand. The first result stays.
var CmdRecordCommand = DefineCommand(72, "record_command", OneCommandLevel, func(tx *Tx, c *RecordCommand) Result {
	w, r := c.By.find(tx)
	if r.Code != OK || w.State.Command != nil {
		return r
	}
	result := c.Result
	result.Task = w.Task
	w.State.Command = &result
	WorkspaceStates.Put(tx, w.State)
	return Result{}
})
