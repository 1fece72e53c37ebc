package lateoutput

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

func TestOnlyFiltersAreSpared(t *testing.T) {
	a, b := []string{"pipe:[1]"}, []string{"pipe:[2]"}
	fifo := []string{"/tmp/fifo"}
	for name, c := range map[string]struct {
		left   []process
		killed []int
	}{
		"solver &":                      {[]process{{pid: 3, active: true}}, []int{3}},
		"tool > >(gzip)":                {[]process{{pid: 3, reads: a}}, nil},
		"tool > >(sleep 1; gzip)":       {[]process{{pid: 3, reads: a}, {pid: 4, parent: 3}}, nil},
		"sort <fifo | gzip &":           {[]process{{pid: 3, reads: a, writes: b}, {pid: 4, reads: b}}, nil},
		"(sort <fifo; mv) &":            {[]process{{pid: 3}, {pid: 4, parent: 3, reads: fifo}}, nil},
		"(script fifo; echo) | gzip &":  {[]process{{pid: 3, writes: a}, {pid: 4, reads: a}, {pid: 5, parent: 3}, {pid: 6, parent: 5, reads: fifo}}, nil},
		"(sort <fifo & solver) &":       {[]process{{pid: 3}, {pid: 4, parent: 3, reads: fifo}, {pid: 5, parent: 3}}, []int{3, 5}},
		"a loop of pipelines":           {[]process{{pid: 3}, {pid: 4, parent: 3, reads: a}}, []int{3}},
		"solver | sort &":               {[]process{{pid: 3, writes: a}, {pid: 4, reads: a}}, []int{3, 4}},
		"the same, after IDs wrapped":   {[]process{{pid: 9, writes: a}, {pid: 4, startedAt: 1, reads: a}}, []int{9, 4}},
		"solver > >(sort) &":            {[]process{{pid: 3, writes: a}, {pid: 4, parent: 3, reads: a}}, []int{3, 4}},
		"sort < <(solver) &":            {[]process{{pid: 3, reads: a}, {pid: 4, parent: 3, writes: a}}, []int{3, 4}},
		"exec > >(tee); server &":       {[]process{{pid: 3, reads: a}, {pid: 4, writes: a}}, []int{4}},
		"a server that holds its fifo":  {[]process{{pid: 3, reads: a, writes: a}}, []int{3}},
		"a fork that has yet to run":    {[]process{{pid: 3, active: true, mayBeFork: true}}, nil},
		"a subshell that computes":      {[]process{{pid: 3, active: true, mayBeFork: true, ticks: 1}}, []int{3}},
		"a subshell that waits":         {[]process{{pid: 3, mayBeFork: true}}, []int{3}},
		"the fork of a background loop": {[]process{{pid: 3}, {pid: 4, parent: 3, active: true, mayBeFork: true}}, []int{3, 4}},
	} {
		all := map[int]process{}
		for _, p := range c.left {
			all[p.pid] = p
		}
		var killed []int
		for _, p := range newSorter(Remains{}).sort(all) {
			killed = append(killed, p.pid)
		}
		if !slices.Equal(killed, c.killed) {
			t.Errorf("%s: %v are killed, want %v", name, killed, c.killed)
		}
	}
}

func TestSorterRemembersEarlierRounds(t *testing.T) {
	pipe := []string{"pipe:[1]"}
	s := newSorter(Remains{})
	s.sort(map[int]process{3: {pid: 3, reads: pipe}})
	if others := s.sort(map[int]process{3: {pid: 3}}); len(others) != 0 {
		t.Error("a filter that has closed its input is killed")
	}
	s.killed[5] = process{pid: 5, writes: pipe}
	if others := s.sort(map[int]process{6: {pid: 6, reads: pipe}}); len(others) != 1 {
		t.Error("the reader of a killed writer is taken for a filter")
	}
}

func TestWarningNamesWhatMayBeMissed(t *testing.T) {
	r := Remains{Outputs: []string{"/work/answer", "/work/out", "/work/*.csv", "/work/runs/**/*.txt", "/work/a[1"}, OnlyFilters: true}
	for file, warns := range map[string]bool{
		"/work/answer": true, "/work/out/deep/file": true, "/work/a.csv": true, "/work/runs/a/b/c.txt": true, "/work/a[1": true,
		"/work/server.log": false, "/work/outer": false, "/tmp/answer": false, "/work/runs/a/c.log": false, "/work/c.txt": false,
	} {
		if warning := r.warnOfKilled([]process{{active: true}, {files: []string{file}}}); strings.Contains(warning, file) != warns {
			t.Errorf("a writer of %s: %q", file, warning)
		}
	}
	if warning := r.warnOfKilled([]process{{handlesStop: true}, {name: "solver", active: true, ticks: busyTicks}}); !strings.Contains(warning, `"solver" was killed`) {
		t.Errorf("a busy process: %q", warning)
	}
	if warning := r.warnOfKilled([]process{{name: "idle", ticks: 100}}); warning != "" {
		t.Errorf("no busy process: %q", warning)
	}
}

