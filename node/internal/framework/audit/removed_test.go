package audit

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"holdfast/internal/poll"
)

// guards P8
func TestRemovedFileIsReplaced(t *testing.T) {
	for name, remove := range map[string]func(path string) error{
		"deleted":           os.Remove,
		"directory deleted": func(path string) error { return os.RemoveAll(filepath.Dir(path)) },
		"moved":             func(path string) error { return os.Rename(path, path+".1") },
		"truncated":         func(path string) error { return os.Truncate(path, 0) },
	} {
		t.Run(name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "audit")
			l := open(t, Config{Dir: dir, Key: key})
			record(t, l, "before")
			poll.True(t, "the first record", func() bool { return l.Head().Seq == 1 })
			if err := remove(pathOf(dir, 1)); err != nil {
				t.Fatal(err)
			}
			record(t, l, "after")
			closeLog(t, l)
			var actions []string
			report, err := Check(dir, key, func(r *Record) error { actions = append(actions, r.Action); return nil })
			if err != nil || report.Head().Seq != 3 || !slices.Equal(actions, []string{"audit.removed", "submit-task"}) {
				t.Errorf("actions %v in %+v: %v", actions, report, err)
			}
		})
	}
}
