//go:build gvisor && bench

package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/client"
)

// stateServer holds 200 MiB that do not compress, and answers each line on its standard input.
const stateServer = `
import os, sys
state = os.urandom(200 << 20)
print("ready", flush=True)
for line in sys.stdin: print(line, end="", flush=True)`

// bareServer is stateServer for runsc alone, which shows by its output that it runs.
const bareServer = `
import os, time
state = os.urandom(200 << 20)
while True:
    print("ready", flush=True)
    time.sleep(0.005)`

func timed(f func()) time.Duration {
	began := time.Now()
	f()
	return time.Since(began)
}

// compare alternates two measurements, and logs their medians.
func compare(t *testing.T, what string, rounds int, ours, theirs func(round int) time.Duration) {
	var a, b []time.Duration
	for i := range rounds {
		a, b = append(a, ours(i)), append(b, theirs(i))
	}
	slices.Sort(a)
	slices.Sort(b)
	x, y := a[rounds/2], b[rounds/2]
	t.Logf("FIGURE %s: %.2f (%s against %s)", what, float64(x)/float64(y), x.Round(time.Millisecond), y.Round(time.Millisecond))
}

// bare runs runsc without holdfast, on an unpacked image.
type bare struct {
	*machines
	dir string
}

func (b bare) runsc(output string, args ...string) {
	flags := []string{"--root", b.dir + "/state", "--ignore-cgroups", "--network=none", "--overlay2=none", "--gofer-network-namespace=new", "--host-settings=ignore"}
	cmd := exec.CommandContext(context.WithoutCancel(b.ctx), filepath.Dir(program)+"/gvisor/runsc", append(flags, args...)...)
	log, err := os.Create(b.dir + "/" + output)
	b.ok(err)
	defer log.Close()
	cmd.Dir, cmd.Stdout, cmd.Stderr = b.dir, log, log
	if err := cmd.Run(); err != nil {
		text, _ := os.ReadFile(log.Name())
		b.Fatalf("runsc %q: %v: %s", args, err, text)
	}
}

func (b bare) configure(command ...string) {
	config, err := json.Marshal(map[string]any{
		"ociVersion": "1.0.0", "root": map[string]any{"path": "root"},
		"process": map[string]any{"args": command, "cwd": "/", "env": []string{"PATH=/usr/bin"}},
	})
	b.ok(err)
	b.ok(os.WriteFile(b.dir+"/config.json", config, 0o644))
}

func (b bare) awaitOutput() {
	for b.ctx.Err() == nil {
		if info, err := os.Stat(b.dir + "/output"); err == nil && info.Size() > 0 {
			return
		}
		time.Sleep(time.Millisecond)
	}
}

func (m *machines) mustExec(workspace string, command ...string) {
	if r, err := m.cl.ExecWorkspace(m.ctx, workspace, client.ExecRequest{Command: command}, nil); err != nil || r.ExitCode != 0 {
		m.Fatalf("%q: %+v, %v", command, r, err)
	}
}

func (m *machines) mustCreate(name, runtime, image string, memoryMiB int64) {
	spec := &client.TaskSpec{Runtime: runtime, Image: image, Writable: true, Resources: client.Resources{MemoryBytes: memoryMiB << 20, CPUMillis: 2000}}
	_, err := m.cl.CreateWorkspace(m.ctx, client.WorkspaceRequest{Name: name, Spec: spec})
	m.ok(err)
}

// startUnlimited has no rate limits.
func startUnlimited(t *testing.T, nodes int, env ...string) *machines {
	m := startMachines(t, nodes, env...)
	for _, class := range []string{"general", "files", "workspace"} {
		m.holdfast("settings", "set", "rate_limit."+class, "0")
	}
	return m
}

func debianFor(m *machines) (dir string) {
	text, err := exec.Command("../../.ci/gvisor/debian").Output()
	m.ok(err)
	dir = strings.TrimSpace(string(text))
	m.holdfast("image", "import", dir+"/debian.tar", "--name", "debian:1")
	return dir
}

func startBare(m *machines) bare {
	b := bare{m, scratch(m.T)}
	m.ok(os.Mkdir(b.dir+"/root", 0o755))
	m.ok(exec.Command("tar", "-C", b.dir+"/root", "-xf", debianFor(m)+"/debian.tar").Run())
	return b
}

// spareCounts adds up the nodes' metrics.
func (m *machines) spareCounts() (ready, taken int) {
	for _, n := range m.cluster.Nodes {
		ready += m.metric(n, "holdfast_gvisor_spares")
		taken += m.sparesTaken(n)
	}
	return ready, taken
}

