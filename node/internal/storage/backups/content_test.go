package backups

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"holdfast/fsm"
	"holdfast/internal/sealed"
	"holdfast/node/internal/framework/statetest"
	"holdfast/node/internal/lib/diskspace"
)

func TestScheduledBackupsHaveContentUnlessDeclined(t *testing.T) {
	s, state := newService(t, sealed.NewKey())
	if got := s.Status().Content; got != fsm.BackupDirectory {
		t.Errorf("by default: %q", got)
	}
	state.Must(fsm.CmdChangeSettings, fsm.ChangeSettings{Set: []fsm.Setting{{Name: "backup.content", JSON: "false"}}})
	if got := s.Status().Content; got != "" {
		t.Errorf("when it is set to false: %q", got)
	}
}

func TestContentThatDoesNotFitLeavesTheStateItsBackup(t *testing.T) {
	s, state := newService(t, sealed.NewKey())
	s.host.Disk = diskspace.New(s.host.DataDir)
	s.host.Disk.SetUnwritten(s.host.Disk.Spare()) // all but the margin is taken
	state.Must(fsm.CmdPutBlob, fsm.PutBlob{Blob: fsm.Blob{Namespace: "default", Digest: strings.Repeat("a", 64), Object: "A", Size: 1 << 20}})

	_, err := s.backUpContent(t.Context(), state.Time)
	if !errors.Is(err, syscall.ENOSPC) || !strings.Contains(err.Error(), "stored files do not fit") {
		t.Errorf("the backup with content: %v", err)
	}
	if left, _ := filepath.Glob(s.dir + "/content/*/*"); len(left) > 0 {
		t.Errorf("it left %q", left)
	}
	if _, err := s.backUp(t.Context(), state.Time); err != nil {
		t.Fatal(err)
	}
	if _, err := os.Stat(s.path(state.Time)); err != nil || s.Status().LastContentAt != nil {
		t.Errorf("the snapshot: %v; the status: %+v", err, s.Status())
	}
}

func TestBackupWaitsForTheContentOfARestore(t *testing.T) {
	key := "default/" + strings.Repeat("a", 64)
	for name, then := range map[string]func(*statetest.State){
		"it arrives":     func(state *statetest.State) { state.Must(fsm.CmdFoundChunks, fsm.FoundChunks{Keys: []string{key}}) },
		"it never comes": func(state *statetest.State) { state.Time = state.Time.Add(time.Hour) },
	} {
		s, state := newService(t, sealed.NewKey())
		state.Must(fsm.CmdPutBlob, fsm.PutBlob{Blob: fsm.Blob{Namespace: "default", Digest: strings.Repeat("a", 64), Object: "A", Size: 1}})
		state.BecomeRestored(state.Backup())
		made := 0
		s.content.current = target{kind: fsm.BackupDirectory}
		s.content.target = func() target { return s.content.current }
		s.content.backUp = func(_ context.Context, now time.Time) (result, error) {
			made++
			return result{at: now}, nil
		}
		s.step(t.Context(), &s.content)
		during := made
		then(state)
		s.step(t.Context(), &s.content)
		if during != 0 || made != 1 {
			t.Errorf("if %s: %d backups during the copy, and %d in all", name, during, made)
		}
	}
}
