package fileload

import (
	"archive/tar"
	"bytes"
	"testing"
	"testing/fstest"

	"holdfast/chaos/scenario"
)

func TestOnlyTheRightOutputIsIntact(t *testing.T) {
	const printed = "900150983cd24fb0d6963f7d28e17f72  output\n" // of "abc"
	for _, c := range []struct {
		name, content string
		size          int64
		intact        bool
	}{
		{"work/output", "abc", 3, true},
		{"output", "abd", 3, false},
		{"output", "abc", 4, false},
		{"other", "abc", 3, false},
	} {
		var archive bytes.Buffer
		if err := tar.NewWriter(&archive).AddFS(fstest.MapFS{c.name: {Data: []byte(c.content)}}); err != nil {
			t.Fatal(err)
		}
		if err := verifyArchive(&archive, c.size, printed); (err == nil) != c.intact {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestSharedInputIsNeededOnceOnEachWorker(t *testing.T) {
	fetched, stored := Content(scenario.Files{Tasks: 8, InputMiB: 3, SharedInput: true, OutputMiB: 1, Workspaces: 2, SaveMiB: 5}, 2)
	if fetched != 6*mib || stored != 18*mib {
		t.Errorf("%d bytes to fetch and %d to store", fetched, stored)
	}
}
