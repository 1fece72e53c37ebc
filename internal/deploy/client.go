package deploy

import (
	"bytes"
	"context"
	"debug/buildinfo"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
)

const (
	clientName    = "holdfast-client"
	installClient = "install " + clientName
	noClientNote  = "its " + clientName + " was kept, because none of the new build is beside the binary; nodes work without it"
)

// isClient reports whether an executable is holdfast-client, which cannot run a node.
func isClient(content []byte) bool {
	info, err := buildinfo.Read(bytes.NewReader(content))
	return err == nil && slices.ContainsFunc(info.Settings, func(s debug.BuildSetting) bool {
		return s.Key == "-tags" && slices.Contains(strings.Split(s.Value, ","), "clientonly")
	})
}

// readClient returns the holdfast-client beside an executable, or nil if that is missing or of another build.
// An executable contains the checksum of its own client.
func readClient(executable string, content []byte) (*binary, error) {
	if target, err := filepath.EvalSymlinks(executable); err == nil {
		executable = target
	}
	found, err := os.ReadFile(filepath.Join(filepath.Dir(executable), clientName))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	client := newBinary(found)
	if !bytes.Contains(content, []byte(client.checksum)) {
		return nil, nil
	}
	return client, nil
}

// ownsClient is false for a separate worker, which shares its server's, and for a later generation that keeps its binary.
func (m *machine) ownsClient() bool {
	return m.binary != nil && (m.server == nil || m.generation > 0 && !m.isFinishing())
}

func (m *machine) lacksClient() bool {
	return m.ownsClient() && m.binary.client != nil && m.binary.client.checksum != m.Client
}

// bringClient needs no restart, since a node looks for the client at each job. An upgrade calls
// it when it can no longer be rolled back.
func (m *machine) bringClient(ctx context.Context) error {
	if !m.lacksClient() {
		return nil
	}
	if err := m.upload(ctx, m.binary.client, "client"); err != nil {
		return fmt.Errorf("install %s, which the node can do without: %w", clientName, err)
	}
	m.Client = m.binary.client.checksum
	return nil
}

// planClient names the client only where it is all that an upgrade has to do.
func (m *machine) planClient() {
	if m.lacksClient() && len(m.actions) == 0 {
		m.actions = []string{installClient}
	}
	if m.ownsClient() && m.outdated() && m.binary.client == nil && m.Client != "" {
		m.notes = append(m.notes, noClientNote)
	}
}
