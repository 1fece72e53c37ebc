package sandbox

import (
	"crypto/sha256"
	"debug/elf"
	"errors"
	"fmt"
	"io"
	"os"
)

// AgentProgram is a build of holdfast that a guest runs as its PID 1. A memory image maps the
// program's file, and so can be restored only with the same content.
type AgentProgram struct {
	// Path is a file of mode 0755 on the host.
	Path string
	// Digest is the SHA-256 of the file, in hex.
	Digest string
}

// agentSource is the file from which the agent of new guests is copied.
var agentSource = "/proc/self/exe"

// Program returns the agent of the guests that Start starts. It is empty until Try has succeeded.
func (g *GVisor) Program() AgentProgram {
	if !g.worked.Load() {
		return AgentProgram{}
	}
	return g.program
}

// Program returns the guest's agent, which its memory images need.
func (g *Guest) Program() AgentProgram { return g.program }

// provideProgram makes the agent's file, unless guests already use it.
func (g *GVisor) provideProgram(name string) error {
	if _, err := os.Stat(name); err == nil && g.worked.Load() {
		return nil
	}
	err := g.copyProgram(name)
	if err != nil {
		_ = os.Remove(name) // a part must not pass for the whole
	}
	return err
}

// copyProgram makes the file that guests run as their agent. The program's own file can
// be replaced by an upgrade, and cannot be mounted from then on.
func (g *GVisor) copyProgram(name string) error {
	source, err := os.Open(agentSource)
	if err != nil {
		return err
	}
	defer source.Close()
	program, err := elf.NewFile(source)
	if err != nil {
		return err
	}
	if program.Section(".interp") != nil {
		return errors.New("this program is linked dynamically, so it cannot be a sandbox's agent: build it with 'make build'")
	}
	_ = os.Remove(name) // left by a crash
	file, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o700)
	if err != nil {
		return fmt.Errorf("copy this program: %w", err)
	}
	sum := sha256.New()
	_, err = io.Copy(io.MultiWriter(file, sum), source)
	if !g.worked.Load() {
		g.program = AgentProgram{Path: name, Digest: fmt.Sprintf("%x", sum.Sum(nil))}
	}
	if err := errors.Join(err, file.Chmod(0o755), file.Close()); err != nil {
		return fmt.Errorf("copy this program: %w", err)
	}
	return nil
}
