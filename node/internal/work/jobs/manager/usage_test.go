package manager

import (
	"testing"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/sandbox"
)

func TestUsageSuggestsASize(t *testing.T) {
	const mib = 1 << 20
	used := func(peak, files uint64, wall time.Duration) fsm.AttemptResult {
		return fsm.AttemptResult{Reason: fsm.EndExit, MemoryPeakBytes: peak * mib, FilesInMemory: files * mib, WallTime: wall}
	}
	small := used(10, 0, time.Second)
	for name, c := range map[string]struct {
		last    fsm.AttemptResult
		memory  int64
		timeout time.Duration
	}{
		"far below the limit": {last: used(70, 0, time.Minute), memory: 96 * mib},
		"near the limit":      {last: used(900, 0, time.Minute)},
		"large inputs":        {last: used(70, 400, time.Minute)},
		"filled /tmp":         {last: fsm.AttemptResult{Reason: fsm.EndExit, MemoryPeakBytes: 10 * mib, WallTime: time.Second, Reached: fsm.ReachedSpace}},
		"killed":              {last: fsm.AttemptResult{Reason: fsm.EndOutOfMemory}, memory: 2048 * mib},
		"timed out":           {last: fsm.AttemptResult{Reason: fsm.EndTimeout}, timeout: 2 * time.Hour},
	} {
		r := newRig(t)
		j := r.submit(t, step("a", func(s *client.StepSpec) {
			s.Array, s.Resources.MemoryBytes, s.Timeouts.Run = "1-3", 1024*mib, client.Duration(time.Hour)
		}))
		r.finish(small, small, c.last)
		r.state.Must(fsm.CmdAdvanceJob, fsm.JobRef{ID: j.ID})
		*j, _ = fsm.Jobs.Get(r.state, j.ID.Key())
		usage, err := r.Usage(t.Context(), r.caller, j, false)
		if err != nil {
			t.Fatal(err)
		}
		got := usage.Steps[0]
		if got.SuggestedMemoryBytes != c.memory || time.Duration(got.SuggestedTimeout) != c.timeout || got.MedianSeconds != 1 || got.MedianMemoryBytes != 10*mib {
			t.Errorf("%s: %+v", name, got)
		}
		if _, err := r.Usage(t.Context(), r.signIn(t, "bob"), j, false); err == nil {
			t.Error("bob sees the usage of ann's tasks")
		}
	}
}

func TestUsageSuggestsNoLessThanGVisorNeeds(t *testing.T) {
	var meter stepMeter
	meter.add(&fsm.TaskView{State: fsm.Succeeded, Result: &fsm.AttemptResult{MemoryPeakBytes: 1 << 20}})
	encoded, err := fsm.Marshal(fsm.Spec{Runtime: fsm.RuntimeGVisor, Shape: fsm.Shape{MemoryBytes: 512 << 20}})
	if err != nil {
		t.Fatal(err)
	}
	if got := meter.usage(&fsm.StepPlan{Spec: encoded}, true).SuggestedMemoryBytes; got != sandbox.MinGuestMemoryBytes {
		t.Errorf("it suggests %d MiB", got>>20)
	}
}

