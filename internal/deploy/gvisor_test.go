//go:build linux

package deploy

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

func TestRemoteScriptInstallsGVisor(t *testing.T) {
	local, host := t.TempDir(), t.TempDir()
	if err := os.MkdirAll(local+"/gvisor/gvisor-bin", 0o700); err != nil {
		t.Fatal(err)
	}
	for _, name := range []string{"runsc", "gvisor-bin/sentry"} {
		if err := os.WriteFile(filepath.Join(local, "gvisor", name), []byte(name), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	gvisor, err := readGVisor(local + "/holdfast")
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(host+"/upload", gvisor.content, 0o600); err != nil {
		t.Fatal(err)
	}
	script, err := os.ReadFile("remote.sh")
	if err != nil {
		t.Fatal(err)
	}
	install := func(checksum string) ([]byte, error) {
		here := strings.Replace(string(script), "gvisor=/usr/local/", "gvisor="+host+"/", 1)
		return exec.Command("sh", "-c", here, "sh", "gvisor", host+"/upload", checksum).CombinedOutput()
	}
	if out, err := install(gvisor.checksum); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if out, _ := install("0"); !strings.Contains(string(out), "wrong checksum") {
		t.Errorf("a damaged upload: %q", out)
	}
	if info, err := os.Stat(host + "/lib/holdfast/gvisor/gvisor-bin/sentry"); err != nil || info.Mode() != 0o755 {
		t.Errorf("the installed program: %v, %v", info, err)
	}
}

func TestGVisorIsFoundOrMissed(t *testing.T) {
	self, _ := os.Executable()
	if dirs := gvisorDirs(self); !slices.Contains(dirs, sharedGVisor) {
		t.Errorf("for this program: %q", dirs)
	}
	if dirs := gvisorDirs("/other/bin/holdfast"); slices.Contains(dirs, sharedGVisor) || !slices.Contains(dirs, "/other/lib/holdfast/gvisor") {
		t.Errorf("for another program: %q", dirs)
	}
	m := &machine{binary: newBinary(nil)}
	if err := m.installGVisor(t.Context()); err != nil || !slices.Equal(m.notes, []string{noGVisorNote}) {
		t.Errorf("without gVisor: %q, %v", m.notes, err)
	}
}
