package snakemake

import (
	"archive/tar"
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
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

// prepared is a job as its task would get it.
type prepared struct {
	*Submission
	files    map[string]string // with their content, a link's target, or "withheld"
	launch   launch
	uploaded int64 // bytes of the archives
}

// prepare prepares a job with the default limit. A command that starts Snakemake needs the file planName.
func prepare(t *testing.T, dir, properties, command string, spec client.TaskSpec) (prepared, error) {
	t.Helper()
	return prepareWith(t, dir, properties, command, spec, DefaultTreeBytes)
}

func prepareWith(t *testing.T, dir, properties, command string, spec client.TaskSpec, treeBytes int64) (p prepared, err error) {
	t.Helper()
	write(t, dir, map[string]string{scriptName: "#!/bin/sh\n# properties = " + properties + "\n" + command})
	job, err := ReadJob(dir, filepath.Join(dir, scriptName))
	if err != nil {
		return p, err
	}
	if _, err := os.Stat(filepath.Join(dir, planName)); err == nil {
		job.python = filepath.Join(dir, ".snakemake/python")
		write(t, dir, map[string]string{".snakemake/python": "#!/bin/sh\ncp " + planName + ` "$(dirname "$1")"`})
	}
	o := Options{TempDir: t.TempDir(), TreeBytes: treeBytes, Warn: func(message string) { t.Error(message) }}
	if p.Submission, err = job.Prepare(t.Context(), spec, o); err != nil {
		return p, err
	}
	p.files = map[string]string{}
	for i, in := range p.Spec.Inputs {
		if in.Archive && in.Path != "" {
			p.read(t, in.Path)
			p.Spec.Inputs[i].Blob = in.Path
		}
	}
	return p, p.Uploaded()
}

func (p *prepared) read(t *testing.T, file string) {
	data, err := os.ReadFile(file)
	p.uploaded += int64(len(data))
	for archive := tar.NewReader(bytes.NewReader(data)); err == nil; {
		var header *tar.Header
		if header, err = archive.Next(); err != nil {
			break
		}
		text, _ := io.ReadAll(archive)
		var withheld []entry
		switch {
		case header.Name == stateDir+"/job.json":
			err = json.Unmarshal(text, &p.launch)
		case strings.HasPrefix(header.Name, stateDir+"/withheld/"):
			err = json.Unmarshal(text, &withheld)
		case header.Typeflag == tar.TypeReg && filepath.Dir(header.Name) != stateDir:
			p.files[header.Name] = string(text)
		}
		for _, e := range withheld {
			p.files[e.Name] = cmp.Or(p.files[e.Name], e.Link, "withheld")
		}
	}
	if err != io.EOF {
		t.Fatal(err)
	}
}

func (p *prepared) separateInputs() (names []string) {
	for _, in := range p.Spec.Inputs {
		if !in.Archive {
			names = append(names, in.Name)
		}
	}
	return names
}

const planName = ".snakemake/plan.json"

func TestBundle(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, map[string]string{
		"Snakefile": "s", "scripts/a.R": "r", "samples.tsv": "t", "config/c.yaml": "c", "other/.named.yaml": "n",
		"data/in.txt": "in", "data/other.txt": "o", "results/old.json": "j", "admin.token": "secret",
		"data/big": strings.Repeat("x", largeFileBytes+1), "data/unused": strings.Repeat("x", 2000), "index/part": "p", "index/.map": "m",
		".env": "secret", ".git/config": "g", ".holdfastignore": "private.json", "private.json": "secret",
		planName: `{"outputs": [{"path": "results/out"}], "logs": [{"path": "logs/log"}], "sources": ["` + dir + `/other/.named.yaml"]}`,
	})
	if err := errors.Join(
		os.Symlink("..", filepath.Join(dir, "data/loop")),
		os.Chmod(dir, 0o755),
		os.WriteFile(filepath.Join(dir, "password"), []byte("secret"), 0o600),
	); err != nil {
		t.Fatal(err)
	}
	properties := `{"rule": "r", "input": ["data/in.txt", "` + dir + `/data/big", "index", "index/part", "/usr/share/x"], "output": ["results/out"], "log": ["logs/log"], "params": {"p": NaN}}`
	command := fmt.Sprintf("cd '%s' && /opt/conda/bin/python -m snakemake --snakefile '%[1]s/Snakefile' --configfiles '%[1]s/other/.named.yaml' '%[1]s2/x'", dir)
	p, err := prepareWith(t, dir, properties, command, client.TaskSpec{}, 1000)
	if err != nil {
		t.Fatal(err)
	}
	wantCommand := "\ncd '/work' && python3 -I " + launcher + " -m snakemake --snakefile '/work/Snakefile' --configfiles '/work/other/.named.yaml' '" + dir + "2/x'"
	if script := p.files[scriptName]; !strings.HasSuffix(script, wantCommand) {
		t.Errorf("the script is %q, want it to end in %q", script, wantCommand)
	}
	delete(p.files, scriptName)
	want := map[string]string{
		"Snakefile": "s", "scripts/a.R": "r", "samples.tsv": "t", "config/c.yaml": "c", "other/.named.yaml": "n",
		"data/in.txt": "in", "data/other.txt": "o", "results/old.json": "j",
		"admin.token": "withheld", "password": "withheld", ".git": "withheld", ".env": "withheld", ".holdfastignore": "private.json", "data/loop": ".", "data/unused": "withheld",
		"data/big": "withheld", "index/.map": "withheld", // which the separate inputs replace
	}
	if !maps.Equal(p.files, want) {
		t.Errorf("the bundle has %v, want %v", p.files, want)
	}
	if got := fmt.Sprint(p.separateInputs(), p.Spec.Outputs, p.Spec.OptionalOutputs); got != "[data/big index] [results/out logs/log] [logs/log]" {
		t.Errorf("inputs, outputs and optional outputs: %s", got)
	}
}

