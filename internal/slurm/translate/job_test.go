package translate

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/client"
	"holdfast/internal/slurm/stepd"
)

func testCluster() *client.PartitionList {
	return &client.PartitionList{
		HostAccount: &client.HostAccount{Name: "ada", UID: 1500, GID: 1500, Home: "/home/ada"},
		Partitions: []client.Partition{
			{Name: "batch", Paths: []string{"/lab:rw", "/apps", "/linked:rw"}},
			{Name: "gpu", GPUs: 1, Home: "ro", MemoryPerCPU: "1GiB", MaxTime: client.Duration(time.Hour), Preemptible: true},
		},
		Nodes: []client.PartitionNode{
			{Name: "a", Partitions: []string{"batch"}, State: "up", CPUMillis: 8000, UsedCPUMillis: 1000, MemoryBytes: 16 << 30, Features: []string{"name", "intel"}},
			{Name: "b", Partitions: []string{"batch"}, State: "up", CPUMillis: 16_000, MemoryBytes: 64 << 30},
			{Name: "g", Partitions: []string{"gpu"}, State: "down", CPUMillis: 8000, MemoryBytes: 32 << 30, Devices: client.Devices{"gpu": 4, "gpu-model-t4": 4}},
		},
	}
}

// submission has a script whose second line is body.
func submission(body string) (*Submission, error) {
	script, err := ReadScript("job.sh", "#!/bin/sh\n"+body+"\n")
	if err != nil {
		return nil, err
	}
	return &Submission{
		Script: script, Options: append(Options{{Name: "job-name", Value: "job.sh"}}, script.Options...), Cluster: testCluster(), Dir: "/lab/run",
		Environ:      []string{"KEY=private", "OTHER=1", "HOLDFAST_TOKEN=hf_x", "HOME=/elsewhere", "BASH_FUNC_module%%=() { :; }"},
		LoginEnviron: func() []string { return []string{"LOGIN=1"} },
		Resolve:      func(dir string) (string, error) { return strings.Replace(dir, "/linked", "/mnt/real", 1), nil },
		Element:      func(r Ref) (Ref, error) { return r, nil },
	}, nil
}

func jobOf(body string) (*client.JobSpec, []string, error) {
	s, err := submission(body)
	if err != nil {
		return nil, nil, err
	}
	return s.Job()
}

func TestDirectivesBecomeASpec(t *testing.T) {
	const gib = 1 << 30
	for directives, wants := range map[string][]string{
		"":                                  {fmt.Sprintf(`"cpu_millis":1000,"memory_bytes":%d`, 2*gib), `"work_dir":"/lab/run"`, `"command":["sbatch"]`},
		"-n 2 -c 3 --mem-per-cpu=1G":        {fmt.Sprintf(`"cpu_millis":6000,"memory_bytes":%d`, 6*gib), `"SLURM_NTASKS":"2"`},
		"--exclusive --mem=0":               {fmt.Sprintf(`"cpu_millis":8000,"memory_bytes":%d`, 16*gib)},
		"--exclusive --mem=32G":             {`"cpu_millis":16000`, `"exclusive":true`},
		"-c 12 --mem=0":                     {fmt.Sprintf(`"memory_bytes":%d`, 64*gib)},
		"-t 2-0:00":                         {`"run":"48h0m0s"`},
		"-t 1:30 -N 1-4":                    {`"run":"2m0s"`},
		"-p gpu":                            {`"devices":{"gpu":1}`, `"run":"1h0m0s"`, `"preemptible":true`, `{"source":"/home/ada","target":"/home/ada"}`},
		"-p gpu --gres=gpu:T4:2":            {`"devices":{"gpu":2,"gpu-model-t4":2}`},
		"-p gpu -n2 --gpus-per-task=2":      {`"devices":{"gpu":4}`},
		"-p gpu -G2 --cpus-per-gpu=3":       {`"cpu_millis":6000`},
		"-p gpu -G2 --mem-per-gpu=4G":       {fmt.Sprintf(`"memory_bytes":%d`, 8*gib)},
		"-p old,batch,gpu --gres=gpu":       {`"slurm.partition":"gpu"`},
		"-a 9,1-7:2,3%2":                    {`"array":"1-9:2"`, `"max_parallel":2`, `"SLURM_JOB_STDOUT":"slurm-%A_%a.out"`},
		"-d afterok:1:2,3,afterany:2:4_1":   {`{"job":"j3","has":"succeeded"}`, `{"job":"j4","index":1,"has":"finished"}`},
		"-d singleton":                      {`"singleton":true`},
		"-d after:1+5,afternotok:2":         {`"has":"started","delay":"5m0s"`, `"has":"failed"`},
		"--kill-on-invalid-dep=no -a 1-3,":  {`"keep_waiting":true`, `"array":"1-3"`},
		"-C (amd|intel)&name":               {`"any_label":["amd|intel"]`, `{"key":"name","op":"exists"}`},
		"-p gpu --no-requeue":               {`"on_lost":"fail"`, `"preemptible":true`},
		"-p gpu,batch --no-requeue":         {`"slurm.partition":"batch"`},
		"-a 1-2 -d aftercorr:3":             {`"after_each":["j3"]`},
		"-C intel -x a9,c[1-4]":             {`"constraints":[{"key":"intel","op":"exists"}]`},
		"-x a":                              {`{"key":"name","op":"not_in","values":["a"]}`},
		"--no-requeue -H --nice --tmp 1G":   {`"on_lost":"fail"`, `"held":true`, `"priority":49`, fmt.Sprintf(`"disk_bytes":%d`, gib)},
		"-D /linked/x -o /linked/%u/%j":     {`"work_dir":"/mnt/real/x"`, `{"source":"/mnt/real","target":"/linked","writable":true}`},
		"-D /other -o /home/%u/log -e none": {`{"source":"/other","target":"/other","writable":true}`, `"SLURM_JOB_STDERR":"/dev/null"`},
	} {
		job, _, err := jobOf("#SBATCH " + directives)
		if err != nil {
			t.Errorf("%s: %v", directives, err)
			continue
		}
		job.Steps[0].Secrets = nil
		text, _ := json.Marshal(job)
		for _, want := range wants {
			if !strings.Contains(string(text), want) {
				t.Errorf("%s: %s is missing from %s", directives, want, text)
			}
		}
	}
}