func TestBenchGVisorCreates(t *testing.T) {
	const rounds = 15
	b := startBare(startUnlimited(t, 3))
	b.configure("echo")
	// Each create waits until the next spare has booted, so that neither side competes with that.
	create := func(name string, memoryMiB int64) (took time.Duration, warm bool) {
		readyBefore, takenBefore := b.spareCounts()
		took = timed(func() {
			b.mustCreate(name, "gvisor", "debian:1", memoryMiB)
			b.mustExec(name, "echo")
		})
		b.ok(b.cl.DeleteWorkspace(b.ctx, name))
		_, taken := b.spareCounts()
		until(t, b.ctx, "the next spare", func(context.Context) error {
			if ready, _ := b.spareCounts(); ready < readyBefore {
				return errors.New("it is booting")
			}
			return nil
		})
		return took, taken > takenBefore
	}
	runsc := func(i int) time.Duration { return timed(func() { b.runsc("output", "run", fmt.Sprint("start", i)) }) }

	compare(t, "cold create and first output, against runsc run", rounds, func(i int) time.Duration {
		took, _ := create(fmt.Sprint("cold", i), 513+int64(i)) // no limit repeats, so no node boots a spare
		return took
	}, runsc)
	compare(t, "warm create and first output, against runsc run", rounds, func(i int) time.Duration {
		for range rounds { // a node has a spare only after its first two creates
			took, warm := create(fmt.Sprint("warm", i), 512)
			if warm {
				return took
			}
		}
		t.Fatal("no create was warm")
		return 0
	}, runsc)
}

func TestBenchGVisorResumes(t *testing.T) {
	m := startUnlimited(t, 3)
	b := startBare(m)
	m.mustCreate("state", "gvisor", "debian:1", 512)
	_, err := m.cl.StartProcess(m.ctx, "state", client.ProcessRequest{Command: []string{"python3", "-c", stateServer}, Tag: "python", OpenStdin: true})
	m.ok(err)
	ask := func(line string) {
		m.ok(m.cl.SendProcessInput(m.ctx, "state", "python", client.ExecInput{Stdin: []byte(line + "\n")}))
		for output := new(strings.Builder); !strings.Contains(output.String(), line); {
			_, err := m.cl.AttachProcess(m.ctx, "state", "python", client.AttachOptions{NoFollow: true, Stdout: output})
			m.ok(err)
		}
	}
	ask("first")
	b.configure("python3", "-c", bareServer)
	b.runsc("output", "run", "--detach", "state")
	t.Cleanup(func() { b.runsc("log", "delete", "--force", "state") })
	b.awaitOutput()
	b.runsc("log", "checkpoint", "--image-path", "image", "state")
	var stored []int64
	compare(t, "resume with 200 MiB, against runsc restore", 5, func(i int) time.Duration {
		before := m.storedBytes()
		m.holdfast("workspace", "stop", "state")
		stored = append(stored, m.storedBytes()-before)
		return timed(func() { ask(fmt.Sprint("round ", i)) })
	}, func(int) time.Duration {
		b.runsc("log", "delete", "--force", "state")
		defer b.runsc("log", "delete", "--force", "state")
		return timed(func() {
			b.runsc("output", "restore", "--detach", "--image-path", "image", "state")
			b.awaitOutput()
		})
	})
	t.Logf("FIGURE bytes of a second pause, against the first: %.3f (all: %d)", float64(stored[1])/float64(stored[0]), stored)
}

func TestBenchGVisorCosts(t *testing.T) {
	m := startUnlimited(t, 1)
	debian := debianFor(m)
	for _, runtime := range []string{"gvisor", "native"} {
		m.mustCreate(runtime, runtime, "debian:1", 1024)
		m.holdfast("workspace", "cp", debian+"/repo", runtime+":repo")
		m.mustExec(runtime, "sh", "-ec", `echo "deb [trusted=yes] file:/work/repo ./" >/etc/apt/sources.list; apt-get update
			apt-get install -y --no-install-recommends gcc libc6-dev
			for i in $(seq 10); do printf '#include <stdio.h>\n#include <stdlib.h>\nint f%s(void) { return puts(getenv("A")); }\n' $i >f$i.c; done`)
	}
	for _, job := range [][2]string{
		{"Python's start", "python3 -c 'import json, asyncio, subprocess, urllib.request'"},
		{"a loop in Python", "python3 -c 'sum(i * i for i in range(10_000_000))'"},
		{"a compile of 10 C files", "gcc -O2 -c f*.c"},
		{"an install", "apt-get install -y --reinstall --no-install-recommends libc6-dev strace"},
	} {
		in := func(runtime string) func(int) time.Duration {
			return func(int) time.Duration { return timed(func() { m.mustExec(runtime, "sh", "-c", job[1]) }) }
		}
		compare(t, job[0]+", against the native runtime", 3, in("gvisor"), in("native"))
	}
}

func TestBenchGVisorIdle(t *testing.T) {
	const count = 200
	m := startUnlimited(t, 1, "HOLDFAST_SANDBOX_WARM_MAX=-1")
	available := func() (kib int64) {
		text, _ := os.ReadFile("/proc/meminfo")
		_, after, _ := strings.Cut(string(text), "MemAvailable:")
		_, err := fmt.Sscan(after, &kib)
		m.ok(err)
		return kib
	}
	before := available()
	for i := range count {
		m.mustCreate(fmt.Sprint("idle", i), "gvisor", "box:1", 128)
		m.mustExec(fmt.Sprint("idle", i), "true")
	}
	t.Logf("FIGURE %d idle sandboxes: %.1f MiB of the machine's memory each", len(guestKernels(m.cluster.Nodes[0])), float64(before-available())/1024/count)
}
