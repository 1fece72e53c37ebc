package stepd

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"holdfast/internal/gang"
)

// wideJob is testJob on three nodes.
func wideJob(variables string) environ {
	return testJob("SLURM_JOB_NODELIST=n1,n2,n3.lab SLURM_JOB_NUM_NODES=3 SLURM_MEM_PER_NODE=300 " + variables)
}

// enqueue returns a step that has its places if it can start at once.
func enqueue(q *stepQueue, job environ, options string) (*step, *turn, error) {
	s, err := testSettings.parseStep(strings.Fields(options+" fit"), job, job)
	if err != nil {
		return nil, nil, err
	}
	t := new(turn)
	t.describe(s, job)
	q.add(t)
	return s, t, nil
}

func wideQueue() *stepQueue { return new(newStepQueue(testSettings.resources(wideJob("")), 3)) }

func ranksByNode(t *turn) string {
	var parts []string
	for _, share := range t.shares {
		parts = append(parts, fmt.Sprint(share.Node, share.ranks))
	}
	return strings.Join(parts, " ")
}

func TestWhereTasksRun(t *testing.T) {
	for _, c := range [][3]string{
		{"", "", "0 [0] 1 [1] 2 [2]"},
		{"SLURM_NNODES=1", "", "0 [0] 1 [1] 2 [2]"},
		{"SLURM_NTASKS=5", "", "0 [0 1] 1 [2 3] 2 [4]"},
		{"SLURM_NTASKS=5", "-n2", "0 [0] 1 [1]"},
		{"SLURM_NTASKS=5", "-N2", "0 [0 1 2] 1 [3 4]"},
		{"SLURM_NTASKS=5", "-m cyclic:block", "0 [0 3] 1 [1 4] 2 [2]"},
		{"SLURM_NTASKS=5 SLURM_DISTRIBUTION=cyclic", "-m *", "0 [0 1] 1 [2 3] 2 [4]"},
		{"SLURM_NTASKS_PER_NODE=2", "-N2", "0 [0 1] 1 [2 3]"},
		{"", "-N2 -c2", "0 [0 1] 1 [2 3]"},
		{"", "-N2-9", "0 [0] 1 [1] 2 [2]"},
		{"", "-N1 -w n2", "1 [0]"},
		{"", "-n1 -w n3", "2 [0]"},
		{"", "-N2 -w n3.lab", "0 [0] 2 [1]"},
		{"", "-N2 -w n3,n[2-3]", "1 [0] 2 [1]"},
		{"SLURM_JOB_NUM_NODES=", "-w n2", "1 [0]"},
		{"SLURM_JOB_NUM_NODES=", "-x n2,other", "0 [0] 2 [1]"},
		{"", "-N2 -r1", "1 [0] 2 [1]"},
		{"", "-n1 --pty -w n2", "1 [0]"},
		// The calls of Open MPI and MPICH
		{"SLURM_NTASKS=12", "--ntasks-per-node=1 --kill-on-bad-exit --mpi=none --nodes=2 --nodelist=n2,n3 --ntasks=2 --cpu-bind=none", "1 [0] 2 [1]"},
		{"SLURM_NTASKS=12 SLURM_NTASKS_PER_NODE=4", "-N 3 -n 3 --input none", "0 [0] 1 [1] 2 [2]"},

		{"", "-N4", "rejected"}, {"", "-n13", "rejected"}, {"", "-N1 -n5", "rejected"}, {"", "-w n9", "rejected"}, {"", "-x n1", "rejected"},
		{"", "-N1 -w n1 -x n1", "rejected"}, {"", "-N2 -r2", "rejected"}, {"", "-N1 -r3", "rejected"}, {"", "-N1 -r1 -w n2", "rejected"},
		{"", "-n1 -x n[1-3]", "rejected"}, {"", "-w n[", "rejected"}, {"", "-G2", "rejected"}, {"", "-G7", "rejected"},
		{"", "-m plane=2", "refused"}, {"", "-m arbitrary", "refused"}, {"", "-m block,Pack", "refused"}, {"SLURM_HOSTFILE=a", "", "refused"},
		{"", "-w ./hosts", "refused"}, {"", "-N3-2", "refused"},
		{"SLURM_JOB_NODELIST=my-node SLURM_JOB_NUM_NODES=1", "-w my+node -m plane=2 -r0", "rejected"},
		{"SLURM_JOB_NODELIST=my-node SLURM_JOB_NUM_NODES=1", "-w my+node -m plane=2", "0 [0]"},
	} {
		_, turn, err := enqueue(wideQueue(), wideJob(c[0]), c[1])
		got := "refused"
		if _, rejected := errors.AsType[rejection](err); rejected {
			got = "rejected"
		} else if err == nil {
			got = ranksByNode(turn)
		}
		if got != c[2] {
			t.Errorf("%s with %s: got %s (%v), want %s", c[1], c[0], got, err, c[2])
		}
	}
}

