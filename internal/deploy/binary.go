package deploy

import (
	"bytes"
	"context"
	"crypto/sha256"
	"debug/elf"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/pkg/sftp"
)

type binary struct {
	content  []byte
	checksum string
	gvisor   *binary // a tar, or nil
	client   *binary // its holdfast-client, or nil
}

func newBinary(content []byte) *binary {
	return &binary{content: content, checksum: fmt.Sprintf("%x", sha256.Sum256(content))}
}

// Binaries are Linux executables, keyed by the output of uname -m.
type Binaries map[string]*binary

// ReadBinaries loads at most one executable per architecture.
func ReadBinaries(paths []string) (Binaries, error) {
	all := Binaries{}
	for _, path := range paths {
		content, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		arch := ""
		if f, err := elf.NewFile(bytes.NewReader(content)); err == nil {
			arch = map[elf.Machine]string{elf.EM_X86_64: "x86_64", elf.EM_AARCH64: "aarch64"}[f.Machine]
		}
		if arch == "" {
			return nil, fmt.Errorf("%s is not a Linux executable for amd64 or arm64: pass one with --binary", path)
		}
		if isClient(content) {
			return nil, fmt.Errorf("%s is %s, which cannot run a node: pass holdfast with --binary, and its client is installed too", path, clientName)
		}
		if all[arch] != nil {
			return nil, fmt.Errorf("%s is a second binary for %s", path, arch)
		}
		all[arch] = newBinary(content)
		if all[arch].gvisor, err = readGVisor(path); err != nil {
			return nil, err
		}
		if all[arch].client, err = readClient(path, content); err != nil {
			return nil, err
		}
	}
	return all, nil
}

func (m *machine) requireBinary() error {
	if m.binary == nil {
		return fmt.Errorf("no binary for %s: pass one with --binary", m.arch)
	}
	return nil
}

func (m *machine) current() bool { return m.binary != nil && m.Installed == m.binary.checksum }

// stage puts the binary beside the installed one, and checks that it runs and accepts config.
func (m *machine) stage(ctx context.Context, config string) error {
	if err := m.stageBinary(ctx, config); err != nil {
		return err
	}
	return m.installGVisor(ctx)
}

// stageBinary is stage without gVisor, which the running node would begin to use.
func (m *machine) stageBinary(ctx context.Context, config string) error {
	suffix := ".new"
	if m.current() {
		suffix = ""
	} else if m.Staged != m.binary.checksum {
		if err := m.upload(ctx, m.binary, "stage"); err != nil {
			return fmt.Errorf("upload the binary: %w", err)
		}
	}
	if _, err := m.output(ctx, config, "validate", suffix); err != nil {
		return err
	}
	if err := m.updateUnit(ctx); err != nil {
		return fmt.Errorf("update the systemd unit: %w", err)
	}
	return nil
}

// upload gives a file and its checksum to an action of the remote script.
func (m *machine) upload(ctx context.Context, file *binary, action string) error {
	dir, err := m.ssh.Run(ctx, "", "mktemp", "-d", "/var/tmp/holdfast-upload.XXXXXXXX")
	if err != nil {
		return err
	}
	dir = strings.TrimSpace(dir)
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		_, _ = m.ssh.Run(ctx, "", "rm", "-fd", "--", dir+"/holdfast", dir) // a leftover only takes space
	}()
	if err := m.ssh.Upload(ctx, dir+"/holdfast", &uploadProgress{m: m, content: file.content}); errors.As(err, new(*sftp.StatusError)) {
		return fmt.Errorf("check the free space in /var/tmp: %w", err) // SFTP does not give the cause
	} else if err != nil {
		return err
	}
	return m.do(ctx, action, dir+"/holdfast", file.checksum)
}

// uploadProgress reads a file for a host and reports each quarter.
type uploadProgress struct {
	m       *machine
	content []byte
	sent    int
}

func (u *uploadProgress) Read(p []byte) (int, error) {
	content := u.content
	if u.sent == len(content) {
		return 0, io.EOF
	}
	u.m.progress(fmt.Sprintf("uploading %d MiB: %d%%", len(content)>>20, 4*u.sent/len(content)*25))
	n := copy(p, content[u.sent:])
	u.sent += n
	return n, nil
}