func TestKilledParentOfABusyFilterIsNamed(t *testing.T) {
	all := map[int]process{3: {pid: 3, name: "bash"}, 4: {pid: 4, parent: 3, name: "sort", active: true, reads: []string{"pipe:[1]"}}}
	s := newSorter(Remains{})
	for _, p := range s.sort(all) {
		s.killed[p.pid] = p
	}
	s.noteFilters(all, false)
	if warning := (Remains{}).warnOfKilled(inOrderOfIDs(s.killed)); !strings.Contains(warning, `"bash" was killed`) {
		t.Errorf("the warning is %q", warning)
	}
}

func TestStartingWorkIsNotKilledUnnoticed(t *testing.T) {
	for name, c := range map[string]struct {
		left     []process
		starting bool
	}{
		"plot &":                   {[]process{{pid: 3, active: true}}, true},
		"(plot; touch done) &":     {[]process{{pid: 3}, {pid: 4, parent: 3, active: true}}, true},
		"beside an idle server":    {[]process{{pid: 3, ticks: 100}, {pid: 4, active: true}}, true},
		"only an idle server":      {[]process{{pid: 3, ticks: 100}}, false},
		"beside a solver":          {[]process{{pid: 3, active: true}, {pid: 4, active: true, ticks: busyTicks}}, false},
		"a loop of short commands": {[]process{{pid: 3, childTicks: busyTicks}, {pid: 4, parent: 3, active: true}}, false},
	} {
		if got := isStarting(c.left); got != c.starting {
			t.Errorf("%s: starting is %v", name, got)
		}
	}
	if (Remains{OnlyFilters: true}).warnOfKilled([]process{{name: "cp", active: true}}) == "" {
		t.Error("a loop's short command is killed without a warning")
	}
}

func TestFilterThatMayBeAJobIsNamed(t *testing.T) {
	pipe, fifo, outputs := []string{"pipe:[1]"}, []string{"/tmp/fifo"}, []string{"/work/answer"}
	for name, c := range map[string]struct {
		left    process
		outputs []string
		warns   bool
	}{
		"cat problem | solver &":   {process{reads: pipe, inShellJob: true}, outputs, true},
		"the same without outputs": {process{reads: pipe, inShellJob: true}, nil, false},
		"tool > >(gzip)":           {process{reads: pipe}, outputs, false},
		"gzip <fifo &":             {process{reads: fifo, inShellJob: true}, outputs, false},
	} {
		c.left.pid = 3
		all := map[int]process{3: c.left}
		r := Remains{Outputs: c.outputs, OnlyFilters: true}
		s := newSorter(r)
		s.sort(all)
		s.noteFilters(all, true)
		if warning := r.warnOfRanOn(s.ranOn); (warning != "") != c.warns {
			t.Errorf("%s: %q", name, warning)
		}
	}
}

func TestFIFOIsAnInputOnAnyDescriptor(t *testing.T) {
	fifo := filepath.Join(t.TempDir(), "fifo")
	if err := unix.Mkfifo(fifo, 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := os.OpenFile(fifo, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	p := process{pid: os.Getpid()}
	p.readDescriptors("")
	if !slices.Contains(p.reads, fifo) {
		t.Errorf("it reads %q", p.reads)
	}
}

func TestShellJobIsRecognized(t *testing.T) {
	// The subshell has set its signals once it prints.
	job := exec.CommandContext(t.Context(), "bash", "-c", `(echo $BASHPID; exec >&-; read <&3) &`)
	input, hold, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer input.Close()
	defer hold.Close()
	job.ExtraFiles = []*os.File{input}
	job.Stderr = os.Stderr
	out, err := job.Output()
	if err != nil {
		t.Fatal(err)
	}
	pid, _ := strconv.Atoi(strings.TrimSpace(string(out)))
	if p, _ := readProcess(pid); !p.inShellJob {
		t.Errorf("%+v", p)
	}
}

func TestBusyThreadMakesItsProcessActive(t *testing.T) {
	p, _ := readProcess(os.Getpid())
	p.active = false // as if the first thread waited for this one
	p.readThreads()
	if !p.active {
		t.Errorf("%+v", p)
	}
}

func TestWarningsNameTheOutputAndTheFlag(t *testing.T) {
	p := process{name: "sort", files: []string{"/tmp/t", "/work/r"}}
	r := Remains{Outputs: []string{"/work/r"}, OnlyFilters: true}
	for _, warning := range []string{r.warnOfKilled([]process{p}), r.warnOfRanOn(&p)} {
		if !strings.Contains(warning, `"/work/r"`) || !strings.Contains(warning, "--await-background") {
			t.Errorf("by default: %q", warning)
		}
	}
	r.OnlyFilters = false
	if warning := r.warnOfKilled([]process{p}); !strings.Contains(warning, `"/work/r"`) || strings.Contains(warning, "--await-background") {
		t.Errorf("with the flag: %q", warning)
	}
	if warning := r.warnOfRanOn(&p); warning != "" {
		t.Errorf("it was asked to run on: %q", warning)
	}
}

func TestAwaitedServerIsKilledWithoutAWarning(t *testing.T) {
	// It is active for a moment whenever it polls.
	server := []process{{name: "server", active: true, handlesStop: true, writes: []string{"pipe:[1]"}, files: []string{"/tmp/log"}}}
	r := Remains{Outputs: []string{"/work/r"}}
	if warning := r.warnOfKilled(server); warning != "" {
		t.Errorf("it warns: %s", warning)
	}
	r.OnlyFilters = true
	if r.warnOfKilled(server) == "" {
		t.Error("a process that got no time is killed without a warning")
	}
}
