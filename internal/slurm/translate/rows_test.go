package translate

import (
	"strings"
	"testing"
	"time"

	"holdfast/client"
)

// testRows are of a job that has run out of time, and of an array that takes two records.
func testRows(t *testing.T, options Options) []Row {
	t.Helper()
	now := time.Date(2026, 3, 1, 12, 0, 0, 0, time.Local)
	begun := now.Add(-90 * time.Second)
	record := func(id, name string, step client.JobStep) client.JobRecord {
		return client.JobRecord{Job: client.Job{ID: id, Steps: []client.JobStep{step}}, Spec: client.TaskSpec{
			Labels: map[string]string{Label: "batch"}, Env: map[string]string{"SLURM_JOB_NAME": name, "SLURM_JOB_USER": "ada"},
			Resources: client.Resources{CPUMillis: 2000, MemoryBytes: 1 << 30}, Timeouts: client.Timeouts{Run: client.Duration(48 * time.Hour)},
		}}
	}
	single := record("j9", "two\nlines", client.JobStep{})
	single.Started = []client.TaskRecord{{ID: "t1", State: "failed", Reason: "timeout", NodeName: "a", StartedAt: &begun, FinishedAt: &now}}
	first := record("j12", "a-long-sweep", client.JobStep{Array: true, MaxParallel: 1, Tasks: client.JobCounts{Running: 1}})
	second := first
	first.Pending, first.Cancelled, second.Pending = "4-5", "3", "6,8"
	first.Started = []client.TaskRecord{
		{ID: "t2", Index: 1, State: "failed", Reason: "exit", ExitCode: 3, NodeName: "a", StartedAt: &begun, FinishedAt: &now},
		{ID: "t3", Index: 2, State: "running", NodeName: "b", StartedAt: &begun},
	}
	refs, err := ParseRefs([]string{options.Value("jobs")})
	if err != nil {
		t.Fatal(err)
	}
	rows, err := Rows([]client.JobRecord{first, second, single}, Select(refs), options.Has("array"), now)
	if err != nil {
		t.Fatal(err)
	}
	return rows
}

func TestFormats(t *testing.T) {
	for command, want := range map[string]string{
		"squeue -j 12_[2,4-8]": `
             JOBID PARTITION     NAME     USER ST       TIME  NODES NODELIST(REASON)
      12_[4-6,8%1]     batch a-long-s      ada PD       0:00      1 (JobArrayTaskLimit)
              12_2     batch a-long-s      ada  R       1:30      1 b
`,
		"squeue -hr -j 9,12_[2,6-7] -S -i -o %i|%A|%j|%.5l|%L": `
12_6|12|a-long-sweep|2-00:00:00|2-00:00:00
12_2|1000000003|a-long-sweep|2-00:00:00|1-23:58:30
9|9|two?lines|2-00:00:00|1-23:58:30
`,
		"sacct -X --parsable2 -o jobid,state,exit,elapsed": `
JobID|State|ExitCode|Elapsed
9|TIMEOUT|0:0|00:01:30
12_1|FAILED|3:0|00:01:30
12_2|RUNNING|0:0|00:01:30
12_[3%1]|CANCELLED|0:0|00:00:00
12_[4-6,8%1]|PENDING|0:0|00:00:00
`,
		"sacct --job 12_1 --format=JobID,JobName,State%-7": `
JobID           JobName State   $
------------ ---------- ------- $
12_1         a-long-sw+ FAILED  $
12_1.batch        batch FAILED  $
`,
		"sinfo": `
PARTITION AVAIL  TIMELIMIT  NODES  STATE NODELIST
batch*       up   infinite      1    mix a
batch*       up   infinite      1   idle b
gpu          up    1:00:00      1  down* g
`,
		"sinfo -h -o %R|%N|%C|%G": `
batch|a,b|1/23/0/24|(null)
gpu|g|0/0/8/8|gpu:t4:4
`,
	} {
		words := strings.Fields(command)
		options, _, err := NewParser(map[string]string{"squeue": SqueueOptions, "sacct": SacctOptions, "sinfo": SinfoOptions}[words[0]]).Parse(words[1:], true)
		if err != nil {
			t.Fatal(err)
		}
		var out strings.Builder
		switch words[0] {
		case "squeue":
			err = WriteQueue(&out, options, testRows(t, options))
		case "sacct":
			err = WriteAccounting(&out, options, testRows(t, options))
		default:
			err = WriteInfo(&out, options, testCluster())
		}
		if err != nil || out.String() != strings.ReplaceAll(want[1:], "$", "") {
			t.Errorf("%s: %v\n%s", command, err, &out)
		}
	}
}

func TestOwnLoginNameSelectsOwnJobs(t *testing.T) {
	filter := Filter{Users: []string{"laptop"}, Self: []string{"laptop"}}
	rows := testRows(t, nil)
	rows[0].Job.Mine = true
	if got := filter.Apply(rows); len(got) != 1 || got[0].ID() != "9" {
		t.Errorf("got %d rows", len(got))
	}
}

func TestMoments(t *testing.T) {
	now := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	for text, want := range map[string]string{
		"midnight": "2026-03-01T00:00:00", "now-2days": "2026-02-27T12:00:00", "now-90": "2026-03-01T11:58:30", "08:30": "2026-03-01T08:30:00",
		"2025-12-31T23:00": "2025-12-31T23:00:00", "0215": "2026-02-15T00:00:00", "02/15/25": "2025-02-15T00:00:00",
	} {
		if got, err := ParseMoment(text, now); err != nil || got.Format(timeLayout) != want {
			t.Errorf("%s: got %v, %v", text, got, err)
		}
	}
}
