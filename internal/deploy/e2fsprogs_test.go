//go:build linux

package deploy

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// hostWithout runs remote.sh here, with only a few real programs and a given apt-get.
func hostWithout(t *testing.T, aptGet string) *machine {
	bin := t.TempDir()
	for _, name := range []string{"base64", "cat", "cut", "flock", "install", "ln", "mktemp", "setsid", "sha256sum", "tail", "tr"} {
		program, err := exec.LookPath(name)
		if err == nil {
			err = os.Symlink(program, filepath.Join(bin, name))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := os.WriteFile(filepath.Join(bin, "apt-get"), []byte("#!/bin/sh\ncd $PATH\n"+aptGet), 0o755); err != nil {
		t.Fatal(err)
	}
	// Nothing of a node on this machine is read.
	local := strings.NewReplacer("PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "PATH="+bin, "=/", "="+bin+"/", "/run/systemd", bin+"/systemd")
	return &machine{progress: func(string) {}, root: func(ctx context.Context, _ string, args ...string) (string, error) {
		out, err := exec.CommandContext(ctx, "sh", slices.Concat([]string{"-c", local.Replace(args[2])}, args[3:])...).CombinedOutput()
		if err != nil {
			return "", fmt.Errorf("%w: %s", err, out)
		}
		return string(out), nil
	}}
}

func lacksE2fsprogs(t *testing.T, m *machine) bool {
	t.Helper()
	var err error
	if m.facts, err = query[facts](t.Context(), m, "", "inspect"); err != nil {
		t.Fatal(err)
	}
	return m.LacksE2fsprogs
}

func TestDeployBringsE2fsprogs(t *testing.T) {
	// As on a fresh image, the package is found only after an update.
	const works = `case "$*" in
*update) : >lists ;;
*"install e2fsprogs") [ -e lists ] && for p in mkfs.ext4 e2fsck resize2fs; do ln -s cat $p; done ;;
esac`
	for aptGet, fails := range map[string]bool{works: false, "echo no mirror; exit 100": true} {
		m := hostWithout(t, aptGet)
		if !lacksE2fsprogs(t, m) {
			t.Fatal("the package is not missed")
		}
		m.planE2fsprogs()
		if err := m.bringE2fsprogs(t.Context()); err != nil {
			t.Fatal(err)
		}
		noted := strings.Contains(strings.Join(m.notes, ""), "no mirror")
		if lacksE2fsprogs(t, m) != fails || noted != fails || slices.Contains(m.actions, installE2fsprogs) == fails {
			t.Errorf("with apt-get failing (%v): actions %q, notes %q, %+v", fails, m.actions, m.notes, m.facts)
		}
	}
}

func TestPackageDependsOnE2fsprogs(t *testing.T) {
	control, err := os.ReadFile("../../.ci/debian/control")
	if err != nil || !regexp.MustCompile(`(?m)^Depends:.*\be2fsprogs\b`).Match(control) {
		t.Errorf("%s, %v", control, err)
	}
}
