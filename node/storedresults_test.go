package node

import (
	"bytes"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"holdfast/consensus/storage"
	"holdfast/fsm"
)

func TestStoredResultsAreSealedAndDamageIsNoticed(t *testing.T) {
	dir := t.TempDir()
	key, err := storage.LoadOrCreateKey(filepath.Join(dir, "key"), nil)
	requireOK(t, err)
	result := fsm.AttemptResult{Reason: fsm.EndExit, Tail: []byte("a tenant's output")}
	reports := []fsm.Report{{Node: "w", Incarnation: 7, Reports: []fsm.AttemptReport{{Task: 1, Attempt: 2, Result: result}}}}
	path := folder(dir).storedResults()
	requireOK(t, writeResults(path, key, reports))
	if read, err := readResults(path, key); err != nil || !reflect.DeepEqual(read, reports) {
		t.Fatalf("read %+v, %v", read, err)
	}
	file, err := os.ReadFile(path)
	requireOK(t, err)
	if bytes.Contains(file, result.Tail) {
		t.Error("the output is in clear")
	}
	for _, size := range []int{0, len(file) / 2, len(file) - 1} {
		requireOK(t, os.WriteFile(path, file[:size], 0o600))
		if _, err := readResults(path, key); err == nil {
			t.Errorf("%d of %d bytes pass for the whole file", size, len(file))
		}
	}
}