func TestStepsShareSeveralNodes(t *testing.T) {
	q, turns := wideQueue(), map[string]*turn{}
	const small = "--exact --mem=10 --gres=gpu:1 "
	for _, c := range [][3]string{
		{"a", small + "-n1", "a[{0 [0]}]"},
		{"b", small + "-n1", "b[{1 [0]}]"},
		{"c", "-n1", "c[{2 [0 1]}]"},
		{"d", small + "-n2 -w n3", ""},
		{"e", small + "-n2", "e[{0 [1]} {1 [1]}]"},
		{"f", "--overlap -G4", "f[{0 [0 1]} {1 [0]} {2 [0]}]"},
		{"c", "ends", ""},
		{"b", "ends", "d[{1 [0]} {2 [0]}]"},
	} {
		before := slices.Clone(q.running)
		if c[1] == "ends" {
			q.remove(turns[c[0]])
		} else if _, turn, err := enqueue(q, wideJob(""), "-J "+c[0]+" "+c[1]); err != nil {
			t.Fatal(err)
		} else {
			turns[c[0]] = turn
		}
		got := ""
		for _, turn := range q.running {
			if !slices.Contains(before, turn) {
				got += turn.note.Name + fmt.Sprint(turn.places())
			}
		}
		if got != c[2] {
			t.Fatalf("after %s %s: got %q, want %q", c[0], c[1], got, c[2])
		}
	}
	if note := turns["d"].note; note.Nodes != 0b110 || note.CPUs != 2 || note.GPUs != 2 {
		t.Errorf("the record has %+v", note)
	}
}

func TestTaskKnowsItsPlace(t *testing.T) {
	const names = "PROCID NODEID LOCALID GTIDS JOB_NUM_NODES NNODES TASKS_PER_NODE STEP_NODELIST"
	for options, want := range map[string]string{
		"-n7":             "n3.lab 6 2 1 5,6 3 3 3,2(x2) n1,n2,n3.lab (vector,(0,1,3),(1,2,2))",
		"-N2 -n4 -r1":     "n3.lab 3 1 1 2,3 3 2 2(x2) n2,n3.lab (vector,(0,2,2))",
		"-n7 -m cyclic":   "n3.lab 5 2 1 2,5 3 3 3,2(x2) n1,n2,n3.lab (vector,(0,3,1))",
		"-n1 -w n3 -x n1": "n3.lab 0 0 0 0 3 1 1 n3.lab (vector,(0,1,1))",
	} {
		job := wideJob("SLURM_PROCID=9")
		s, turn, err := enqueue(wideQueue(), job, options)
		if err == nil {
			err = errors.Join(s.takePlaces(turn.places(), gang.Member{Rank: 2, Size: 3}), s.bindGPUs(job))
		}
		if err != nil {
			t.Fatal(err)
		}
		env := s.rankEnviron(len(s.local().ranks)-1, s.environ(0, job, job))
		got := env.fileName("%N ")
		for name := range strings.FieldsSeq(names) {
			got += env["SLURM_"+name] + " "
		}
		if got += s.processMapping(); got != want {
			t.Errorf("%s: got %s, want %s", options, got, want)
		}
	}
}

func TestDaemonsOfMpirunGetNoneOfMPIsVariables(t *testing.T) {
	job := wideJob("")
	for program, want := range map[string]bool{"/opt/bin/orted": false, "prted": false, "./ring": true} {
		s, err := testSettings.parseStep([]string{program}, job, job)
		if err != nil {
			t.Fatal(err)
		}
		if env := s.rankEnviron(0, job); env.has("OMPI_MCA_pmix") != want || env.has("PMI_RANK") != want {
			t.Errorf("%s has %v", program, env)
		}
	}
}

func TestHostnames(t *testing.T) {
	for list, want := range map[string]string{
		"g[09-10,3]x,,big": "[g09x g10x g3x big]", "r[1-2]n[1-2]": "[r1n1 r1n2 r2n1 r2n2]", "a[1": "[]", "a[2-1]": "[]", "a[0-9223372036854775807]": "[]",
	} {
		if got, _ := Hostnames(list); fmt.Sprint(got) != want {
			t.Errorf("%s gives %v", list, got)
		}
	}
}

func FuzzLayout(f *testing.F) {
	f.Add("-N2-3 -n5 -w n[1-2] -x n3 -m cyclic -G4 --ntasks-per-node=3")
	f.Add("-r1 -N2 -c2 --gpus-per-task=1")
	f.Fuzz(func(t *testing.T, options string) {
		s, turn, err := enqueue(wideQueue(), wideJob(""), options)
		if err != nil {
			return
		}
		var ranks []int
		for _, share := range s.shares {
			ranks = append(ranks, share.ranks...)
		}
		slices.Sort(ranks)
		nodes := nodeSet(turn.note.Nodes)
		if ranks = slices.Compact(ranks); len(ranks) != s.tasks || ranks[len(ranks)-1] != s.tasks-1 {
			t.Errorf("%d tasks have the ranks %v", s.tasks, ranks)
		}
		if turn.number != 0 || nodes&s.choice.excluded != 0 || s.choice.required&^nodes != 0 {
			t.Errorf("in an idle job, step %d gets the nodes %b for %+v", turn.number, nodes, s.choice)
		}
	})
}
