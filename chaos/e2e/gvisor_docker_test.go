//go:build gvisor

package e2e

import (
	"testing"

	"holdfast/chaos/suite"
)

func TestGVisorKeepsProcessesWithAnotherMemoryLimit(t *testing.T) {
	suite.Mark(t, suite.Full)
	t.Parallel()
	m := startMachines(t, 1)
	m.createMachine("dev")
	m.startCounter("dev")
	m.count("dev", 1)
	m.holdfast("workspace", "stop", "dev")
	m.holdfast("workspace", "start", "dev", "--memory", "320MiB")
	m.count("dev", 2)
	m.sh("dev", "dd if=/dev/zero of=/dev/null bs=200M count=1 2>/dev/null && grep MemTotal /proc/meminfo | xargs; cat /sys/fs/cgroup/memory/memory.limit_in_bytes", "MemTotal: 327680 kB\n335544320\n")
	m.sh("dev", "mount -t tmpfs none /home; dd if=/dev/urandom of=/home/data bs=1M count=70 2>/dev/null", "")
	m.holdfast("workspace", "stop", "dev")
	refusal, _ := m.try("", "workspace", "start", "dev", "--memory", "64MiB")
	m.contains(refusal, "nothing was changed", "--files-only")
	m.holdfast("workspace", "start", "dev", "--memory", "160MiB")
	m.count("dev", 3)
}

func TestGVisorSaysWhatDockerNeeds(t *testing.T) {
	suite.Mark(t, suite.Full)
	t.Parallel()
	m := startMachines(t, 1)
	out, _ := m.try("", "run", "--docker", "--image", "box:1", "--", "true")
	m.contains(out, "--docker", "add --runtime gvisor")
	out, _ = m.try("", "run", "--docker", "--runtime", "gvisor", "--image", "box:1", "--", "true")
	m.contains(out, "the image has no dockerd")

	m.createMachine("dev")
	m.sh("dev", `printf '#!/bin/sh\necho failed to start daemon: broken >&2; exit 1\n' >/bin/dockerd; chmod +x /bin/dockerd; ip link add br0 type bridge`, "")
	m.startCounter("dev")
	m.contains(m.holdfast("workspace", "fork", "dev", "fork"), "not the running processes", "the network device br0")
	m.count("dev", 1)
	m.holdfast("workspace", "commit", "dev", "--name", "broken:1")
	out, _ = m.try("", "run", "--docker", "--runtime", "gvisor", "--image", "broken:1", "--", "true")
	m.contains(out, "the Docker daemon did not start", "broken")
	m.holdfast("workspace", "create", "repair", "--docker", "--runtime", "gvisor", "--image", "broken:1")
	m.contains(m.holdfast("workspace", "exec", "repair", "--", "echo", "it runs"), "the Docker daemon did not start", "it runs")
}
