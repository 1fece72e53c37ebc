package cgroup

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
)

func TestCeiling(t *testing.T) {
	for name, c := range map[string]struct {
		root, self  string
		files       map[string]string
		cpu, memory int64
	}{
		"no limits": {"/", "0::/a\n2:cpu,cpuacct:/\n", map[string]string{
			"v2/a/cpu.max": "max 100000\n", "v2/a/memory.max": "max\n", "v2/sibling/memory.max": "1\n",
			"cpu/cpu.cfs_quota_us": "-1\n", "cpu/cpu.cfs_period_us": "100000\n",
		}, 8000, 9000},
		"unit in a slice": {"/", "0::/s/unit/node\n", map[string]string{
			"v2/s/unit/cpu.max": "150000 100000\n", "v2/s/unit/memory.max": "700\n", "v2/s/memory.max": "500\n",
		}, 1500, 500},
		"MemoryHigh":         {"/", "0::/unit/node\n", map[string]string{"v2/unit/memory.high": "600\n", "v2/unit/memory.max": "700\n"}, 8000, 600},
		"v2 container":       {"/", "0::/\n", map[string]string{"v2/cpu.max": "25000 50000\n", "v2/memory.max": "300\n"}, 500, 300},
		"more than the host": {"/", "0::/\n", map[string]string{"v2/cpu.max": "900 100\n", "v2/memory.max": "9001\n"}, 8000, 9000},
		"v1 unit": {"/", "3:memory:/a:b\n2:cpu,cpuacct:/c\n", map[string]string{
			"memory/a:b/memory.limit_in_bytes": "400\n", "memory/c/memory.limit_in_bytes": "1\n",
			"cpu/c/cpu.cfs_quota_us": "200000\n", "cpu/c/cpu.cfs_period_us": "100000\n",
		}, 2000, 400},
		"v1 container":      {"/docker/x", "3:memory:/docker/x\n", map[string]string{"memory/memory.limit_in_bytes": "200\n"}, 8000, 200},
		"outside the mount": {"/docker/x", "0::/docker\nnonsense\n", map[string]string{"memory.max": "1\n"}, 8000, 9000},
	} {
		dir := tree(t, c.files)
		info := mountLine(c.root, dir+"/v2", "cgroup2", "") + mountLine(c.root, dir+"/cpu", "cgroup", "cpu,cpuacct") +
			mountLine(c.root, dir+"/memory", "cgroup", "memory")
		cpu, memory := Host{MountInfo: []byte(info), SelfCgroup: []byte(c.self)}.Ceiling(8000, 9000)
		if cpu != c.cpu || memory != c.memory {
			t.Errorf("%s: %d millis and %d bytes, want %d and %d", name, cpu, memory, c.cpu, c.memory)
		}
	}
}

func TestEvacuate(t *testing.T) {
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	host, err := ReadHost()
	check(err)
	_, v2 := mounts(host.MountInfo)
	if os.Geteuid() != 0 || len(v2) == 0 {
		if os.Getenv("CI") == "true" {
			t.Fatal("CI must run as root, with a cgroup2 mount")
		}
		t.Skip("needs root and a cgroup2 mount")
	}
	base := filepath.Join(v2[0].point, "test-evacuate-"+strconv.Itoa(os.Getpid()))
	leaf := filepath.Join(base, "node")
	check(os.MkdirAll(leaf, 0o755))
	t.Cleanup(func() { check(removeDir(leaf, nil)); check(removeDir(base, nil)) })
	other := exec.CommandContext(t.Context(), "sleep", "60")
	check(other.Start())
	t.Cleanup(func() { _ = other.Wait() })
	check(write(filepath.Join(base, "cgroup.procs"), strconv.Itoa(other.Process.Pid)))

	check(evacuate(base, leaf))
	if got, err := members(leaf); !slices.Equal(got, []int{other.Process.Pid}) {
		t.Errorf("the leaf holds %v (%v), want %d", got, err, other.Process.Pid)
	}
}

func TestSandboxesStayInAContainerThatSeesTheHostsCgroups(t *testing.T) {
	id := strings.Repeat("0123456789abcdef", 4)
	for _, own := range []string{
		"/docker/" + id, "/kubepods/burstable/pod1/" + id, "/kubepods.slice/kubepods-pod1.slice/cri-containerd-" + id + ".scope",
		"/machine.slice/libpod-" + id + ".scope/container",
	} {
		dir := tree(t, map[string]string{"v2/cgroup.controllers": "memory\n", "v2" + own + "/cgroup.controllers": "memory\n"})
		v2 := Location{Memory, 2, dir + "/v2", dir + "/v2" + own, dir + "/v2" + own + "/node"}
		for _, c := range []struct {
			mount, self string
			want        Location
		}{
			{mountLine("/", dir+"/v2", "cgroup2", ""), "0::" + own, v2},
			{mountLine("/", dir+"/v2", "cgroup2", ""), "0::" + own + "/node", v2},
			{mountLine("/", "/v1", "cgroup", "memory"), "5:pids:/\n4:cpu,memory:" + own, Location{Memory, 1, "/v1", "/v1" + own, ""}},
			{mountLine(own, "/v1", "cgroup", "memory"), "4:memory:" + own, Location{Memory, 1, "/v1", "/v1", ""}},
		} {
			if got := Detect(Host{MountInfo: []byte(c.mount), SelfCgroup: []byte(c.self)})[Memory]; got != c.want {
				t.Errorf("%s: %#v, want %#v", c.self, got, c.want)
			}
		}
	}
}
