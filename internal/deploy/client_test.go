//go:build linux

package deploy

import (
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

func TestClientBelongsToItsBinary(t *testing.T) {
	dir := t.TempDir()
	own := newBinary([]byte("the client"))
	whole := []byte("before" + own.checksum + "after")
	if client, err := readClient(dir+"/holdfast", whole); client != nil || err != nil {
		t.Errorf("without a file: %v, %v", client, err)
	}
	for content, want := range map[string]bool{"the client": true, "an older client": false} {
		if err := os.WriteFile(dir+"/"+clientName, []byte(content), 0o755); err != nil {
			t.Fatal(err)
		}
		if client, err := readClient(dir+"/holdfast", whole); (client != nil) != want || err != nil {
			t.Errorf("%s: %v, %v", content, client, err)
		}
	}
}

func TestWhoGetsTheClient(t *testing.T) {
	with, without := newBinary([]byte("new")), newBinary([]byte("new"))
	with.client = newBinary([]byte("client"))
	first, worker := &machine{}, Host{Role: Worker}
	for name, c := range map[string]struct {
		m     machine
		lacks bool
	}{
		"none yet":               {machine{binary: with}, true},
		"an older one":           {machine{binary: with, facts: facts{Client: "old"}}, true},
		"the same":               {machine{binary: with, facts: facts{Client: with.client.checksum}}, false},
		"none to upload":         {machine{binary: without, facts: facts{Client: "old"}}, false},
		"a separate worker":      {machine{binary: with, server: first}, false},
		"a later generation":     {machine{binary: with, server: first, generation: 2, spec: worker}, true},
		"a finishing generation": {machine{binary: with, server: first, generation: 2, spec: worker, successor: first}, false},
	} {
		c.m.planClient()
		if planned := slices.Contains(c.m.actions, installClient); planned != c.lacks {
			t.Errorf("%s: planned %q", name, c.m.actions)
		}
		if noted := slices.Contains(c.m.notes, noClientNote); noted != (c.m.binary == without) {
			t.Errorf("%s: noted %q", name, c.m.notes)
		}
	}
}

func TestRemoteScriptInstallsTheClient(t *testing.T) {
	host := t.TempDir()
	install := func(content, checksum string) (string, error) {
		if err := os.WriteFile(host+"/upload", []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		here := strings.Replace(remoteScript, "bin=/usr/local/", "bin="+host+"/", 1)
		out, err := exec.Command("sh", "-c", here, "holdfast-deploy", "client", host+"/upload", checksum).CombinedOutput()
		return string(out), err
	}
	if out, err := install("whole", newBinary([]byte("whole")).checksum); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if out, _ := install("damaged", "0"); !strings.Contains(out, "wrong checksum") {
		t.Errorf("a damaged upload: %q", out)
	}
	files, _ := os.ReadDir(host + "/bin")
	info, err := os.Stat(host + "/bin/" + clientName)
	if err != nil || info.Mode() != 0o755 || info.Size() != int64(len("whole")) || len(files) != 1 {
		t.Errorf("installed %v among %v: %v", info, files, err)
	}
}
