package deploy

import (
	"os"
	"strings"
	"testing"
)

func TestSplitSharesTheHost(t *testing.T) {
	host := Host{Name: "a", Labels: map[string]string{"zone": "x"}, Config: map[string]any{"listen": "10.0.0.1:8000", "cpu_millis": 4000, "voters": 3}}
	server, worker, err := host.split("10.0.0.1")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		host       Host
		has, lacks []string
	}{
		{server, []string{"cpu_millis: -1", "memory_bytes: -1", "voters: 3", ":8000"}, []string{"reserved"}},
		{worker, []string{"cpu_millis: 4000", "reserved_memory_bytes: 536870912", "name: a-worker", "zone: x", ":8001"}, []string{"voters", ":8000"}},
	} {
		config, _ := c.host.nodeConfig("10.0.0.1")
		config = strings.ReplaceAll(config, `"`, "")
		for _, text := range c.has {
			if !strings.Contains(config, text) {
				t.Errorf("%q is not in:\n%s", text, config)
			}
		}
		for _, text := range c.lacks {
			if strings.Contains(config, text) {
				t.Errorf("%q is in:\n%s", text, config)
			}
		}
	}
	if _, _, err := (Host{Advertise: "a:65535"}).split("10.0.0.1"); err == nil {
		t.Error("there is no port after the last")
	}
}

func TestNoWorkerBesideAServerThatTakesTasks(t *testing.T) {
	worker := &machine{server: &machine{nodeID: "n1", facts: facts{Config: []byte("name: a\n")}}}
	if worker.requireIdleServer() == nil {
		t.Error("both would offer the host's memory")
	}
	worker.server.Config = []byte("cpu_millis: -1 # r\xe9serv\xe9\n")
	if err := worker.requireIdleServer(); err != nil {
		t.Error(err)
	}
}

func TestWorkerUnitFollowsTheServers(t *testing.T) {
	if shipped, _ := os.ReadFile("../../docs/deploy/holdfast-worker.service"); string(shipped) != workerUnitFile {
		t.Error("the unit differs from the one in docs/deploy")
	}
	unit := (&machine{server: &machine{}}).unit()
	_, settings, _ := strings.Cut(strings.NewReplacer("holdfast-reset", "holdfast-reset", "holdfast", workerInstance).Replace(unitFile), "[Service]")
	for line := range strings.Lines(settings) {
		// A worker has no vote. If it is upgraded too early, it may keep trying until the servers follow.
		serverOnly := strings.HasPrefix(line, "RestartPreventExitStatus=")
		if !strings.HasPrefix(line, "#") && !serverOnly && !strings.Contains(unit, line) {
			t.Errorf("the worker's unit lacks %q", line)
		}
	}
}