func TestRefusalsNameTheirLine(t *testing.T) {
	for _, directives := range []string{
		"-N 65", "-N 1 -n 8 --ntasks-per-node=4", "-w b", "hetjob", "--begin=soon", "--container-image=x", "--deadline=now",
		"-d afterok:1+5", "-d expand:1", "-C intel|a&name", "-d afterok:1?afterok:2", "-d afterok:", "-C a|b", "-C amd", "-p old", "-c 17", "--mem=65G", "--gres=gpu",
		"-p gpu -G a100:1", "-p gpu -t 2:00:00", "-p gpu -t 0", "--mem-per-gpu=1G", "--mem=1 --mem-per-cpu=1", "-a 1-2000000", "-a 1%x",
		"-o /tmp/log", "-o /apps/log", "-p gpu -o /home/ada/log", "-e ../../log", "--signal=X", "--ti=5", "--nosuch", "stray", "-J 'a",
	} {
		if _, _, err := jobOf("#SBATCH " + directives); err == nil || !strings.HasPrefix(err.Error(), "job.sh:2: ") {
			t.Errorf("%s: got %v", directives, err)
		}
	}
}

func TestWhatIsIgnoredGivesAWarning(t *testing.T) {
	s, err := submission("#SBATCH --mail-type=END -A lab\n#PBS -N x\ntrue\n#SBATCH -N 2")
	if err != nil {
		t.Fatal(err)
	}
	_, warnings, err := s.Job()
	warnings = append(warnings, s.Notices()...)
	text := strings.Join(warnings, "\n")
	if err != nil || !strings.Contains(text, "--mail-type, --account") || !strings.Contains(text, "job.sh:3: #PBS") || !strings.Contains(text, "job.sh:5: ") {
		t.Errorf("got %q, %v", warnings, err)
	}
}

func TestHomeIsWhereItsUserKnowsIt(t *testing.T) {
	s, err := submission("true")
	if err != nil {
		t.Fatal(err)
	}
	s.Home, s.Cluster.HostAccount.Home = "/u/ada", "/home/ada"
	s.Resolve = func(dir string) (string, error) { return strings.Replace(dir, "/u/", "/home/", 1), nil }
	s.Environ = []string{"HOME=/u/ada"}
	job, warnings, err := s.Job()
	if err != nil || len(warnings) != 0 {
		t.Fatalf("got %q, %v", warnings, err)
	}
	if mounts := job.Steps[0].Mounts; !slices.Contains(mounts, client.Mount{Source: "/home/ada", Target: "/u/ada", Writable: true}) {
		t.Errorf("the home is not where its user knows it: %+v", mounts)
	}
}

func TestReplacedPathGivesAWarning(t *testing.T) {
	for body, want := range map[string]int{
		"export PATH=/usr/bin\nsrun a\nsrun b": 1,
		"PATH=/apps:$PATH\nsrun a":             0,
		"PATH=/run/sbatch/bin:/bin\nsrun a":    0,
		"PYTHONPATH=/apps\nsrun a":             0,
		"srun a\nPATH=/bin\n# srun b":          0,
	} {
		_, warnings, err := jobOf(body)
		if err != nil || len(warnings) != want {
			t.Errorf("%q: got %q, %v", body, warnings, err)
		}
	}
}

func unpack(t *testing.T, job *client.JobSpec, name string) string {
	t.Helper()
	var bundle []byte
	for _, secret := range job.Steps[0].Secrets {
		bundle = append(bundle, secret.ValueBase64...)
	}
	p, err := stepd.Unpack(bufio.NewReader(bytes.NewReader(bundle)))
	if err != nil {
		t.Fatal(err)
	}
	if name == "environment" {
		return strings.Join(append(p.Environ, ""), "\x00")
	}
	return p.Script
}