func TestScriptOfVersion8(t *testing.T) {
	job := &Job{properties: "{}", dir: "/home/u/wf", start: "/home/u/wf", script: "cd /home/u/wf && A='b' /env/bin/python3.12 -m snakemake --snakefile '/home/u/wf/Snakefile' && exit 0 || exit 1"}
	if got, want := newLayout(job, nil).taskScript(job), "cd /work && A='b' python3 -I "+launcher+" -m snakemake --snakefile '/work/Snakefile' && exit 0 || exit 1"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// These have the shapes of the job scripts of Snakemake 7.21, 8.30 and 9.25.
func TestShapesOfJobScripts(t *testing.T) {
	const plan = `{"outputs": [{"path": "a", "transient": true}, {"path": ".notes", "update": true}], "checkpoints": true, "sources": ["TOP/site.yaml"]}`
	for name, c := range map[string]struct{ properties, command, want, wantScript string }{
		"a rule of version 7": {
			`{"type": "single", "rule": "a", "input": [".in"], "output": ["a/x y"], "wildcards": {"s": "x y"}, "log": ["logs/x y"], "resources": {"tmpdir": "<TBD>"}, "jobid": 1, "cluster": {}}`,
			`cd 'TOP/wf' && /usr/bin/python3 -m snakemake --snakefile 'TOP/wf/Snakefile' --target-jobs 'a:s=x y' --allowed-rules 'a' --cores 'all' --wait-for-files 'TOP/wf/.snakemake/tmp.x' '.in' --configfiles 'TOP/site.yaml' --mode 2 && exit 0 || exit 1`,
			"in", `--configfiles '/work/site.yaml' --mode`,
		},
		"a group of version 8": {
			`{"type": "group", "groupid": "g", "input": [], "output": ["b/x,y.1"], "threads": 1, "resources": {"mem_mb": 0}, "jobid": "902d2ea3"}`,
			`cd TOP/wf && /env/bin/python -m snakemake --snakefile 'TOP/wf/Snakefile' --target-jobs 'a:s=x' 'b:s="x,y",n=1' --allowed-rules a b --local-groupid '902d2ea3' --wait-for-files 'TOP/wf/.snakemake/tmp.x' --force --configfiles TOP/site.yaml TOP/wf/c.yaml --default-resources base64//bWVtX21iPTA= --mode 'remote' && exit 0 || exit 1`,
			"withheld", `--configfiles /work/site.yaml /work/wf/c.yaml --default`,
		},
		"after a checkpoint in version 8": {
			`{"type": "single", "rule": "b", "input": [], "output": ["b/x.1", ".notes"], "wildcards": {"s": "x", "n": "1"}, "log": []}`,
			`cd TOP/wf && /env/bin/python -m snakemake --snakefile 'TOP/wf/Snakefile' --target-jobs 'b:s=x,n=1' --cores 2 --rerun-triggers code mtime software-env params input --conda-frontend 'conda' && exit 0 || exit 1`,
			"withheld", `--rerun-triggers mtime --conda`,
		},
		"long lists of version 9": {
			`{"type": "single", "rule": "b", "input": null, "output": null, "wildcards": {"s": "x", "n": "1"}, "log": [], "resources": {"disk": "0 bytes", "mem": "1.07 GB"}}`,
			`cd TOP/wf && export A='${b' && /env/bin/python -m snakemake --snakefile 'TOP/wf/Snakefile' --target-jobs 'b:s=x,n=1' --allowed-rules b --cores 'all' --force-use-threads  --wait-for-files-file 'TOP/wf/.snakemake/tmp.x/job.sh.waitforfilesfile.txt' --force --retries 0 --mode 'remote' && exit 0 || exit 1`,
			"in", `cd /work/wf && export A='${b' && python3 -I ` + launcher + ` -m snakemake --snakefile '/work/wf/Snakefile'`,
		},
	} {
		top := t.TempDir()
		dir := filepath.Join(top, "wf")
		place := strings.NewReplacer("TOP", top).Replace
		write(t, dir, map[string]string{
			"../site.yaml": "site", "../beside": "b", ".in": "in", ".notes": "old",
			planName: place(plan), scriptName + waitListSuffix: place("TOP/wf/.snakemake/tmp.x\n.in\n"),
		})
		const record = ".snakemake/metadata/cGFydHM="
		write(t, dir, map[string]string{record: "{}"})
		if err := os.Chmod(filepath.Join(dir, record), 0o600); err != nil { // as version 7 writes it
			t.Fatal(err)
		}
		p, err := prepare(t, dir, c.properties, place(c.command), client.TaskSpec{})
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if got := fmt.Sprint(p.files["wf/.in"], " ", p.files["wf/.notes"], " ", p.Spec.Outputs, p.Spec.OptionalOutputs); got != c.want+" old [wf/a wf/.notes] [wf/a]" {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
		if script := p.files["wf/"+scriptName]; !strings.Contains(script, c.wantScript) || p.files["site.yaml"] != "site" || p.files["beside"] != "" || p.files["wf/"+record] != "{}" {
			t.Errorf("%s: the task gets %q", name, p.files)
		}
	}
}

func TestJobUploadsOnlyWhatIsNew(t *testing.T) {
	dir := t.TempDir()
	write(t, dir, map[string]string{"reference": strings.Repeat("r", 3<<20), "samples.tsv": strings.Repeat("s", 500<<10)})
	var later int64
	const jobs = 60
	for i := range jobs {
		write(t, dir, map[string]string{fmt.Sprint("results/", i): "r", "run.log": strings.Repeat("line\n", i+1)})
		p, err := prepare(t, dir, `{}`, "", client.TaskSpec{})
		if err != nil || p.files[fmt.Sprint("results/", i)] != "r" || len(p.files["run.log"]) != 5*(i+1) {
			t.Fatalf("job %d lacks what is new: %v", i, err)
		}
		if i >= 2 {
			later += p.uploaded
		}
	}
	if later/jobs > 70<<10 {
		t.Errorf("a job uploads %d bytes", later/jobs)
	}
}

func TestPartsHoldExactlyTheTree(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	entries := map[string]entry{}
	var parts []part
	for step := range 1000 {
		name := fmt.Sprint(random.IntN(300))
		entries[name] = entry{Name: name, Size: random.Int64N(1 << random.IntN(25)), ModTime: int64(step)}
		delete(entries, fmt.Sprint(random.IntN(900)))
		parts = divide(entries, parts)
		got := map[string]entry{}
		count := 0
		for _, p := range parts {
			for _, e := range p.Entries {
				got[e.Name] = e
				count++
			}
		}
		if !maps.Equal(got, entries) || count != len(entries) || len(parts) > maxSmallParts+maxLargeParts {
			t.Fatalf("step %d: %d parts with %d of %d entries", step, len(parts), count, len(entries))
		}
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
		{`{"threads": 1, "resources": {"mem_mb": 1074, "mem_mib": 4096}}`, defaults, "500 4294967296 0 0s"},
		{`{"threads": 4, "resources": {"mem_mb": 1000, "mem_mib": 954, "disk_mb": 1000, "runtime": 90}}`, defaults, "4000 1000000000 1000000000 1h30m0s"},
	} {
		p, err := prepare(t, t.TempDir(), c.properties, "", c.given)
		if err != nil {
			t.Fatal(err)
		}
		spec := p.Spec
		got := fmt.Sprint(spec.Resources.CPUMillis, spec.Resources.MemoryBytes, spec.DiskBytes, time.Duration(spec.Timeouts.Run))
		if got != c.want {
			t.Errorf("%s: got %s, want %s", c.properties, got, c.want)
		}
	}
}

func TestGPUResource(t *testing.T) {
	given := client.TaskSpec{Devices: client.Devices{"kvm": 1}}
	p, err := prepare(t, t.TempDir(), `{"threads": 1, "resources": {"gpu": 2}}`, "", given)
	if err != nil {
		t.Fatal(err)
	}
	if got := p.Spec.Devices.String(); got != "gpu=2, kvm=1" || p.Spec.Resources.MemoryBytes != 4<<30 || len(given.Devices) != 1 {
		t.Errorf("it has %s and %+v, and the flags now have %s", got, p.Spec.Resources, given.Devices)
	}
}

func manyOutputs(format string) string {
	var names []string
	for i := range 100 {
		names = append(names, fmt.Sprintf(`"`+format+`"`, i))
	}
	return `{"output": ["summary", ` + strings.Join(names, ", ") + `]}`
}

func TestOnlyDeclaredResultsAreDelivered(t *testing.T) {
	dir, stored := t.TempDir(), t.TempDir()
	write(t, dir, map[string]string{"parts/mine": "mine", "summary/stale": "stale"})
	p, err := prepare(t, dir, manyOutputs("parts/%d"), "", client.TaskSpec{})
	if err != nil || fmt.Sprint(p.Spec.Outputs) != "["+aliasDir+"/*]" {
		t.Fatalf("got %v and %v", p.Submission, err)
	}
	write(t, stored, map[string]string{aliasDir + "/0/new": "new", aliasDir + "/101": "undeclared", "parts/mine": "theirs"})
	for i := 1; i < 100; i++ {
		write(t, stored, map[string]string{fmt.Sprint(aliasDir, "/", i): fmt.Sprint(i - 1)})
	}
	root, err := os.OpenRoot(stored)
	if err != nil {
		t.Fatal(err)
	}
	defer root.Close()
	move := func(from *os.Root, name, dir string) error {
		return os.Rename(filepath.Join(from.Name(), name), filepath.Join(dir, name))
	}
	read := func(names ...string) (texts []string) {
		for _, name := range names {
			text, _ := os.ReadFile(filepath.Join(dir, name))
			texts = append(texts, string(text))
		}
		return texts
	}

	err = p.Results.Deliver(root, true, move)
	if got := fmt.Sprint(err, read("parts/0", "summary/stale")); got != "the job did not create its output parts/99 [ stale]" {
		t.Errorf("with a missing output: %s", got)
	}
	write(t, stored, map[string]string{aliasDir + "/100": "99"})
	err = p.Results.Deliver(root, true, move)
	if got := fmt.Sprint(err, read("parts/0", "parts/99", "parts/mine", "summary/new", "summary/stale")); got != "<nil> [0 99 mine new ]" {
		t.Errorf("with all outputs: %s", got)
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
		{`{"output": ["."]}`, "", "cannot have the output"},
		{`{}`, "/absent/python -m snakemake --force", "cannot resolve the job"},
		{`{"input": `, "", "the properties in"},
	} {
		_, err := prepare(t, t.TempDir(), c.properties, c.command, readOnly)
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
	for _, want := range []string{"executor: cluster-generic\n", "mem_mb=1074\n", `a {{profile}}/holdfast-submit'"`, `cancel-cmd: "` + dir + `/holdfast-cancel"`} {
		if !strings.Contains(string(config), want) {
			t.Errorf("config.yaml lacks %q:\n%s", want, config)
		}
	}
	if err := profile.Write(dir); !errors.Is(err, os.ErrExist) {
		t.Errorf("writing over a profile: %v", err)
	}
}
