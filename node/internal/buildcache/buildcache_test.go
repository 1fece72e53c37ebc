package buildcache

import (
	"bytes"
	"strings"
	"testing"

	"holdfast/fsm"
)

func TestOldestSavesGoAndSharedChunksCountOnce(t *testing.T) {
	// Each save is named after its chunks, which have 10 bytes.
	find := func(digest string) fsm.Blob {
		b := fsm.Blob{Digest: digest, Size: 10}
		if len(digest) < 64 {
			for _, chunk := range []byte(digest) {
				b.Parts = append(b.Parts, bytes.Repeat([]byte{chunk}, 32)...)
			}
		}
		return b
	}
	for limit, want := range map[int64]string{50: "", 49: "xy", 30: "xy", 29: "abc ab a xy", 0: "abc ab a xy"} {
		var saves []fsm.WorkspaceSave
		for i, name := range []string{"xy", "a", "ab", "abc"} {
			saves = append(saves, fsm.WorkspaceSave{Name: name, Blob: name, CreatedAt: int64(i)})
		}
		var names []string
		for _, save := range excess(saves, limit, find) {
			names = append(names, save.Name)
		}
		if got := strings.Join(names, " "); got != want {
			t.Errorf("with %d bytes, %q go; want %q", limit, got, want)
		}
	}
}
