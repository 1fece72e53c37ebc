package snakemake

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/client"
)

const scriptName = ".snakemake/tmp.x/job.sh"

func write(t *testing.T, dir string, files map[string]string) {
	t.Helper()
	for name, text := range files {
		file := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), 0o755)); err != nil {
			t.Fatal(err)
		}
	}
}

// prepare returns a job's spec, and the bundle's files with their content or "link".
func prepare(t *testing.T, dir, properties, command string, spec client.TaskSpec) (client.TaskSpec, map[string]string, error) {
	t.Helper()
	write(t, dir, map[string]string{scriptName: "#!/bin/sh\n# properties = " + properties + "\n" + command})
	job, err := ReadJob(dir, filepath.Join(dir, scriptName))
	if err != nil {
		return spec, nil, err
	}
	bundle, err := os.Create(filepath.Join(t.TempDir(), "bundle"))
	if err != nil {
		t.Fatal(err)
	}
	defer bundle.Close()
	if err := job.Prepare(&spec, bundle, func(message string) { t.Error(message) }); err != nil {
		return spec, nil, err
	}
	files := map[string]string{}
	archive := tar.NewReader(io.NewSectionReader(bundle, 0, 1<<30))
	for {
		header, err := archive.Next()
		if err == io.EOF {
			return spec, files, nil
		}
		if err != nil {
			t.Fatal(err)
		}
		switch header.Typeflag {
		case tar.TypeSymlink:
			files[header.Name] = "link"
		case tar.TypeReg:
			text, _ := io.ReadAll(archive)
			files[header.Name] = string(text)
		}
	}
}

func TestBundle(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, map[string]string{
		"Snakefile": "s", "scripts/a.R": "r", "samples.tsv": "t", "config/c.yaml": "c", "other/named.yaml": "n",
		"data/in.txt": "in", "data/other.txt": "o", "results/old.json": "j", "admin.token": "secret",
		"data/big": strings.Repeat("x", maxBundledBytes+1), "index/part": "p",
		"results/out": "stale", "logs/log": "stale",
		".env": "secret", ".git/config": "g", ".holdfastignore": "private.json", "private.json": "secret",
	})
	if err := os.Symlink("..", filepath.Join(dir, "data/loop")); err != nil {
		t.Fatal(err)
	}
	properties := `{"rule": "r", "input": ["data/in.txt", "` + dir + `/data/big", "index", "index/part", "/usr/share/x"], "output": ["results/out"], "log": ["logs/log"], "params": {"p": NaN}}`
	command := fmt.Sprintf("cd '%s' && /opt/conda/bin/python -m snakemake --snakefile '%[1]s/Snakefile' --configfiles '%[1]s/other/named.yaml' '%[1]s2/x'", dir)
	spec, files, err := prepare(t, dir, properties, command, client.TaskSpec{})
	if err != nil {
		t.Fatal(err)
	}
	wantCommand := "\ncd '/work' && snakemake --snakefile '/work/Snakefile' --configfiles '/work/other/named.yaml' '" + dir + "2/x'"
	if script := files[scriptName]; !strings.HasSuffix(script, wantCommand) {
		t.Errorf("the script is %q, want it to end in %q", script, wantCommand)
	}
	delete(files, scriptName)
	want := map[string]string{
		"Snakefile": "s", "scripts/a.R": "r", "samples.tsv": "t", "config/c.yaml": "c", "other/named.yaml": "n",
		"data/in.txt": "in", "data/other.txt": "link", "results/old.json": "link", "admin.token": "link",
	}
	if !maps.Equal(files, want) {
		t.Errorf("the bundle has %v, want %v", files, want)
	}
	var names []string
	for _, in := range spec.Inputs {
		names = append(names, in.Name)
	}
	if got := fmt.Sprint(names, spec.Outputs, spec.OptionalOutputs); got != "[. data/big index] [results/out logs/log] [logs/log]" {
		t.Errorf("inputs, outputs and optional outputs: %s", got)
	}
}

