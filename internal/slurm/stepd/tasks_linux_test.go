package stepd

import (
	"fmt"
	"io"
	"maps"
	"os"
	"strings"
	"testing"
)

func TestTasksGetTheirCPUsAndGPUs(t *testing.T) {
	job := environ{"SLURM_CPUS_ON_NODE": "4", "SLURM_NTASKS": "2", "SLURM_CPUS_PER_TASK": "2", "SLURM_JOB_GPUS": "a,b,c,d"}
	for options, want := range map[string]string{
		"": "2 [ ]", "-n4": "1 [   ]", "-On5": "1 [    ]", "--gpus-per-task=t4:2": "2 [a,b c,d]", "--gpus-per-task=1 --gpu-bind=none": "2 [ ]",
		"-n3 --gpu-bind=verbose,single:2": "1 [a a b]", "--gpu-bind=map_gpu:3,0": "2 [d a]",
		"-n5": "", "-c3": "", "-n0": "", "-On9999": "", "--pty": "", "--gpus-per-task=3": "", "--gpu-bind=map_gpu:4": "", "--gpu-bind=mask_gpu:1": "",
	} {
		got := ""
		if s, err := stepIn(strings.Fields(options+" a"), job, map[string]int64{"gpu": 4}); err == nil {
			got = fmt.Sprint(s.cpus, s.gpus)
		}
		if got != want {
			t.Errorf("%q gives %q, want %q", options, got, want)
		}
	}
}

func TestTasksAreCountedFromTheVariablesThatRemain(t *testing.T) {
	env := environ{"SLURM_CPUS_ON_NODE": "4"}
	for i, name := range []string{"SLURM_NTASKS_PER_NODE", "SLURM_NPROCS", "SLURM_NTASKS"} {
		env[name] = fmt.Sprint(4 - i)
		if s, err := stepIn([]string{"a"}, env, nil); err != nil || s.tasks != 4-i {
			t.Errorf("%v gives %+v, %v", env, s, err)
		}
	}
}

func TestTasksShareDefaultsAndPassOnNone(t *testing.T) {
	node := environ{
		"SLURM_CPUS_ON_NODE": "4", "SLURM_PROCID": "0", "SLURM_LOCALID": "0", "SLURM_GTIDS": "0", "SLURM_TASKS_PER_NODE": "1", "https_proxy": "proxy",
		"SLURM_NODEID": "0", "SLURM_NNODES": "1", "SLURM_JOB_NUM_NODES": "1",
		"OMP_NUM_THREADS": "4", "GOMAXPROCS": "4", "GOMEMLIMIT": "80MiB", "JAVA_TOOL_OPTIONS": "-XX:ErgoHeapSizeLimit=100m -XX:ActiveProcessorCount=4",
	}
	s, err := stepOf("-n2 a")
	if err != nil {
		t.Fatal(err)
	}
	env := s.rankEnviron(1, s.environ(0, node.withSubmitters([]string{"GOMAXPROCS=3", "SLURM_ROUND=1", "PATH=/bin"}), node))
	got := fmt.Sprintln(env["OMP_NUM_THREADS"], env["GOMAXPROCS"], env["GOMEMLIMIT"], env["JAVA_TOOL_OPTIONS"])
	if want := "2 3 40MiB -XX:ErgoHeapSizeLimit=50m -XX:ActiveProcessorCount=2\n"; got != want {
		t.Errorf("a task has %q, want %q", got, want)
	}
	env.keepRankInContainers()
	if env["APPTAINERENV_PMI_RANK"] != "1" || env["APPTAINERENV_OMPI_MCA_pmix"] != adviceOnMpirun {
		t.Errorf("a container with --cleanenv would not know its rank: %v", env)
	}
	env["JAVA_TOOL_OPTIONS"] += " -Da=b"
	child := env.without(node)
	maps.DeleteFunc(child, func(name, _ string) bool { return strings.HasPrefix(name, "HOLDFAST_") }) // as sbatch does
	if want := (environ{"GOMAXPROCS": "3", "SLURM_ROUND": "1", "PATH": "/bin", "JAVA_TOOL_OPTIONS": "-Da=b"}); !maps.Equal(child, want) {
		t.Errorf("a job that it submits has %v", child)
	}
}

func TestPMI(t *testing.T) {
	var first strings.Builder
	p := newPMIServer(2, "")
	p.tasks = []io.Writer{&first, io.Discard}
	for _, c := range []struct {
		rank           int
		request, reply string
	}{
		{1, "init pmi_version=1", ""}, {1, "put key=k value=a=b", ""}, {0, "barrier_in", ""},
		{1, "barrier_in", "cmd=barrier_out rc=0\n"}, {0, "get key=k", "cmd=get_result rc=0 value=a=b\n"},
	} {
		first.Reset()
		if err := p.serve(c.rank, "cmd="+c.request); err != nil || first.String() != c.reply {
			t.Errorf("after %+v, rank 0 reads %q: %v", c, first.String(), err)
		}
	}
	if err := p.serve(0, "cmd=init pmi_version=2"); err == nil || !strings.Contains(err.Error(), "mpirun") {
		t.Errorf("version 2: %v", err)
	}
	if p.leave(0) != nil || p.serve(1, "cmd=barrier_in") == nil || p.leave(1) == nil {
		t.Error("want an error exactly where a task would wait for one that has ended")
	}
}

func TestTaskEndsWhileAnotherIsAtTheBarrier(t *testing.T) {
	p := newPMIServer(2, "")
	if err := p.serve(0, "cmd=barrier_in"); err != nil {
		t.Fatal(err)
	}
	if p.leave(1) == nil {
		t.Error("rank 0 would wait for ever for a task that never called MPI_Init")
	}
}

func TestOutputOutlastsASlowReaderButNotALeftover(t *testing.T) {
	var streams taskStreams
	reader, log, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	task, err := streams.addOutput(log, "")
	if err != nil {
		t.Fatal(err)
	}
	defer task.Close()
	want := strings.Repeat("a line\n", 14_000) // more than one pipe holds
	fmt.Fprint(task, want)
	go func() {
		defer log.Close()
		if err := streams.await(0); err != nil {
			t.Error(err)
		}
	}()
	if got, _ := io.ReadAll(reader); string(got) != want {
		t.Errorf("got %d of %d bytes", len(got), len(want))
	}
}

func TestSubmittersThreadCountWins(t *testing.T) {
	node := environ{"SLURM_CPUS_ON_NODE": "4", "SLURM_NTASKS": "4", "SLURM_CPUS_PER_TASK": "1", "OMP_NUM_THREADS": "4", "GOMAXPROCS": "4"}
	for options, want := range map[string]string{
		"-n1": "4 1", "-n1 -c2": "4 2", "-n2": "4 1", "-n1 -c1 --export=OMP_NUM_THREADS": "4 1", "-n1 -c1 --export=NONE": "1 1",
	} {
		s, err := stepIn(strings.Fields(options+" a"), node, nil)
		if err != nil {
			t.Fatal(err)
		}
		s.submitted = []string{"OMP_NUM_THREADS"}
		env := s.environ(0, node, node)
		if got := env["OMP_NUM_THREADS"] + " " + env["GOMAXPROCS"]; got != want {
			t.Errorf("%s gives %s, want %s", options, got, want)
		}
	}
}
