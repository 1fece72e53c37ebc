package demo

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
)

// samplePackages is about as many as the standard library has. With few, the job would end
// before the leader is killed.
const samplePackages = 300

// defaultSource returns the Go standard library or, on a machine without it, packages that
// it generates in work.
func defaultSource(work string) (string, error) {
	if library, err := FindSource(); err == nil {
		return library, nil
	}
	dir := filepath.Join(work, "sample")
	if err := writeSample(dir); err != nil {
		return "", fmt.Errorf("generate the demo's input: %w", err)
	}
	return dir, nil
}

// writeSample gives each package other content, so that no result passes for another's.
func writeSample(root string) error {
	random := rand.New(rand.NewPCG(1, 1))
	for i := range samplePackages {
		name := fmt.Sprintf("sample%03d", i)
		text := fmt.Appendf(nil, "package %s\n\n", name)
		for line := range 100 + random.IntN(2000) {
			text = fmt.Appendf(text, "const c%d = %d\n", line, random.Int64())
		}
		if err := os.MkdirAll(filepath.Join(root, name), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(filepath.Join(root, name, "constants.go"), text, 0o644); err != nil {
			return err
		}
	}
	return nil
}
