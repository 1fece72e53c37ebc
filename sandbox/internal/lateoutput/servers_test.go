package lateoutput

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

func TestIdleServerMayHaveItsLogAmongTheOutputs(t *testing.T) {
	for name, c := range map[string]struct{ network, redirections, open string }{
		"a server's log":       {"tcp", ">out/log 2>&1", ""},
		"one on a Unix socket": {"unix", ">out/log 2>&1", ""},
		"a server's data":      {"tcp", ">out/log 2>&1 5>out/data", "out/data"},
		"no server":            {"tcp", ">out/log 2>&1 3<&-", "out/log"},
	} {
		l := leave(t, listen(t, c.network), "(exec "+c.redirections+"; idle) &", "ready")
		l.awaitAsleep(t, 1)
		got := l.end(t, time.Hour, func() {})
		if fails := c.open != ""; got.Failed != fails || strings.Contains(got.Message, filepath.Join(l.dir, c.open)) != fails {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestReaderOfAServersLogFinishes(t *testing.T) {
	const (
		server = "(echo b; echo a; idle)"
		job    = "(exec 3<&-; echo b; echo a; idle)"
		tee    = "(exec 3<&-; : >ready2; exec tee out/log)"
		sort   = "(exec 3<&-; : >ready2; exec sort)"
	)
	for name, c := range map[string]struct {
		script    string
		processes int
		limit     time.Duration
		log       string // or "" if it fails
	}{
		"tee":                    {server + " | " + tee + " &", 2, time.Hour, "b\na\n"},
		"a reader that buffers":  {server + " | " + sort + " >out/log &", 2, time.Hour, "a\nb\n"},
		"a chain of readers":     {server + " | " + sort + " | (exec 3<&-; exec cat >out/log) &", 3, time.Hour, "a\nb\n"},
		"in a subshell":          {"(" + server + " | " + sort + " & exec 3<&-; wait) >out/log &", 3, time.Hour, "a\nb\n"},
		"a process substitution": {"(exec > >(exec 3<&- >out/log; : >ready2; exec sort); echo b; echo a; idle) &", 2, time.Hour, "a\nb\n"},
		"a reader that stays":    {server + " | (exec 3<&-; idle 2) >out/log &", 2, 0, ""},
		"no server":              {job + " | " + tee + " &", 2, time.Hour, ""},
	} {
		l := leave(t, listen(t, "tcp"), c.script, "ready", "ready2", "out/log")
		l.awaitAsleep(t, c.processes)
		got := l.end(t, c.limit, func() {})
		log, _ := os.ReadFile(l.dir + "/out/log")
		fails := c.log == ""
		if got.Failed != fails || strings.Contains(got.Message, "out/log") != fails || !fails && string(log) != c.log {
			t.Errorf("%s: the log is %q: %+v", name, log, got)
		}
	}
}

// The watchdog is stopped once the server has been found computing, and only then does the server go on.
func TestComputingServerGetsTimeToFallIdle(t *testing.T) {
	const watchdog = "(exec 3<&-; idle 2) &"
	for name, c := range map[string]struct {
		script string
		asleep int
		warns  bool
	}{
		"a JVM that compiles":      {"(compute; idle) &", 1, false},
		"a daemon's worker":        {"( (exec 3<&-; compute; idle); :) &", 2, false},
		"the launcher of a server": {"(idle 3 & exec 3<&-; compute; idle) &", 2, false},
		"one that is shut down":    {"compute &", 1, true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := leave(t, listen(t, "tcp"), c.script+watchdog, "ready", "ready2")
			l.awaitAsleep(t, c.asleep)
			got := l.end(t, time.Hour, func() {
				if l.count("T") > 0 {
					_ = os.WriteFile(l.dir+"/stop", nil, 0o600) // otherwise the test times out
				}
			})
			if got.Failed || strings.Contains(got.Message, "ran on") != c.warns {
				t.Errorf("%+v", got)
			}
		})
	}
}

func TestWorkFailsItsCommandDespiteAListener(t *testing.T) {
	for name, c := range map[string]struct {
		script string
		limit  time.Duration
	}{
		"work that listens":             {"compute &", 0},
		"its worker, as under torchrun": {"( (exec 3<&-; compute); :) &", 0},
		"a solver gets no time":         {"idle 2 & (exec 3<&-; compute) &", time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			l := leave(t, listen(t, "tcp"), c.script, "ready")
			if got := l.end(t, c.limit, func() {}); !got.Failed || !strings.Contains(got.Message, "was computing") {
				t.Errorf("%+v", got)
			}
		})
	}
}

func TestServerThatHasComputedMuchMustProveIdle(t *testing.T) {
	for name, c := range map[string]struct {
		jobs    []process
		watched bool
	}{
		"a worker that waits for its data": {[]process{{ticks: 50}, {ticks: 600, startedAt: 100}}, true},
		"a server that mostly waited":      {[]process{{ticks: 100}}, false},
		"one that has just started":        {[]process{{ticks: 5, startedAt: 990}}, false},
	} {
		if got := findPausedWork(c.jobs, 1000); (got != nil) != c.watched {
			t.Errorf("%s: %+v", name, got)
		}
	}
}

func TestWhenAServerHasFallenIdle(t *testing.T) {
	for name, c := range map[string]struct {
		spell      quietSpell
		after      time.Duration
		over, idle bool
	}{
		"one that polls":          {quietSpell{ticks: 3, looks: 50, activeLooks: 5}, serverPause, true, true},
		"a wait for data":         {quietSpell{looks: 25}, serverPause / 2, false, false},
		"work between waits":      {quietSpell{ticks: 20, looks: 25, activeLooks: 10}, serverPause / 2, true, false},
		"work that gets no CPU":   {quietSpell{ticks: 1, looks: 50, activeLooks: 50}, serverPause, true, false},
		"a watcher that got none": {quietSpell{looks: 2, activeLooks: 1}, time.Minute, true, false},
	} {
		if over, idle := c.spell.judge(c.spell.since.Add(c.after)); over != c.over || idle != c.idle {
			t.Errorf("%s: over is %t, and idle is %t", name, over, idle)
		}
	}
}
