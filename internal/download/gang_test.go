package download

import (
	"os"
	"path/filepath"
	"testing"

	"holdfast/client"
)

func TestCheckGangDirRefusesOnlyOutputsOfMissingMembers(t *testing.T) {
	for name, refused := range map[string]bool{
		"out": false, "member-1/out": false, "member-2/out": true, "member-10/out": true,
		"member-2/notes": false, "member-02/out": false, "run-2/out": false,
	} {
		dir := t.TempDir()
		file := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := CheckGangDir(dir, &client.TaskSpec{Gang: 2, Outputs: []string{"out"}}); (err != nil) != refused {
			t.Errorf("beside %s, a gang of 2 gets %v", name, err)
		}
	}
}
