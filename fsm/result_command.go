package fsm

// TaskCommand is the record of the command for which a workspace with Spec.OneCommand was created.
// It is stored, archived and deleted with that workspace's first task.
type TaskCommand struct {
	Task TaskID `cbor:"1,keyasint"`
	// First is the only other field in the row of a later task of the workspace. That task has the record.
	First TaskID `cbor:"2,keyasint,omitempty"`

	// State is Queued until the command has started. Once a started command has ended, nothing changes.
	State TaskState `cbor:"3,keyasint,omitempty"`
	// Result has its Process from the start, and at most MaxTailBytes of output.
	Result CommandResult `cbor:"4,keyasint,omitzero"`
}

// TaskCommands has a row for each task of such a workspace, unless that is from before its level.
var TaskCommands = DefineTable(Table[TaskCommand]{
	Name: "task_commands", Section: 160, Level: CommandRecordLevel, Backup: BackupReplace,
	Key: func(c TaskCommand) string { return c.Task.String() },
})

// Pending reports whether the command has yet to start or to end.
func (c TaskCommand) Pending() bool { return c.State == Queued || c.State == Running }

func (m *machine) commandOf(t *task) (TaskCommand, bool) {
	if !t.shape.IsWorkspace() {
		return TaskCommand{}, false
	}
	return TaskCommands.Get(m, t.id.String())
}

// awaitsCommand reports whether a task's record may still change. On gVisor, a command can outlast its first task.
func (m *machine) awaitsCommand(t *task) bool {
	c, _ := m.commandOf(t)
	return c.Pending()
}

func (m *machine) forgetCommand(t *task) {
	if _, has := m.commandOf(t); has {
		TaskCommands.Delete(m, t.id.String())
	}
}
