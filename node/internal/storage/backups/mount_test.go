package backups

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"holdfast/internal/sealed"
)

func TestBackupsWaitForTheirMount(t *testing.T) {
	s, state := newService(t, sealed.NewKey())
	own := s.dir
	other, err := os.MkdirTemp("/dev/shm", "backups")
	if err != nil {
		t.Skip("no second file system:", err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(other) })
	backUpTo := func(dir string) error {
		s.dir = dir
		state.Time = state.Time.Add(time.Hour)
		_, err := s.backUp(t.Context(), state.Time)
		return err
	}
	if err := backUpTo(other); err != nil {
		t.Fatal(err)
	}
	for _, dir := range []string{own, filepath.Join(own, "missing")} {
		stateErr := backUpTo(dir)
		_, contentErr := s.backUpContent(t.Context(), state.Time)
		for _, err := range []error{stateErr, contentErr} {
			if err == nil || !strings.Contains(err.Error(), "not mounted") {
				t.Errorf("a backup to %s: %v", dir, err)
			}
		}
	}
	if entries, _ := os.ReadDir(own); len(entries) > 0 {
		t.Errorf("the server's own disk has %v", entries)
	}
	if err := backUpTo(other); err != nil {
		t.Errorf("with the mount back: %v", err)
	}
	_ = os.Remove(filepath.Join(s.host.DataDir, snapshotsMounted))
	if err := backUpTo(own); err != nil {
		t.Errorf("after the operator gave up the mount: %v", err)
	}
}
