package workspace

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/attempt"
	"holdfast/node/internal/diskspace"
	"holdfast/node/internal/feature"
	"holdfast/node/internal/workspace/copystore"
	"holdfast/sandbox"
)

func TestOnlyWorkingProcessesAreBusy(t *testing.T) {
	now := time.Now()
	in := &instance{ownProcesses: 1, observedAt: now.Add(-10 * time.Second), load: sandbox.Load{CPU: time.Minute}}
	for load, want := range map[sandbox.Load]bool{
		{Processes: 2, CPU: time.Minute + time.Second}:          true,
		{Processes: 2, CPU: time.Minute + 100*time.Millisecond}: false, // a server that polls
		{Processes: 1, CPU: time.Minute + time.Second}:          false, // it has ended
	} {
		if in.busy(load, now) != want {
			t.Errorf("%+v: want %t", load, want)
		}
	}
}

func TestMemoryPressureStopsTheLongestIdle(t *testing.T) {
	s, now := &Service{instances: map[attempt.Ref]*instance{}}, time.Now()
	add := func(name string, mib int64, idle time.Duration, sessions int) {
		in := &instance{Attempt: new(attempt.Attempt), usedAt: now.Add(-idle), sessions: sessions}
		in.Spec = &fsm.Spec{Workspace: name, Durable: name != ""}
		in.Spec.Shape.MemoryBytes, in.load.ResidentBytes = 100<<20, mib<<20
		s.instances[attempt.Ref{Task: fsm.TaskID(len(s.instances))}] = in
	}
	add("empty", 0, 4*time.Hour, 0)
	add("in-use", 100, 3*time.Hour, 1)
	add("older", 100, 2*time.Hour, 0)
	add("newer", 100, time.Hour, 0)
	for mib, want := range map[int64][]string{300: nil, 299: {"older"}, 150: {"older", "newer"}, 0: {"older", "newer", "in-use"}} {
		var got []string
		for _, in := range overMemory(s.running(), mib<<20) {
			got = append(got, in.Spec.Workspace)
		}
		if !slices.Equal(got, want) {
			t.Errorf("with %d MiB it stops %v, want %v", mib, got, want)
		}
	}
}

func TestFullDiskStopsTheFastestGrowing(t *testing.T) {
	newVolume := func() *sandbox.Volume {
		v, err := sandbox.NewMemoryVolume("", 48<<20)
		if err != nil && os.Getenv("CI") != "true" {
			t.Skipf("this host has no volumes: %v", err)
		} else if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { v.Close() })
		return v
	}
	small, err := newVolume().Root().Open(".")
	if err != nil {
		t.Fatal(err)
	}
	defer small.Close()
	dir := fmt.Sprint("/proc/self/fd/", small.Fd())
	s := &Service{host: &feature.Host{Disk: diskspace.New(dir)}}
	copiesDir := t.TempDir()
	copies := copystore.New(copiesDir, diskspace.New(copiesDir))
	var running []*instance
	for range 2 {
		files, err := copies.Create(t.Context(), copystore.Options{SizeBytes: 64 << 20})
		if err != nil {
			t.Fatal(err)
		}
		defer files.Discard()
		// Without a name, the volume never seems to take any of the disk.
		if err := os.Remove(filepath.Join(copiesDir, files.ID()+copystore.VolumeSuffix)); err != nil {
			t.Fatal(err)
		}
		running = append(running, &instance{awake: true, files: files, diskBytes: files.UsedBytes()})
	}
	_, spare, _ := s.overDisk(running)
	grow := func(first, second int64) *instance {
		for i, size := range []int64{first, second} {
			if err := running[i].files.Overlay().Volume.Upper().WriteFile("f", make([]byte, size), 0o600); err != nil {
				t.Fatal(err)
			}
		}
		in, _, err := s.overDisk(running)
		if err == nil {
			return nil
		}
		return in
	}
	// Nothing reaches the disk, as when the files are still in the page cache.
	if grow(spare*4/10, 0) != nil || grow(spare*6/10, 0) != nil {
		t.Error("a workspace was stopped with space left")
	}
	if err := s.host.Disk.Ensure(spare * 9 / 10); err == nil {
		t.Error("others may take the space that a volume will need")
	}
	if grow(spare*6/10+minGrowthBytes, spare*4/10) != running[1] {
		t.Error("the smaller one grows faster, and was not stopped")
	}
	if grow(spare*6/10+minGrowthBytes*3/2, spare*4/10) != nil || grow(spare*6/10+minGrowthBytes*2, spare*4/10) != running[0] {
		t.Error("slow growth must be allowed at first, and add up")
	}
	if grow(spare*6/10, spare*4/10) != nil {
		t.Error("a workspace was stopped for deleting files")
	}
}
