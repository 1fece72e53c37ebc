package deploy

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"
)

// guards P17
func TestPurgeSeesUnsavedWorkspaces(t *testing.T) {
	const peers = `{"server":"10.0.0.1:7440"}`
	for name, c := range map[string]struct {
		files []string
		want  string
	}{
		"no workspaces":  {nil, ""},
		"all saved":      {[]string{"workspaces/A.img", "workspaces/A.saved"}, ""},
		"one unsaved":    {[]string{"workspaces/A.img", "workspaces/A.saved", "workspaces/B.img"}, peers},
		"a removed node": {[]string{"workspaces/B.img", "removed"}, ""},
	} {
		dir := t.TempDir()
		if err := os.Mkdir(filepath.Join(dir, "workspaces"), 0o700); err != nil {
			t.Fatal(err)
		}
		for _, file := range append(c.files, "peers.json") {
			if err := os.WriteFile(filepath.Join(dir, file), []byte(peers), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		out, err := exec.Command("sh", "-c", unsavedScript, "sh", dir).Output()
		if err != nil || string(out) != c.want {
			t.Errorf("%s: printed %q (%v), want %q", name, out, err, c.want)
		}
	}

	worker := &machine{nodeID: "worker"}
	worker.spec.Role = Worker
	server := &machine{nodeID: "server"}
	server.spec.Role = Server
	if workers := (&Fleet{machines: []*machine{worker}}); workers.listsWholeCluster(peers) || workers.listsWholeCluster("{}") {
		t.Error("a worker alone counts as the whole cluster")
	}
	if all := (&Fleet{machines: []*machine{worker, server}}); !all.listsWholeCluster(peers) {
		t.Error("a cluster cannot be purged as a whole")
	}
}
