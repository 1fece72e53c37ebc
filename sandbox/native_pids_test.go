package sandbox

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/chaos/suite"
)

const forkTwenty = "(for i in $(seq 20); do sleep 30 >/dev/null 2>&1 & done) 2>/dev/null; true"

func TestRefusedForkNamesTheLimitInForce(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	r := testRuntime(t, 0)
	run := func(script string, pids int64) (Result, []string) {
		spec := shell(script)
		spec.Limits.PIDs, spec.Ending.OnlyFilters = pids, true
		s, _, _ := start(t, r, spec)
		return s.Wait(), s.group.Dirs()
	}
	res, dirs := run(forkTwenty, 8)
	if !res.PIDsReached || res.NodePIDs != "" || res.MaxPIDs != 0 {
		t.Errorf("at its own limit: %+v", res)
	}

	var shared string
	for _, dir := range dirs {
		if file := filepath.Join(filepath.Dir(dir), "pids.max"); unix.Access(file, unix.F_OK) == nil {
			shared = file
		}
	}
	if unix.Access(filepath.Join(filepath.Dir(shared), "pids.peak"), unix.F_OK) != nil && os.Getenv("CI") != "true" {
		t.Skip("before Linux 6.1, nothing tells the two limits apart")
	}
	mustDo(t, os.WriteFile(shared, []byte("14"), 0))
	if res, _ = run(forkTwenty, 100); res.PIDsReached || !strings.Contains(res.NodePIDs, "limit of 14 processes and threads in "+shared) {
		t.Errorf("at the limit of all: %+v", res)
	}
	if res, _ = run("true", 100); res.PIDsReached || res.NodePIDs != "" {
		t.Errorf("a later task: %+v", res)
	}
}

func TestTaskReadsItsCgroupWhateverTheUmask(t *testing.T) {
	suite.Mark(t, suite.CgroupV2)
	defer unix.Umask(unix.Umask(0o077))
	r := testRuntime(t, 0)
	if o := runSpec(t, r, shell("cd /sys/fs/cgroup && ls -R >/dev/null && (cat memory.max || cat memory/memory.limit_in_bytes)")); o.stdout != "536870912\n" {
		t.Error(o)
	}
}
