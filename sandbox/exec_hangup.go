package sandbox

import (
	"context"

	"holdfast/sandbox/internal/linux"
)

// CloseStdout makes the command's further writes to its standard output fail, unless that is a terminal.
func (p *Process) CloseStdout() {
	if !p.terminal {
		p.outputs[0].Close()
	}
}

// HangUp closes the command's streams. Only a command in a terminal gets a signal, which is SIGHUP.
func (p *Process) HangUp() {
	p.stdin.Close()
	linux.CloseFiles(p.outputs)
}

// awaitOutputs is for Command.AwaitOutputs, once the command has exited.
func (p *Process) awaitOutputs(copied func()) {
	p.stdin.Close()
	stop := context.AfterFunc(p.ctx, p.HangUp)
	defer stop()
	copied()
}
