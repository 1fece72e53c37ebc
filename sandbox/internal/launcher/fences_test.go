package launcher

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
)

func TestEachFenceHasItsOwnDeadline(t *testing.T) {
	var l launcher
	dir, now := t.TempDir(), linux.BootNanos()
	past, soon, later := now-1, now+int64(time.Hour), now+int64(2*time.Hour)
	names := []string{"a", "b", "c"}
	for id, until := range []int64{past, later, soon} {
		freezer, err := os.Create(filepath.Join(dir, names[id]))
		if err != nil {
			t.Fatal(err)
		}
		err = l.addFence(&protocol.FenceRequest{Fence: uint64(id), Until: until, Freeze: "F", Thaw: "T"}, []int{int(freezer.Fd())})
		freezer.Close()
		if err != nil {
			t.Fatal(err)
		}
	}
	if got := linux.ReadText(filepath.Join(dir, "a")); got != "F" {
		t.Errorf("a fence that had expired when it was added wrote %q", got)
	}
	expect := func(step string, wantNext int64, want ...string) {
		t.Helper()
		next, err := l.enforceFences()
		var written []string
		for _, name := range names {
			written = append(written, linux.ReadText(filepath.Join(dir, name)))
		}
		if err != nil || next != wantNext || !slices.Equal(written, want) {
			t.Errorf("%s: wrote %q and waits until %d (%v), want %q and %d", step, written, next, err, want, wantNext)
		}
	}
	expect("added", soon, "F", "", "")
	l.moveFences([]protocol.FenceMove{{Fence: 99, Until: past}, {Fence: 2, Until: past}})
	expect("lowered", later, "F", "", "F")
	l.moveFences([]protocol.FenceMove{{Fence: 0, Until: soon}})
	expect("raised", soon, "FT", "", "F")
	for id := range uint64(4) {
		l.removeFence(id)
	}
	expect("removed", 0, "FT", "", "FT")
}

func TestStreamOfRequestsDelaysNoDeadline(t *testing.T) {
	freezer, err := os.Create(filepath.Join(t.TempDir(), "freezer"))
	if err != nil {
		t.Fatal(err)
	}
	defer freezer.Close()
	past := linux.BootNanos() - 1
	fence := &heldFence{until: past, freeze: "F", thaw: "T", fds: []int{int(freezer.Fd())}}
	l := launcher{busy: true, until: past, fences: map[uint64]*heldFence{1: fence}}
	if _, err := l.awaitRequest(); !errors.Is(err, errHoldOver) {
		t.Errorf("a busy launcher went on after its deadline: %v", err)
	}
	if got := linux.ReadText(freezer.Name()); got != "F" {
		t.Errorf("a busy launcher wrote %q to an expired fence", got)
	}
}
