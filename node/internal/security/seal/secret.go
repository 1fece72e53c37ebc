package seal

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"holdfast/internal/sealed"
	"holdfast/node/internal/lib/readonly"
)

const (
	credentialName = "holdfast-seal" // in systemd's $CREDENTIALS_DIRECTORY
	maxSecretBytes = 64 << 10
	commandTimeout = 30 * time.Second // enough for a KMS client's own retries
)

// Source says where a directory's secret comes from. With neither field set it
// is a passphrase.
type Source struct {
	KeyFile string `json:"key_file,omitempty"`
	Command string `json:"command,omitempty"`
}

// Method names the kind of source.
func (s Source) Method() string {
	switch {
	case s.KeyFile != "":
		return "key-file"
	case s.Command != "":
		return "command"
	}
	return "passphrase"
}

func (s Source) read(ctx context.Context, passphrase func() (string, error)) (string, error) {
	switch {
	case s.KeyFile != "":
		return readSecret(s.KeyFile)
	case s.Command != "":
		return runCommand(ctx, s.Command)
	case passphrase == nil:
		return "", errors.New("no passphrase was given")
	}
	return passphrase()
}

// Unlock is what the operator offers to open a directory.
type Unlock struct {
	File       string // holds the secret or the recovery key; overrides the Source
	Passphrase func() (string, error)
}

func (u Unlock) read(ctx context.Context, s Source) (string, error) {
	if u.File != "" {
		return readSecret(u.File)
	}
	if dir := os.Getenv("CREDENTIALS_DIRECTORY"); dir != "" {
		if text, err := readSecret(filepath.Join(dir, credentialName)); !errors.Is(err, os.ErrNotExist) {
			return text, err
		}
	}
	return s.read(ctx, u.Passphrase)
}

// parseSecret treats everything but a generated key as a passphrase, so that a
// guessable key file still costs an argon2id run per guess.
func parseSecret(text string) (sealed.Secret, error) {
	text = strings.TrimSpace(strings.TrimPrefix(text, "\ufeff"))
	if key, err := sealed.ParseKey(text); err == nil {
		return key, nil
	}
	return sealed.FromPassphrase(text)
}

func readSecret(path string) (string, error) {
	f, err := os.Open(path)
	if err != nil {
		return "", err
	}
	defer func() { _ = f.Close() }()
	info, err := f.Stat()
	if err != nil {
		return "", err
	}
	// Group access is allowed because systemd's ACLs on credentials look like it.
	if mode := info.Mode(); mode.IsRegular() && mode.Perm()&0o007 != 0 && !readonly.Mounted(path) {
		return "", fmt.Errorf("%s is open to other users (mode %04o): chmod 600 it", path, mode.Perm())
	}
	var text boundedBuffer
	if _, err := io.Copy(&text, f); err != nil {
		return "", fmt.Errorf("%s: %w", path, err)
	}
	return string(text), nil
}

func runCommand(ctx context.Context, command string) (string, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, commandTimeout, fmt.Errorf("no result after %v", commandTimeout))
	defer cancel()
	var stdout, stderr boundedBuffer
	cmd := exec.CommandContext(ctx, "/bin/sh", "-c", command)
	cmd.Dir = "/" // a relative path must fail when sealing, not at the next start
	cmd.Stdout, cmd.Stderr, cmd.WaitDelay = &stdout, &stderr, time.Second
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	if err := cmd.Run(); err != nil {
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		return "", fmt.Errorf("the seal command failed: %w (standard error: %.500q)", err, bytes.TrimSpace(stderr))
	}
	return string(stdout), nil
}

type boundedBuffer []byte

func (b *boundedBuffer) Write(p []byte) (int, error) {
	if len(*b)+len(p) > maxSecretBytes {
		return 0, fmt.Errorf("more than %d bytes", maxSecretBytes)
	}
	*b = append(*b, p...)
	return len(p), nil
}
