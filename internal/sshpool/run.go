package sshpool

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/pkg/sftp"
	"golang.org/x/crypto/ssh"
)

const maxOutput = 16 << 20 // bytes kept per stream

// ExitError is a remote command that failed. Stderr is untrusted text.
type ExitError struct {
	Code   int
	Stderr string
}

func (e *ExitError) Error() string { return cmp.Or(e.Stderr, fmt.Sprint("exit status ", e.Code)) }

// Runner runs a command with the given standard input and returns its standard output.
type Runner func(ctx context.Context, stdin string, argv ...string) (string, error)

type cappedBuffer []byte

func (b *cappedBuffer) Write(p []byte) (int, error) {
	*b = append(*b, p[:min(len(p), maxOutput-len(*b))]...)
	return len(p), nil
}

// Run is a Runner for the login user, whose shell must be POSIX-compatible.
// Arguments arrive unchanged. Other users can see them, so pass secrets on stdin.
func (h *Host) Run(ctx context.Context, stdin string, argv ...string) (string, error) {
	command := "exec"
	for _, arg := range argv {
		command += " '" + strings.ReplaceAll(arg, "'", `'\''`) + "'"
	}
	var stdout, stderr cappedBuffer
	err := h.use(ctx, func(client *ssh.Client) error {
		session, err := client.NewSession()
		if err != nil {
			return err
		}
		defer session.Close()
		session.Stdin, session.Stdout, session.Stderr = strings.NewReader(stdin), &stdout, &stderr
		return session.Run(command)
	})
	if exit, ok := errors.AsType[*ssh.ExitError](err); ok {
		err = &ExitError{exit.ExitStatus(), strings.TrimSpace(string(stderr))}
	} else if _, ok := errors.AsType[*ssh.ExitMissingError](err); ok || err == io.EOF {
		err = fmt.Errorf("lost the connection to %s", h.addr())
	}
	return string(stdout), err
}

// use runs f, which may open one session. Cancellation closes the whole
// connection, because sshd keeps a session open until its command exits.
func (h *Host) use(ctx context.Context, f func(*ssh.Client) error) error {
	select {
	case h.sessions <- struct{}{}:
		defer func() { <-h.sessions }()
	case <-ctx.Done():
		return ctx.Err()
	}
	client, err := h.connect(ctx)
	if err != nil {
		return err
	}
	stop := context.AfterFunc(ctx, func() { h.drop(client) })
	err = f(client)
	if !stop() {
		h.drop(client) // before the next call can pick it up
		return ctx.Err()
	}
	return err
}

// Upload writes a file over SFTP as the login user.
func (h *Host) Upload(ctx context.Context, path string, content io.Reader) error {
	return h.use(ctx, func(client *ssh.Client) error {
		files, err := sftp.NewClient(client)
		if err != nil {
			return fmt.Errorf("start SFTP (is the subsystem enabled in sshd_config?): %w", err)
		}
		defer files.Close()
		f, err := files.Create(path)
		if err != nil {
			return err
		}
		_, err = f.ReadFromWithConcurrency(content, 0)
		return errors.Join(err, f.Close())
	})
}

// Sudo returns a Runner for root. If sudo needs a password, it first tries the
// one that was entered for the same user name on another host.
func (h *Host) Sudo(ctx context.Context) (Runner, error) {
	try := func(input string, flags ...string) (Runner, error) {
		run := func(ctx context.Context, stdin string, argv ...string) (string, error) {
			// With -k, sudo always consumes the password, so the command never sees it.
			return h.Run(ctx, input+stdin, slices.Concat([]string{"sudo", "-k"}, flags, []string{"--"}, argv)...)
		}
		if _, err := run(ctx, "", "true"); err != nil {
			return nil, fmt.Errorf("%s cannot become root: log in as root, allow sudo without a password, or enter it on a terminal (%w)", h.user, err)
		}
		return run, nil
	}
	p := h.pool
	run, err := try("", "-n")
	if exit, ok := errors.AsType[*ExitError](err); !ok || exit.Code != 1 || p.opt.Password == nil {
		return run, err
	}
	p.promptMu.Lock()
	password := p.sudoPasswords[h.user]
	p.promptMu.Unlock()
	for i := range passwordTries {
		if i > 0 || password == "" {
			if password, err = h.nextSudoPassword(password); err != nil {
				return nil, err
			}
		}
		if run, err = try(password+"\n", "-S", "-p", ""); err == nil {
			break
		}
	}
	return run, err
}

// nextSudoPassword prompts, unless the user has meanwhile replaced the rejected password.
func (h *Host) nextSudoPassword(rejected string) (password string, err error) {
	p := h.pool
	p.promptMu.Lock()
	defer p.promptMu.Unlock()
	if p.sudoPasswords[h.user] == rejected {
		p.sudoPasswords[h.user], err = p.opt.Password(fmt.Sprintf("sudo password for %s on %s (also tried on the other hosts)", h.user, h.alias))
	}
	return p.sudoPasswords[h.user], err
}
