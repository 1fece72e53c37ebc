package sandbox

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func layerWith(t *testing.T, name, content string) string {
	t.Helper()
	dir := t.TempDir()
	mustDo(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755), os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644))
	return dir
}

// guards P7
func TestVolumeLayersAreCopiedOnWrite(t *testing.T) {
	r := testRuntime(t, 0)
	if err := CanOverlay(); err != nil && os.Getenv("CI") != "true" {
		t.Skip(err)
	}
	const volumeBytes = 8 << 20
	layers := []string{layerWith(t, "data/large", strings.Repeat("x", 2*volumeBytes)), layerWith(t, "data/small", "shared\n")}
	for _, open := range []func() (*Volume, error){
		func() (*Volume, error) { return NewMemoryVolume("/work", volumeBytes) },
		func() (*Volume, error) { return NewDiskVolume(t.Context(), "/work", t.TempDir(), volumeBytes) },
	} {
		volume, err := open()
		mustDo(t, err)
		t.Cleanup(func() { mustDo(t, volume.Close()) })
		mustDo(t, volume.Root().WriteFile("own", []byte("own\n"), 0o600))
		spec := shell("cd /work && cat own >> data/small && chmod 600 data/large && mv data/large data/moved && mv data done && wc -c < done/moved && echo >> done/moved")
		spec.Volume, spec.VolumeLayers = volume, layers
		if o := runSpec(t, r, spec); o.stdout != "16777216\n" || !strings.Contains(o.stderr, "No space left") {
			t.Fatalf("%s", o)
		}
		if text, err := volume.Files().ReadFile("done/small"); string(text) != "shared\nown\n" {
			t.Errorf("the task's view has %q, %v", text, err)
		}
		if text, err := os.ReadFile(layers[1] + "/data/small"); string(text) != "shared\n" {
			t.Errorf("the layer has %q, %v", text, err)
		}
	}
}
