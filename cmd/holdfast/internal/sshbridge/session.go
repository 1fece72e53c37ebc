package sshbridge

import (
	"context"
	"fmt"
	"math"
	"sync"
	"unicode/utf8"

	"golang.org/x/crypto/ssh"

	"holdfast/client"
)

const (
	// SFTPCommand is the subcommand of holdfast that serves SFTP inside a sandbox.
	SFTPCommand = "sftp-server"
	// On both runtimes a command is started by holdfast, from a read-only mount, so this is
	// holdfast whatever the image has.
	sandboxProgram = "/proc/self/exe"

	// shellScript starts in the home directory, because scp sends "~/name" as "name". The
	// shell is not a login shell, whose /etc/profile would replace the image's PATH.
	shellScript = `cd 2>&-; export SHELL="${SHELL:-$(command -v bash || echo /bin/sh)}"; exec "$SHELL" "$@"`

	exitUnknownCommand = 2   // of holdfast
	exitSSHFailed      = 255 // of ssh, when the command's own status is unknown
)

// session is a channel that runs one command (RFC 4254, section 6).
type session struct {
	*Bridge
	channel ssh.Channel
	request client.ExecRequest       // does not change once it has a Command
	sizes   chan client.TerminalSize // holds the latest
}

func (b *Bridge) serveSession(ctx context.Context, opening ssh.NewChannel) {
	channel, requests, err := opening.Accept()
	if err != nil {
		return
	}
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s := &session{Bridge: b, channel: channel, sizes: make(chan client.TerminalSize, 1)}
	s.request.Env = map[string]string{}
	for r := range requests {
		started := s.request.Command != nil
		accepted := false
		if r.Type == "window-change" {
			accepted = s.resize(r.Payload)
		} else if !started {
			accepted = s.prepare(r)
		}
		if !accepted {
			b.explainRefusal(r.Type)
		}
		_ = r.Reply(accepted, nil)
		if !started && s.request.Command != nil {
			running.Go(func() { s.run(ctx) })
		}
	}
}

// prepare adds a request to s.request, and reports whether it could.
func (s *session) prepare(r *ssh.Request) bool {
	var first struct {
		Text string
		Rest []byte `ssh:"rest"`
	}
	if r.Type != "shell" && ssh.Unmarshal(r.Payload, &first) != nil {
		return false
	}
	switch r.Type {
	case "env":
		var value struct{ Text string }
		if ssh.Unmarshal(first.Rest, &value) != nil {
			return false
		}
		s.request.Env[first.Text] = value.Text
	case "pty-req":
		size, ok := terminalSize(first.Rest)
		if !ok {
			return false
		}
		s.request.Terminal = &size
		s.request.Env["TERM"] = first.Text
	case "shell":
		s.request.Command = []string{"/bin/sh", "-c", shellScript, "ssh"}
	case "exec":
		if !utf8.ValidString(first.Text) { // JSON would change it
			s.Warn("the command must be UTF-8")
			return false
		}
		s.request.Command = []string{"/bin/sh", "-c", shellScript, "ssh", "-c", first.Text}
	case "subsystem":
		if first.Text != "sftp" {
			s.Warn("the only subsystem is sftp")
			return false
		}
		s.request.Command = []string{sandboxProgram, SFTPCommand}
		s.request.Env["GOMAXPROCS"] = "2" // threads count against the sandbox's process limit
	default:
		return false
	}
	return true
}

func terminalSize(payload []byte) (client.TerminalSize, bool) {
	var size struct {
		Columns, Rows uint32
		Rest          []byte `ssh:"rest"`
	}
	err := ssh.Unmarshal(payload, &size)
	return client.TerminalSize{Rows: uint16(min(size.Rows, math.MaxUint16)), Columns: uint16(min(size.Columns, math.MaxUint16))}, err == nil
}

func (s *session) resize(payload []byte) bool {
	size, ok := terminalSize(payload)
	if !ok || s.request.Terminal == nil {
		return false
	}
	select {
	case <-s.sizes:
	default:
	}
	s.sizes <- size
	return true
}

func (s *session) run(ctx context.Context) {
	defer s.channel.Close()
	status := s.execute(ctx)
	_ = s.channel.CloseWrite()
	_, _ = s.channel.SendRequest("exit-status", false, ssh.Marshal(struct{ Status uint32 }{uint32(status)}))
}

func (s *session) execute(ctx context.Context) (status int) {
	streams := &client.ExecStreams{Stdin: s.channel, Stdout: s.channel, Stderr: s.channel.Stderr(), Resize: s.sizes, Started: s.tell}
	result, err := s.Exec(ctx, s.request, streams)
	if err != nil {
		s.tell(err.Error())
		return exitSSHFailed
	}
	s.tell(result.Message)
	if result.Reason == "lost" {
		return exitSSHFailed
	}
	if s.request.Command[0] == sandboxProgram && result.ExitCode == exitUnknownCommand {
		s.tell("the workspace was started by a release without SFTP: upgrade its node and restart it without its processes, or use rsync or scp -O")
	}
	return result.ExitCode
}

// tell writes to the session's stderr. That of the bridge is closed if ssh shares its connection.
func (s *session) tell(text string) {
	if text != "" {
		fmt.Fprintf(s.channel.Stderr(), "holdfast: %s\r\n", text) // the terminal may be in raw mode
	}
}