func TestEnvironmentAndScriptAreOnlyInSecrets(t *testing.T) {
	for export, want := range map[string][]string{
		"":                            {"KEY=private", "OTHER=1", "BASH_FUNC_module%%=() { :; }"},
		`--export="ALL,A='private,'"`: {"KEY=private", "OTHER=1", "BASH_FUNC_module%%=() { :; }", "A=private,"},
		"--export=KEY,HOLDFAST_TOKEN": {"LOGIN=1", "KEY=private"},
		"--export=USER=db":            {"LOGIN=1", "USER=db"},
		"--export=NONE":               {"LOGIN=1"},
	} {
		job, _, err := jobOf("#SBATCH " + export + "\necho private")
		if err != nil {
			t.Fatal(err)
		}
		if got := unpack(t, job, "environment"); got != strings.Join(want, "\x00")+"\x00" {
			t.Errorf("%s: got %q", export, got)
		}
		job.Steps[0].Secrets = nil
		if text, _ := json.Marshal(job); bytes.Contains(text, []byte("private")) {
			t.Errorf("%s: colleagues could read %s", export, text)
		}
	}
}

func TestChangedHomeAndUserReachTheJob(t *testing.T) {
	for _, c := range []struct {
		home, export, want string
		uid, warnings      int
	}{
		{"/lab/clean", "ALL", "HOME=/lab/clean USER=db ", 1500, 0},
		{"/lab/clean", "HOME", "HOME=/lab/clean ", 1500, 0},
		{"/lab/clean", "NONE", "", 1500, 0},
		{"/tmp", "ALL", "HOME=/tmp ", 0, 0},
		{"/root", "ALL", "", 0, 1},
		{"/root", "ALL,HOME=/x", "HOME=/x ", 0, 0},
	} {
		s, err := submission("#SBATCH --export=" + c.export)
		if err != nil {
			t.Fatal(err)
		}
		s.Home, s.UID, s.Environ = c.home, c.uid, []string{"HOME=" + c.home, "USER=db"}
		s.LoginEnviron = func() []string { return slices.Clone(s.Environ) }
		job, warnings, err := s.Job()
		if err != nil {
			t.Fatal(err)
		}
		got := strings.ReplaceAll(unpack(t, job, "environment"), "\x00", " ")
		if got != c.want || len(warnings) != c.warnings {
			t.Errorf("%+v: got %q, %q", c, got, warnings)
		}
	}
}

func TestLargeScriptTakesSeveralSecrets(t *testing.T) {
	var text strings.Builder
	for text.Len() < 50_000 {
		text.WriteString("echo " + rand.Text() + "\n")
	}
	job, _, err := jobOf(text.String())
	if err != nil || len(job.Steps[0].Secrets) < 2 || !strings.Contains(unpack(t, job, "slurm_script"), text.String()) {
		t.Errorf("got %v", err)
	}
	if _, _, err := jobOf(text.String() + strings.ToLower(text.String())); err == nil {
		t.Error("a script that cannot fit was accepted")
	}
}

// FuzzDirectives wants no panic, and no job with more than one node's worth of anything on each node.
func FuzzDirectives(f *testing.F) {
	for _, seed := range []string{
		"#SBATCH -J 'a b' --time=1-2:3 --mem=4G # comment", "#SBATCH -a 1-9:2,4%3 -d afterok:1:2_3,singleton", "#SBATCH -p gpu --gres=gpu:t4:2 -w g[1-2]",
		"#SBATCH --signal=B:USR1@30 -o %x/%4j.out --export=ALL,A='1,2'", "#SBATCH -n4 -N1-2 -x a[01-09],b\nsrun -n2 \\\n x", "#SBATCH --nice=5 -C a&b \\",
		"#SBATCH -N2-3 -n5 --ntasks-per-node=3 -m cyclic:block --spread-job", "#SBATCH -p gpu -G t4:4 --gpus-per-node=2 --gpus-per-task=1",
	} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, body string) {
		job, _, err := jobOf(body)
		if err != nil {
			return
		}
		step := job.Steps[0]
		if step.Resources.CPUMillis < 1000 || step.Resources.CPUMillis > 16_000 || step.Resources.MemoryBytes < minMemoryMiB*mebibyte ||
			step.Resources.MemoryBytes > 64<<30 || step.Devices["gpu"] > 4 || step.Gang > maxNodes || step.Timeouts.Run < 0 || len(job.Name) > maxNameBytes {
			t.Fatalf("got %+v", step)
		}
		if got := unpack(t, job, "slurm_script"); got != "#!/bin/sh\n"+body+"\n" {
			t.Fatalf("the script became %q", got)
		}
		indexes, err := ParseIndexes(step.Array)
		again, _ := ParseIndexes(FormatIndexes(indexes))
		if err != nil || !slices.Equal(indexes, again) || step.Array != "" && itoa(len(indexes)) != step.Env["SLURM_ARRAY_TASK_COUNT"] {
			t.Fatalf("the array %q: %v", step.Array, err)
		}
	})
}
