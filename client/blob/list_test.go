package blob

import (
	"bytes"
	"fmt"
	"os"
	"slices"
	"testing"
)

// Otherwise a task's output would share no chunk with the same files in an upload.
func TestListCutsLikeScan(t *testing.T) {
	root, err := os.OpenRoot(t.TempDir())
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	for i, size := range []int{7, MaxChunkBytes + 1, 0, MaxChunkBytes / 2} {
		if err := root.WriteFile(fmt.Sprint(i), bytes.Repeat([]byte{1}, size), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for name, src := range map[string]Source{
		"nothing":       Bytes(nil),
		"a whole chunk": Bytes(make([]byte, MaxChunkBytes)),
		"an archive":    Pack(root, PackOptions{Paths: []string{"."}, MaxBytes: 1 << 30}),
	} {
		want, err := Scan(t.Context(), src, nil)
		if err != nil {
			t.Fatal(err)
		}
		if got, err := List(src, func(int) error { return nil }); err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %v, %v, want %v", name, got, err, want)
		}
	}
}
