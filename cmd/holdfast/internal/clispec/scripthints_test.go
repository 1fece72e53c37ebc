package clispec

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/client"
)

func TestScriptHints(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"job.py":     "print(1)\n",
		"src/job.sh": "#!/bin/sh\r\n#SBATCH --mem=4G -c 2\r\n#SBATCH --mem-per-cpu 1G\r\n",
		"off.sh":     "##SBATCH --mem=4G\necho '#SBATCH'\n",
	} {
		file := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(file, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	step := func(command string, inputs ...string) (s client.StepSpec) {
		s.Command = strings.Fields(command)
		for _, word := range inputs {
			in, _ := ParseInput(word) // only a URL can be refused
			s.Inputs = append(s.Inputs, in)
		}
		return s
	}
	onImage, fed, piped := step("python3 job.py"), step("python3 job.py"), step("sh")
	onImage.Image = "python"
	fed.InputsFrom = []string{"t1"}
	piped.Stdin = "#SBATCH --partition=a\n"
	fromSave := step("python3 job.py")
	fromSave.FilesFrom = "template:project"
	const (
		unsent = "job.py is a file here, but the task does not get it: add --input job.py"
		slurm  = " have no effect: use the flags --memory, --cpus"
	)
	for _, c := range []struct {
		step client.StepSpec
		want string
	}{
		{step("python3.11 -u job.py"), unsent},
		{step("./job.py"), "./" + unsent},
		{step("python3 job.py", "src"), unsent},
		{step("python3 job.py", "job.py:other.py"), unsent},
		{step("python3 job.py", "job.py"), ""},
		{step("python3 /work/job.py", "."), ""},
		{step("python3 bin/job.py", "job.py:bin/"), ""},
		{step("python3 -m job.py"), ""},
		{fromSave, ""},
		{step("echo job.py"), ""},
		{step("/bin/true"), ""},
		{step("sh missing.sh"), ""},
		{step("sh off.sh", "off.sh"), ""},
		{onImage, ""},
		{fed, ""},
		{step("bash src/job.sh", "src"), "the #SBATCH lines of src/job.sh" + slurm + slurmLosses},
		{step("./job.sh", "src/job.sh"), "the #SBATCH lines of ./job.sh" + slurm + slurmLosses},
		{step("sh src/job.sh"), "src/job.sh is a file here, but the task does not get it: add --input src/job.sh:src/job.sh\nthe #SBATCH lines of src/job.sh" + slurm + slurmLosses},
		{piped, "the #SBATCH lines of standard input have no effect: see the flags of holdfast run" + slurmLosses},
	} {
		if got := strings.Join(scriptHints(c.step, dir), "\n"); got != c.want {
			t.Errorf("%v with %v:\n got %q\nwant %q", c.step.Command, c.step.Inputs, got, c.want)
		}
	}
}
