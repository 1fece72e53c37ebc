package lateoutput

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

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
		"tool > >(sleep 1; gzip)":       {[]process{{pid: 3, reads: a}, {pid: 4, parent: 3, name: "sleep", reads: a}}, nil},
		"a killed watchdog's sleep":     {[]process{{pid: 4, parent: 1, name: "sleep", reads: a}}, []int{4}},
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
		if got := r.judgeKilled([]process{{active: true}, {files: []string{file}}}, nil); strings.Contains(got.Message, file) != warns {
			t.Errorf("a writer of %s: %+v", file, got)
		}
	}
}

func TestWhichKillsFailACommand(t *testing.T) {
	output := []string{"/work/o/r"}
	for name, c := range map[string]struct {
		killed             process
		computing, matters bool
	}{
		"a solver":                   {process{name: "solver", active: true}, true, true},
		"an idle writer":             {process{name: "sh", files: output}, false, true},
		"an idle server":             {process{name: "server", handlesStop: true, writes: []string{"pipe:[1]"}, files: []string{"/tmp/log"}}, false, false},
		"the sleep of a killed loop": {process{name: "sleep", files: output}, false, false},
		"a deleted file":             {process{name: "sh", files: []string{"/work/o/r (deleted)"}}, false, false},
	} {
		var computing *process
		if c.computing {
			computing = &c.killed
		}
		r := Remains{Outputs: []string{"/work/o"}, OnlyFilters: true, FailIfBusy: true}
		if got := r.judgeKilled([]process{c.killed}, computing); got.Failed != c.matters || strings.Contains(got.Message, "--kill-background") != c.matters {
			t.Errorf("%s: %+v", name, got)
		}
		r.FailIfBusy = false
		if got := r.judgeKilled([]process{c.killed}, nil); got.Failed || (got.Message != "") != c.matters {
			t.Errorf("%s, which may be killed: %+v", name, got)
		}
	}
}

func TestFilterOfABackgroundJobIsWatchedWithIt(t *testing.T) {
	all := map[int]process{3: {pid: 3}, 4: {pid: 4, parent: 3, reads: []string{"pipe:[1]"}}, 5: {pid: 5, reads: []string{"pipe:[2]"}}}
	if jobs := newSorter(Remains{}).backgroundJobs(all); len(jobs) != 2 || jobs[1].pid != 4 {
		t.Errorf("%+v", jobs)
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
		if got := isUndecided(c.left, 0); got != c.starting {
			t.Errorf("%s: starting is %v", name, got)
		}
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
		s.noteFilters(all)
		if warning := r.warnOfRanOn(s.firstThatRanOn()); (warning != "") != c.warns {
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

func TestServerThatPollsAtTheKillIsNotNamed(t *testing.T) {
	server := []process{{name: "server", active: true}}
	for name, r := range map[string]Remains{"awaited": {}, "watched": {OnlyFilters: true, FailIfBusy: true}} {
		if got := r.judgeKilled(server, nil); got != (Outcome{}) {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestProcessThatTheExitHasWokenGetsAMoment(t *testing.T) {
	for name, c := range map[string]struct {
		left  process
		waits bool
	}{
		"a resource tracker":         {process{ticks: 3, startedAt: 700}, true},
		"a solver on a busy machine": {process{ticks: 30, startedAt: 700}, true},
		"a solver":                   {process{ticks: 280, startedAt: 700}, false},
		"a loop of commands":         {process{ticks: 3, childTicks: 200, startedAt: 700}, false},
		"work that starts last":      {process{ticks: 2, startedAt: 997}, false},
	} {
		c.left.pid, c.left.active = 3, true
		if got := isUndecided([]process{c.left}, 1000); got != c.waits {
			t.Errorf("%s gets a moment: %v", name, got)
		}
		if got := (Remains{OnlyFilters: true}).judgeKilled([]process{c.left}, nil); got.Message == "" {
			t.Errorf("%s is not named, although it still ran at its kill", name)
		}
	}
}

func TestKilledProcessesAreNamed(t *testing.T) {
	var many []process
	for i := range 100 {
		many = append(many, process{name: "worker-" + strconv.Itoa(100+i)})
	}
	watchdog := []process{{name: "bash"}, {name: "sleep"}, {name: "sleep"}, {name: "cat", zombie: true}}
	for name, c := range map[string]struct {
		killed        []process
		matter        bool
		before, names string
	}{
		"a watchdog":          {watchdog, true, "", killedNote + `"bash", "sleep" (2)`},
		"after a warning":     {watchdog, true, "first", "first; " + killedNote + `"bash", "sleep" (2)`},
		"too many":            {many, true, "", `"worker-111" and 88 more`},
		"they do not matter":  {watchdog, false, "", ""},
		"they had all exited": {watchdog[3:], true, "", ""},
	} {
		got := Remains{FailIfBusy: c.matter}.nameKilled(Outcome{Message: c.before}, c.killed)
		named := c.names != ""
		if got.Failed || !strings.HasSuffix(got.Message, c.names) || (got.Message != "") != named || OnlyNamesKilled(got.Message) != (named && c.before == "") {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestSubshellThatSleepsIsNamedButNoError(t *testing.T) {
	l := leave(t, listen(t, "tcp"), "exec 3<&-; (: >ready; sleep 1000; echo >out/late) &", "ready")
	l.awaitAsleep(t, 2)
	got := l.end(t, time.Hour, func() {})
	if got.Failed || !OnlyNamesKilled(got.Message) || !strings.Contains(got.Message, `"bash"`) || !strings.Contains(got.Message, `"sleep"`) {
		t.Errorf("%+v", got)
	}
}