func TestUsageSuggestsBatchesForManyBriefCommands(t *testing.T) {
	for name, c := range map[string]struct {
		tasks      int
		last       time.Duration // the others take a millisecond
		spec       fsm.Spec
		wantsBatch bool
	}{
		"fast by default": {tasks: 200},
		"on gVisor":       {tasks: 200, spec: fsm.Spec{Runtime: fsm.RuntimeGVisor}, wantsBatch: true},
		"few":             {tasks: 199, spec: fsm.Spec{Runtime: fsm.RuntimeGVisor}},
		"one takes most":  {tasks: 200, last: time.Minute, spec: fsm.Spec{Runtime: fsm.RuntimeGVisor}},
		"batched":         {tasks: 200, spec: fsm.Spec{Runtime: fsm.RuntimeGVisor, Shape: fsm.Shape{BatchSize: 10}}},
		"unbatched":       {tasks: 200, spec: fsm.Spec{Runtime: fsm.RuntimeGVisor, Shape: fsm.Shape{Unbatched: true}}},
		"fails when lost": {tasks: 200, spec: fsm.Spec{Runtime: fsm.RuntimeGVisor, Shape: fsm.Shape{OnLost: fsm.OnLostFail}}},
		"reads a share":   {tasks: 200, spec: fsm.Spec{Mounts: []fsm.Mount{{Source: "/lab"}}}, wantsBatch: true},
		"writes a share":  {tasks: 200, spec: fsm.Spec{Mounts: []fsm.Mount{{Source: "/lab", Writable: true}}}},
		"has a network":   {tasks: 200, spec: fsm.Spec{Runtime: fsm.RuntimeGVisor, AllowHosts: []string{"example.com"}}},
		"uses a service":  {tasks: 200, spec: fsm.Spec{Runtime: fsm.RuntimeGVisor, Services: []fsm.Service{{Name: "db", Target: "db", Port: 5432, Step: true}}}},
	} {
		var meter stepMeter
		for i := range c.tasks {
			result := &fsm.AttemptResult{WallTime: time.Millisecond}
			if i == c.tasks-1 {
				result.WallTime += c.last
			}
			meter.add(&fsm.TaskView{State: fsm.Succeeded, Result: result})
		}
		encoded, err := fsm.Marshal(c.spec)
		if err != nil {
			t.Fatal(err)
		}
		if got := meter.usage(&fsm.StepPlan{Spec: encoded}, true).SuggestedBatch; (got > 1) != c.wantsBatch {
			t.Errorf("%s: batches of %d", name, got)
		}
	}
}

func TestTimelineSeparatesWaitingTransfersAndRunning(t *testing.T) {
	const start, second = int64(time.Hour), int64(time.Second)
	line := newTimeline(start, start+timelineIntervals*second)
	line.add("a", &fsm.TaskView{
		State: fsm.Succeeded, EndReason: fsm.EndExit, Node: "n", SubmittedAt: start, StartedAt: start + 5*second, FinishedAt: start + 40*second,
		Result: &fsm.AttemptResult{Reason: fsm.EndExit, WallTime: 30 * time.Second, SetupTime: 2500 * time.Millisecond, StoreTime: 5 * time.Second},
	})
	line.add("a", &fsm.TaskView{State: fsm.Queued, SubmittedAt: start + 30*second})
	shown := line.show()
	for interval, want := range map[int][3]float64{9: {1, 0, 0}, 10: {0, 1, 0}, 12: {0, 0.5, 0.5}, 34: {1, 0, 1}, 35: {1, 1, 0}, 119: {1, 0, 0}} {
		if got := [3]float64{shown.Waiting[interval], shown.Nodes[0].Transferring[interval], shown.Nodes[0].Running[interval]}; got != want {
			t.Errorf("interval %d has %v, want %v", interval, got, want)
		}
	}
	for i := range 2 * timelineNodes {
		line.add("a", &fsm.TaskView{State: fsm.Running, Node: fsm.NodeID(rune('0' + i)), SubmittedAt: start, StartedAt: start})
	}
	if nodes := line.show().Nodes; len(nodes) != timelineNodes+1 || nodes[timelineNodes].Node != "" {
		t.Errorf("%d rows, of which the last is %q", len(nodes), nodes[len(nodes)-1].Node)
	}
}

// BenchmarkUsage measures a job of 100,000 tasks that have all waited from its start.
func BenchmarkUsage(b *testing.B) {
	r := newRig(b)
	j := r.submit(b, step("a", func(s *client.StepSpec) { s.Array = "1-100000" }))
	r.finish()
	for next := fsm.TaskID(1); next <= 100_000; r.state.Must(fsm.CmdAdvanceJob, fsm.JobRef{ID: j.ID}) {
		for _, v := range r.state.List(fsm.Filter{After: next - 1}) {
			r.state.Time = r.state.Time.Add(time.Millisecond)
			r.finishTask(v.ID, fsm.AttemptResult{Reason: fsm.EndExit, WallTime: time.Second, MemoryPeakBytes: uint64(v.ID)})
			next++
		}
	}
	for b.Loop() {
		if usage, err := r.Usage(b.Context(), r.caller, j, true); err != nil || usage.Partial {
			b.Fatal(usage.Steps, err)
		}
	}
}
