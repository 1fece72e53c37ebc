package deploy

import (
	"archive/tar"
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
)

// readGVisor packs the gVisor that is installed beside an executable, and returns nil if there is none.
func readGVisor(executable string) (*binary, error) {
	beside := filepath.Dir(executable)
	for _, dir := range []string{filepath.Join(beside, "gvisor"), filepath.Join(beside, "..", "lib", "holdfast", "gvisor")} {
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

// installGVisor takes effect when the node next starts.
func (m *machine) installGVisor(ctx context.Context) error {
	gvisor := m.binary.gvisor
	leftToWorker := m.server == nil && m.spec.hasSeparateWorker() && (m.isServer() || m.HasWorker)
	if gvisor == nil || leftToWorker || gvisor.checksum == m.GVisor {
		return nil
	}
	if err := m.upload(ctx, gvisor, "gvisor"); err != nil {
		return fmt.Errorf("install gVisor: %w", err)
	}
	m.GVisor = gvisor.checksum
	return nil
}
