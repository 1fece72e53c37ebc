package deploy

import (
	"archive/tar"
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
)

// sharedGVisor is where the manual says to unpack gVisor, wherever holdfast itself is installed.
const sharedGVisor = "/usr/local/lib/holdfast/gvisor"

// gvisorDirs lists where a node that runs an executable would look for gVisor.
func gvisorDirs(executable string) []string {
	if target, err := filepath.EvalSymlinks(executable); err == nil {
		executable = target
	}
	beside := filepath.Dir(executable)
	dirs := []string{filepath.Join(beside, "gvisor"), filepath.Join(beside, "..", "lib", "holdfast", "gvisor")}
	// Any other executable may be of another release or architecture.
	if self, _ := os.Executable(); executable == self {
		dirs = append(dirs, sharedGVisor)
	}
	return dirs
}

// readGVisor packs the gVisor that is installed for an executable, and returns nil if there is none.
func readGVisor(executable string) (*binary, error) {
	for _, dir := range gvisorDirs(executable) {
		if _, err := os.Stat(filepath.Join(dir, "runsc")); err != nil {
			continue
		}
		var content bytes.Buffer
		archive := tar.NewWriter(&content)
		if err := archive.AddFS(os.DirFS(dir)); err != nil {
			return nil, fmt.Errorf("read %s: %w", dir, err)
		}
		err := archive.Close()
		return newBinary(content.Bytes()), err
	}
	return nil, nil
}

const noGVisorNote = "gVisor was not uploaded, because it is not installed beside the binary; " +
	"for --runtime gvisor, unpack this release's holdfast-gvisor archive into /usr/local/lib/holdfast on the host"

// installGVisor takes effect when the node next starts.
func (m *machine) installGVisor(ctx context.Context) error {
	gvisor := m.binary.gvisor
	leftToWorker := m.server == nil && m.spec.hasSeparateWorker() && (m.isServer() || m.HasWorker)
	if leftToWorker {
		return nil
	}
	if gvisor == nil {
		if !slices.Contains(m.notes, noGVisorNote) {
			m.notes = append(m.notes, noGVisorNote)
		}
		return nil
	}
	if gvisor.checksum == m.GVisor {
		return nil
	}
	if err := m.upload(ctx, gvisor, "gvisor"); err != nil {
		return fmt.Errorf("install gVisor: %w", err)
	}
	m.GVisor = gvisor.checksum
	return nil
}