func TestScriptOfVersion8(t *testing.T) {
	job := &Job{dir: "/home/u/wf", script: "cd /home/u/wf && A='b' /env/bin/python3.12 -m snakemake --snakefile '/home/u/wf/Snakefile' && exit 0 || exit 1"}
	if got, want := job.taskScript(), "cd /work && A='b' snakemake --snakefile '/work/Snakefile' && exit 0 || exit 1"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestLimits(t *testing.T) {
	defaults := client.TaskSpec{Resources: client.Resources{CPUMillis: 500, MemoryBytes: 2e9}}
	for _, c := range []struct {
		properties string
		given      client.TaskSpec
		want       string // CPU, memory, disk, timeout
	}{
		{`{"threads": 1, "resources": {"mem_mb": "<TBD>", "tmpdir": "/tmp"}}`, client.TaskSpec{}, "1000 1073741824 0 0s"},
		{`{"threads": 1, "resources": {"mem_mb": 0, "disk_mb": 1000}}`, defaults, "500 2000000000 0 0s"},
		{`{"threads": 4, "resources": {"mem_mb": 1000, "mem_mib": 954, "disk_mb": 1000, "runtime": 90}}`, defaults, "4000 1000000000 1000000000 1h30m0s"},
	} {
		spec, _, err := prepare(t, t.TempDir(), c.properties, "", c.given)
		got := fmt.Sprint(spec.Resources.CPUMillis, spec.Resources.MemoryBytes, spec.DiskBytes, time.Duration(spec.Timeouts.Run))
		if err != nil || got != c.want {
			t.Errorf("%s: got %s and %v, want %s", c.properties, got, err, c.want)
		}
	}
}

func manyOutputs(format string) string {
	var names []string
	for i := range 100 {
		names = append(names, fmt.Sprintf(`"`+format+`"`, i))
	}
	return `{"output": ["summary", ` + strings.Join(names, ", ") + `]}`
}

func TestManyOutputsBecomeTheirDirectory(t *testing.T) {
	spec, _, err := prepare(t, t.TempDir(), manyOutputs("parts/%d/out"), "", client.TaskSpec{})
	if err != nil || !slices.Equal(spec.Outputs, []string{"parts", "summary"}) {
		t.Errorf("got %v and %v", spec.Outputs, err)
	}
}

func TestJobsThatCannotRun(t *testing.T) {
	readOnly := client.TaskSpec{Mounts: []client.Mount{{Source: "/srv/lab"}}}
	for _, c := range []struct{ properties, command, want string }{
		{`{"input": ["/srv/lab/x"]}`, "", ""},
		{`{"output": ["/srv/lab/x"]}`, "", "/srv/lab/x is outside"},
		{`{"input": ["/srv/lab2/x"]}`, "", "/srv/lab2/x is outside"},
		{`{"input": ["../x"]}`, "", "../x is outside"},
		{`{"rule": "r", "input": ["absent"]}`, "", "input of rule r"},
		{`{}`, "--snakefile '/elsewhere/Snakefile'", "without --directory"},
		{manyOutputs("%d"), "", "put them in a subdirectory"},
		{`{"input": `, "", "the properties in"},
	} {
		_, _, err := prepare(t, t.TempDir(), c.properties, c.command, readOnly)
		if (err == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%.40s: got %v, want %q", c.properties, err, c.want)
		}
	}
}

func TestProfile(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "a {profile}")
	profile := Profile{Version: 8, Program: []string{"printf", "<%s>"}, SubmitFlags: []string{"-e", "A=it's $HOME"}}
	if err := profile.Write(dir); err != nil {
		t.Fatal(err)
	}
	out, err := exec.Command(filepath.Join(dir, "holdfast-submit"), "a job").Output()
	if want := "<snakemake><submit><-e><A=it's $HOME><a job>"; err != nil || string(out) != want {
		t.Errorf("the submit script printed %q and %v, want %q", out, err, want)
	}
	config, _ := os.ReadFile(filepath.Join(dir, "config.yaml"))
	for _, want := range []string{"executor: cluster-generic\n", `a {{profile}}/holdfast-submit'"`, `cancel-cmd: "` + dir + `/holdfast-cancel"`} {
		if !strings.Contains(string(config), want) {
			t.Errorf("config.yaml lacks %q:\n%s", want, config)
		}
	}
	if err := profile.Write(dir); !errors.Is(err, os.ErrExist) {
		t.Errorf("writing over a profile: %v", err)
	}
}
