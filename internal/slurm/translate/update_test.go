package translate

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/client"
)

func TestUpdate(t *testing.T) {
	const denied = "Access/permission denied for job 7"
	for _, c := range []struct{ job, words, want string }{
		{"", "JobId=7 TimeLimit=30", "30m0s"},
		{"", "job 7 timel=+5", "15m0s"},
		{"", "TimeLimit-=2:30 Job=7", "7m0s"},
		{"", "JobId=7 TimeLimit=31", denied},
		{"", "JobId=7 TimeLimit=UNLIMITED", denied},
		{"running", "JobId=7 TimeLimit=11", denied},
		{"running", "JobId=7 TimeLimit=10", "10m0s"},
		{"running unlimited", "JobId=7 TimeLimit=1-0 Nice", "24h0m0s 49"},
		{"running operator", "JobId=7 TimeLimit=60 Nice=-5", "1h0m0s 51"},
		{"", "JobId=7 Nice=-5", denied},
		{"running operator", "JobId=7 TimeLimit=infinite", maxTime.String()},
		{"operator", "JobId=7 TimeLimit=+9999999-0", maxTime.String()},
		{"", "JobId=7 Nice=0", "0s 50"},
		{"", "JobId=7 Nice=2147483647", "0s 0"},
		{"unlimited", "JobId=7 TimeLimit=+5", "has no time limit"},
		{"", "JobId=7 TimeLimit=-10", "leaves no time"},
		{"", "JobId=7 TimeLimit=0:00", "at least a minute"},
		{"", "JobId=7 TimeLimit=+UNLIMITED", "invalid TimeLimit"},
		{"", "JobId=7 TimeLimit=", "invalid TimeLimit"},
		{"", "JobId=7 Nice=x", "invalid Nice"},
		{"", "JobId=7 TimeLimit=5 NumCPUs=2", `"NumCPUs=2": scontrol update takes`},
		{"", "JobId=7 =", "scontrol update takes"},
		{"", "JobId=7", "no changes"},
		{"", "TimeLimit=5", "no changes"},
	} {
		is := func(word string) bool { return slices.Contains(strings.Fields(c.job), word) }
		row := Row{Job: new(client.JobRecord), State: Pending}
		row.Job.ID = "j7"
		row.Job.Spec = client.TaskSpec{Labels: map[string]string{Label: "short"}}
		if !is("unlimited") {
			row.Job.Spec.Timeouts.Run = client.Duration(10 * time.Minute)
		}
		if is("running") {
			row.State = Running
		}
		cluster := &client.PartitionList{Operator: is("operator"), Partitions: []client.Partition{{Name: "short", MaxTime: client.Duration(30 * time.Minute)}}}
		var update client.JobUpdate
		u, err := ParseUpdate(strings.Fields(c.words))
		if err == nil {
			update, err = u.For([]Row{row}, cluster)
		}
		got := time.Duration(update.Timeout).String()
		if update.Priority != nil {
			got += fmt.Sprint(" ", *update.Priority)
		}
		if err == nil && got != c.want || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s of a job that is %q: got %s, %v; want %s", c.words, c.job, got, err, c.want)
		}
	}
}
