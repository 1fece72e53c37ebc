//go:build interop || (gvisor && bench)

package e2e

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
)

// buildah builds from local images only, with storage of its own, and without a container runtime.
type buildah struct {
	*machines
	flags []string
}

// newBuildah has the image box:1.
func newBuildah(m *machines) buildah {
	dir := m.TempDir()
	b := buildah{m, []string{"--root", dir + "/root", "--runroot", dir + "/run", "--storage-driver", "vfs"}}
	container := b.run("from", "scratch")
	b.run("add", container, m.dir+"/box.tar", "/")
	b.ok(os.Mkdir(b.run("mount", container)+"/tmp", 0o755)) // as every sandbox has
	b.ok(os.Chmod(b.run("mount", container)+"/tmp", os.ModeSticky|0o777))
	b.run("commit", "--rm", "--format", "docker", container, "localhost/box:1")
	return b
}

// run returns the standard output.
func (b buildah) run(args ...string) string {
	b.Helper()
	cmd := exec.CommandContext(context.WithoutCancel(b.ctx), "buildah", slices.Concat(b.flags, args)...)
	cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "HOME=" + b.dir, "TMPDIR=" + filepath.Dir(b.flags[1])}
	var log strings.Builder
	cmd.Stderr = &log
	out, err := cmd.Output()
	if err != nil {
		b.Fatalf("buildah %q: %v\n%s%s", args, err, out, &log)
	}
	return strings.TrimSpace(string(out))
}

func (b buildah) build(name, dir string, flags ...string) {
	b.Helper()
	b.run(slices.Concat([]string{"bud", "--isolation", "chroot", "--pull-never", "--format", "docker", "--tag", name}, flags, []string{dir})...)
}
