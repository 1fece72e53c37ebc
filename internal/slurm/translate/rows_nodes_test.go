package translate

import (
	"strings"
	"testing"
	"time"

	"holdfast/client"
)

// wideRows has an array of three nodes each. One element runs a step on its last two nodes, and one waits.
func wideRows(t *testing.T) []Row {
	t.Helper()
	now := time.Now()
	record := client.JobRecord{Job: client.Job{ID: "j4", Steps: []client.JobStep{{Array: true}}}, Pending: "2", Spec: client.TaskSpec{
		Gang: 3, Resources: client.Resources{CPUMillis: 2000, MemoryBytes: 100 << 20}, Devices: client.Devices{"gpu": 1},
	}}
	record.Started = []client.TaskRecord{{
		ID: "t1", Index: 1, State: "running", StartedAt: &now, NodeName: "n1", NodeNames: []string{"n1", "n2", "n3"},
		Sruns: &client.SrunRecord{Steps: []client.SrunStep{{Tasks: 2, CPUs: 4, MemoryBytes: 200 << 20, Nodes: []int{1, 2}, StartedAt: now}}},
	}}
	rows, err := Rows([]client.JobRecord{record}, nil, true, now)
	if err != nil {
		t.Fatal(err)
	}
	return rows
}

func TestAJobOfSeveralNodesIsOneRow(t *testing.T) {
	var out strings.Builder
	if err := WriteQueue(&out, Options{{Name: "noheader"}, {Name: "format", Value: "%i|%D|%C|%c|%m|%b|%R|%B"}}, wideRows(t)); err != nil {
		t.Fatal(err)
	}
	options := Options{{Name: "noheader"}, {Name: "parsable2"}, {Name: "format", Value: "JobID,NNodes,NodeList,ReqMem,AllocTRES"}}
	if err := WriteAccounting(&out, options, wideRows(t)); err != nil {
		t.Fatal(err)
	}
	const want = `4_2|3|6|2|100M|gres:gpu:1|(Resources)|n/a
4_1|3|6|2|100M|gres:gpu:1|n[1-3]|n1
4_1|3|n[1-3]|300M|billing=6,cpu=6,gres/gpu=3,mem=300M,node=3
4_1.batch|1|n1||cpu=2,gres/gpu=1,mem=100M,node=1
4_1.0|2|n[2-3]||cpu=4,mem=200M,node=2
4_2|3|None assigned|300M|
`
	if out.String() != want {
		t.Errorf("got\n%s", &out)
	}
	described := strings.Join(wideRows(t)[0].Describe(""), " ")
	if !strings.Contains(described, "NodeList=n[1-3] BatchHost=n1 NumNodes=3 NumCPUs=6 NumTasks=3") || !strings.Contains(described, "MinMemoryNode=100M") {
		t.Errorf("got %s", described)
	}
}

func TestAnyNodeSelectsItsJob(t *testing.T) {
	filter := Filter{Nodes: []string{"n3", "n4"}}
	if rows := filter.Apply(wideRows(t)); len(rows) != 1 || rows[0].ID() != "4_1" {
		t.Errorf("got %+v", rows)
	}
}
