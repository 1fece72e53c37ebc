package launcher

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/protocol"
)

// The launcher has no image here, so a request that it does not refuse panics.
func TestRequestsThatAreRefused(t *testing.T) {
	var l launcher
	task := protocol.TaskUser{UID: 7, GID: 7}
	errOf := func(_ int, err error) error { return err }
	for want, errs := range map[string][]error{
		"does not fit": {
			errOf(l.start(&protocol.SandboxRequest{As: protocol.TaskUser{GID: 7}}, make([]int, 4))),
			errOf(l.start(&protocol.SandboxRequest{As: task, Joins: true}, make([]int, 4))),
			l.attach(&protocol.AttachRequest{As: task}, make([]int, 3)),
		},
		"root's files cannot be mapped": {
			errOf(l.ownerNamespace(&protocol.OwnerRequest{As: task, OnDisk: linux.UserIDs{UID: 5}})),
			errOf(l.ownerNamespace(&protocol.OwnerRequest{As: task, OnDisk: linux.UserIDs{GID: 5}})),
			errOf(l.ownerNamespace(&protocol.OwnerRequest{Root: true})),
		},
		"has no account": {errOf(l.accountNamespace(&protocol.AccountRequest{}))},
	} {
		for i, err := range errs {
			if err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("request %d: got %v, want %q", i, err, want)
			}
		}
	}
}

func TestOtherGroupsLeaveOutRootAndTheOwner(t *testing.T) {
	for except, want := range map[uint32]string{
		1:   "2 2147483650 2147483645\n",
		100: "1 2147483649 99\n101 2147483749 2147483546\n",
	} {
		if got := otherGroups(except); got != want {
			t.Errorf("except %d: %q, want %q", except, got, want)
		}
	}
}

func TestFenceFreezesAndThawsOnce(t *testing.T) {
	name := filepath.Join(t.TempDir(), "freezer")
	freezer, err := os.Create(name)
	if err != nil {
		t.Fatal(err)
	}
	defer freezer.Close()
	f := &heldFence{freeze: "F", thaw: "T", fds: []int{int(freezer.Fd())}}
	for _, step := range []struct {
		now, until int64
		written    string
	}{{9, 10, ""}, {10, 10, "F"}, {11, 10, "F"}, {12, 20, "FT"}, {13, 20, "FT"}, {14, 5, "FTF"}} {
		f.until = step.until
		if err := f.enforce(step.now); err != nil || linux.ReadText(name) != step.written {
			t.Fatalf("%+v: wrote %q (%v)", step, linux.ReadText(name), err)
		}
	}
}

// The launcher cannot signal gVisor's processes, but they end with it.
func TestGuestsDeadlineEndsTheLauncher(t *testing.T) {
	if err := (&heldFence{until: 10}).enforce(10); !errors.Is(err, errHoldOver) {
		t.Errorf("got %v", err)
	}
}
