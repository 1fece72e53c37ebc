package deploy

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"holdfast/client"
)

func TestGenerationsOfAHostAreLinked(t *testing.T) {
	members := func(ids string) (nodes []client.Node) {
		for id := range strings.FieldsSeq(ids) {
			nodes = append(nodes, client.Node{ID: id})
		}
		return nodes
	}
	for _, c := range []struct{ role, removed, members, want string }{
		{Worker, "", "1 2 3", "1>2 2>3 3"},
		{Worker, "1", "", "2>3 3"},
		{Worker, "", "3", "3"},
		{Worker, "", "1", "1"},
		{Worker, "1 2 3", "", "1"},
		{Server, "2", "1 3", "1>3 3"},
	} {
		f := &Fleet{}
		for generation := 1; generation <= 3; generation++ {
			m := &machine{nodeID: fmt.Sprint(generation), generation: generation, spec: Host{Role: Worker}}
			m.Removed = strings.Contains(c.removed, m.nodeID)
			f.machines = append(f.machines, m)
		}
		f.machines[0].generation, f.machines[0].spec.Role = 0, c.role
		f.link(append([]*machine(nil), f.machines...), members(c.members))
		var got []string
		for _, m := range f.machines {
			got = append(got, m.nodeID)
			if m.successor != nil {
				got[len(got)-1] += ">" + m.successor.nodeID
			}
		}
		if strings.Join(got, " ") != c.want || len(f.departed) != 3-len(got) {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestSuccessorOffersTheSameOnAnotherPort(t *testing.T) {
	const config = "listen: 0.0.0.0:7700\nadvertise: 10.0.0.1:7700\ncgroup: lab\ncpu_millis: 8000\nsandbox: {paths: [/srv]}\n"
	m := &machine{spec: Host{Role: Worker}, sshIP: "10.0.0.1", facts: facts{Config: []byte(config)}}
	for generation, port := range map[int]string{2: "7702", 3: "7703", 4: "7702"} {
		got, err := m.successorConfig(generation, "a")
		for _, want := range []string{"0.0.0.0:" + port, "10.0.0.1:" + port, "cpu_millis: 8000", "/srv", "name: a"} {
			if err != nil || !strings.Contains(got, want) || strings.Contains(got, "cgroup") {
				t.Errorf("generation %d lacks %q (%v):\n%s", generation, want, err, got)
			}
		}
	}
	for reason, change := range map[string]func(*machine){
		"seal":         func(m *machine) { m.Sealed = true },
		"uid_base":     func(m *machine) { m.Config = []byte("sandbox: {uid_base: 100000}") },
		"systemd unit": func(m *machine) { m.HasDropIns = true },
		"has not left": func(m *machine) { m.predecessor = &machine{successor: m} },
	} {
		other := *m
		change(&other)
		if _, err := other.successorConfig(2, "a"); err == nil || !strings.Contains(err.Error(), reason) {
			t.Errorf("want a refusal for its %s, got %v", reason, err)
		}
	}
}

func TestGenerationsUnitFollowsTheWorkers(t *testing.T) {
	if shipped, _ := os.ReadFile("../../docs/deploy/holdfast-worker@.service"); string(shipped) != generationUnitFile {
		t.Error("the unit differs from the one in docs/deploy")
	}
	_, want, _ := strings.Cut(workerUnitFile, "Wants=")
	_, got, _ := strings.Cut(strings.ReplaceAll(generationUnitFile, "-%i", ""), "Wants=")
	if got != want {
		t.Errorf("its settings differ from those of a separate worker:\n%s", got)
	}
	if m := (&machine{generation: 2}); !strings.Contains(strings.ReplaceAll(m.unit(), "%i", "2"), "ExecStart="+m.binaryPath()+" start --data "+m.dataDir()+"\n") {
		t.Errorf("the unit starts another node:\n%s", m.unit())
	}
}
