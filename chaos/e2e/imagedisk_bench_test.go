//go:build bench

package e2e

import (
	"archive/tar"
	"crypto/rand"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"holdfast/chaos/cluster"
)

// writeLargeBase writes a root file system with a shell and 500 MB in 10,000 files and 2,000 directories.
func writeLargeBase(name string) error {
	if out, err := exec.Command("sh", "-c", `tar -chf "$0" /bin/sh $(ldd /bin/sh | grep -o '/[^ ]*')`, name+".shell").CombinedOutput(); err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	defer f.Close()
	w := tar.NewWriter(f)
	const size = 50_000
	for i := range 10_000 {
		if err := w.WriteHeader(&tar.Header{Name: fmt.Sprintf("usr/share/%d/%d", i/5, i), Mode: 0o644, Size: size}); err != nil {
			return err
		}
		if _, err := io.CopyN(w, rand.Reader, size); err != nil {
			return err
		}
	}
	if err := w.Close(); err != nil {
		return err
	}
	return exec.Command("tar", "-Af", name, name+".shell").Run()
}

// BenchmarkImagesOnOneBase compares a node's disk after it has built and run 20 images, which
// each add a file to a base, with that after it has run the base alone. The goal is a ratio of 1.2.
func BenchmarkImagesOnOneBase(b *testing.B) {
	check := func(err error) {
		b.Helper()
		if err != nil {
			b.Fatal(err)
		}
	}
	dir := b.TempDir()
	base := filepath.Join(b.TempDir(), "base.tar")
	check(writeLargeBase(base))
	for b.Loop() {
		c, err := cluster.Start(b.Context(), cluster.Options{Binary: program, Nodes: 1, Env: []string{calm}})
		check(err)
		b.Cleanup(func() { c.Close() })
		data := c.Nodes[0].Dir
		holdfast := func(args ...string) {
			cmd := exec.CommandContext(b.Context(), program, args...)
			cmd.Env = []string{"HOME=" + dir, "HOLDFAST_SOCKET=" + filepath.Join(data, "holdfast.sock")}
			if out, err := cmd.CombinedOutput(); err != nil {
				b.Fatalf("%q: %v: %s", args, err, out)
			}
		}
		usedBytes := func(name string) float64 {
			out, _ := exec.Command("du", "-sxB1", filepath.Join(data, name)).Output() // it fails if a file vanishes
			field, _, _ := strings.Cut(string(out), "\t")
			bytes, err := strconv.ParseFloat(field, 64)
			check(err)
			return bytes
		}
		holdfast("image", "import", base, "--name", "base:1")
		holdfast("run", "--writable", "--image", "base:1", "--", "/bin/sh", "-c", ":")
		all, unpacked := usedBytes("."), usedBytes("images")
		for i := range 20 {
			name := fmt.Sprint("image:", i)
			check(os.WriteFile(dir+"/Dockerfile", fmt.Appendf(nil, "FROM base:1\nRUN echo %d >/usr/share/added\n", i), 0o644))
			holdfast("image", "build", dir, "--name", name)
			holdfast("run", "--writable", "--image", name, "--", "/bin/sh", "-c", fmt.Sprintf("read n </usr/share/added && [ $n = %d ]", i))
		}
		b.ReportMetric(usedBytes(".")/all, "disk/base")
		b.ReportMetric(usedBytes("images")/unpacked, "unpacked/base")
	}
}
