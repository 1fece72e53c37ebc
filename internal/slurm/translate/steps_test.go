package translate

import (
	"strings"
	"testing"
	"time"

	"holdfast/client"
)

// recordWithSteps has a job whose run has ended for some reason, with two of its three steps.
func recordWithSteps(reason string) client.JobRecord {
	start := time.Date(2026, 3, 1, 8, 0, 0, 0, time.UTC)
	end := start.Add(time.Minute)
	record := client.JobRecord{Spec: client.TaskSpec{Command: []string{"sbatch"}, Slurm: &client.SlurmJob{Strict: true}}}
	record.ID, record.Name, record.Steps = "j7", "fit", []client.JobStep{{}}
	record.Started = []client.TaskRecord{{ID: "t9", State: "failed", Reason: reason, StartedAt: &start, FinishedAt: &end, Sruns: &client.SrunRecord{
		Count: 3, Derived: client.SrunExit{Signal: 9},
		Steps: []client.SrunStep{
			{Number: 1, Name: "a\nb", StartedAt: start, FinishedAt: new(start.Add(time.Second)), Exit: client.SrunExit{Signal: 9}, OutOfMemory: true},
			{Number: 2, Name: "last", StartedAt: start},
		},
	}}}
	return record
}

func TestAccountingOfSteps(t *testing.T) {
	const job, batch = "7|fit|NODE_FAIL|1:0|0:9|00:01:00\n", "7.batch|batch|NODE_FAIL|1:0||00:01:00\n"
	const first, second = "7.1|a?b|OUT_OF_MEMORY|0:125||00:00:01\n", "7.2|last|NODE_FAIL|0:0||00:01:00\n"
	for line, want := range map[string]string{
		"7": job + batch + first + second, "7.2,7.batch": batch + second, "7.1,7": job + batch + first + second, "7.0": "", "-X 7.1": job,
	} {
		options, words, err := NewParser(SacctOptions).Parse(strings.Fields("-nP -o JobID,JobName,State,ExitCode,Derived,Elapsed "+line), true)
		refs, refsErr := ParseRefs(words)
		rows, rowsErr := Rows([]client.JobRecord{recordWithSteps("lost")}, Select(refs), false, time.Now())
		if err != nil || refsErr != nil || rowsErr != nil {
			t.Fatal(err, refsErr, rowsErr)
		}
		var out strings.Builder
		if err := WriteAccounting(&out, options, rows); err != nil || out.String() != want {
			t.Errorf("%s: got %q, %v, want %q", line, out.String(), err, want)
		}
		if running := RunningSteps(rows); len(running) > 0 {
			t.Errorf("%s: %d steps outlive their job", line, len(running))
		}
	}
}

func TestMissingStepsAreNamed(t *testing.T) {
	record := recordWithSteps("lost")
	missing := func() string {
		rows, err := Rows([]client.JobRecord{record}, nil, false, time.Now())
		if err != nil {
			t.Fatal(err)
		}
		return MissingSteps(rows)
	}
	sruns := record.Started[0].Sruns
	dropped := missing()
	sruns.Count = 2
	unreported := missing()
	sruns.Steps[1].FinishedAt = sruns.Steps[0].FinishedAt
	if complete := missing(); !strings.Contains(dropped, "2 of the 3") || !strings.Contains(unreported, "has not reported") || complete != "" {
		t.Errorf("got %q, %q and %q", dropped, unreported, complete)
	}
}

func TestStepAtItsLimitIsNoSuccess(t *testing.T) {
	record := recordWithSteps("exit")
	step := &record.Started[0].Sruns.Steps[0]
	step.Exit, step.OutOfMemory, step.TimedOut, step.TimeLimit = client.SrunExit{}, false, true, client.Duration(time.Minute)
	rows, err := Rows([]client.JobRecord{record}, nil, false, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	row := rows[0].Steps()[1]
	if shown := row.DescribeStep()[0]; row.accountedState() != Timeout || !strings.HasSuffix(shown, "TimeLimit=00:01:00") {
		t.Errorf("it is %s: %s", row.accountedState(), shown)
	}
}
