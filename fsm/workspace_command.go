package fsm

import (
	"errors"
	"fmt"
	"slices"
)

const (
	// MaxCommandOutputBytes bounds CommandResult.Output.
	MaxCommandOutputBytes = 8 << 10
	// MaxCommandMessageBytes bounds CommandResult.Message.
	MaxCommandMessageBytes = 1 << 10

	specKeyOneCommand = 471
	// lostExitCode stands for a command that has none, as in holdfast run.
	lostExitCode = 125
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
	// Incomplete fails the command whatever its exit code.
	Incomplete bool `cbor:"600,keyasint,omitempty"`
}

func (c *RecordCommand) featureLevel() uint32 { return levelIf(c.Incomplete, CommandRecordLevel) }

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
	if r.Code != OK || w.State.Command != nil || w.commandIsOver() {
		return r
	}
	result := c.Result
	result.Task = w.Task
	w.State.Command = &result
	WorkspaceStates.Put(tx, w.State)
	if result.ExitCode == 0 && !c.Incomplete {
		tx.putCommand(w, Succeeded, result)
	} else {
		tx.putCommand(w, Failed, result)
	}
	return Result{}
})

// StartCommand records that a workspace's current attempt has started its command.
type StartCommand struct {
	By      WorkspaceAttempt `cbor:"1,keyasint"`
	Process string           `cbor:"2,keyasint"`
}

func (c *StartCommand) validate() error { return validateText("process", c.Process, 1, maxNameBytes) }

// CmdStartCommand applies StartCommand. The first process stays. It may follow a stop of the
// workspace, which has ended the record of a command that had not started.
var CmdStartCommand = DefineCommand(161, "start_command", CommandRecordLevel, func(tx *Tx, c *StartCommand) Result {
	w, r := c.By.find(tx)
	if r.Code == OK && w.Command.Result.Process == "" {
		tx.putCommand(w, Running, CommandResult{Process: c.Process})
	}
	return r
})

func (r WorkspaceRecord) commandIsOver() bool {
	return r.Command.State.Terminal() && r.Command.Result.Process != ""
}

// putCommand does nothing for a workspace without a TaskCommand.
func (m *machine) putCommand(w WorkspaceRecord, state TaskState, result CommandResult) {
	if w.Command.Task == 0 {
		return
	}
	if excess := len(result.Output) - MaxTailBytes; excess > 0 {
		result.Output = slices.Clone(result.Output[excess:])
		result.Truncated = true
	}
	TaskCommands.Put(m, TaskCommand{Task: w.Command.Task, State: state, Result: result})
}

// trackCommand gives a workspace's new task its row in TaskCommands, and returns WorkspaceState.CommandTask.
// old is zero for a new workspace.
func (m *machine) trackCommand(old WorkspaceRecord, id TaskID, spec []byte) TaskID {
	first := old.State.CommandTask
	switch {
	case m.cluster.Level < CommandRecordLevel:
		return 0
	case specField(spec, specKeyOneCommand) == nil:
		m.abandonCommand(old, Failed, "its workspace was restarted with other options")
		return 0
	case old.Task == 0:
		TaskCommands.Put(m, TaskCommand{Task: id, State: Queued})
		return id
	case first != 0:
		TaskCommands.Put(m, TaskCommand{Task: id, First: first})
	}
	return first
}

// abandonCommand ends the record of a command that will never report a result, as Failed or Cancelled.
func (m *machine) abandonCommand(w WorkspaceRecord, state TaskState, why string) {
	if !w.Command.Pending() {
		return
	}
	result := CommandResult{Process: w.Command.Result.Process, ExitCode: lostExitCode, Reason: "lost", Message: "the command has no result, because " + why}
	if state == Cancelled {
		result.Reason = "cancelled"
	}
	m.putCommand(w, state, result)
}

// loseRunningCommand is for a workspace that goes on without its processes.
func (m *machine) loseRunningCommand(w WorkspaceRecord) {
	if w.Command.State == Running {
		m.abandonCommand(w, Failed, "its sandbox was interrupted")
	}
}

// settleCommand follows the end of a workspace's attempt or task. A command in a memory image is only paused.
func (m *machine) settleCommand(t *task) {
	if _, tracked := m.commandOf(t); !tracked {
		return
	}
	w, _ := m.findWorkspace(m.workspaceOf(t).Key())
	paused := w.Command.State == Running && w.ResumableImage() != ""
	switch {
	case w.Task != t.id || paused:
	case t.state == Queued:
		m.loseRunningCommand(w)
	case t.state == Cancelled:
		m.abandonCommand(w, Cancelled, "its task was cancelled")
	case t.result != nil && t.result.Message != "":
		m.abandonCommand(w, Failed, "its workspace stopped: "+t.result.Message)
	default:
		m.abandonCommand(w, Failed, "its workspace stopped")
	}
}
