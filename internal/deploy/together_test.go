package deploy

import (
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"holdfast/client"
)

func TestFloorIsThePreviousRelease(t *testing.T) {
	levels, err := exec.CommandContext(t.Context(), "../../.ci/baseline", "levels").Output()
	if err != nil {
		t.Fatal(err)
	}
	if released := strings.Fields(string(levels)); released[len(released)-1] != strconv.Itoa(floorLevel) {
		t.Errorf("the floor is %d, and the releases have the levels %s", floorLevel, released)
	}
}

func TestWhichUpgradesStopTheWholeCluster(t *testing.T) {
	for name, c := range map[string]struct {
		level int // 0 if no server responds
		facts facts
		want  bool
	}{
		"from the previous release":           {floorLevel, facts{}, false},
		"from an older one":                   {floorLevel - 1, facts{}, true},
		"to the binary that it has":           {floorLevel - 1, facts{Installed: "new"}, false},
		"a rolling one, without a server":     {0, facts{Unverified: true}, false},
		"interrupted while the nodes stopped": {0, facts{Halting: true}, true},
		"interrupted before the last step":    {floorLevel + 1, facts{Installed: "new", Paused: new([]string)}, true},
	} {
		m := &machine{facts: c.facts, binary: &binary{checksum: "new"}}
		f := &Fleet{machines: []*machine{m}, level: c.level}
		if c.level > 0 {
			f.control = m
		}
		if got := f.upgradesTogether(); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

func TestHoldStopsTheUpgrade(t *testing.T) {
	for _, held := range []bool{true, false} {
		m := &machine{facts: facts{Installed: "new", Held: held}, binary: &binary{checksum: "new"}, nodeID: "n", progress: func(string) {}}
		f := &Fleet{machines: []*machine{m}, opt: Options{Parallel: 1}}
		if err := f.planTogether(t.Context()); (err != nil) != held || held && !strings.Contains(err.Error(), "delete that file") {
			t.Errorf("held %v: %v", held, err)
		}
	}
}

func TestQuestionSaysWhatEnds(t *testing.T) {
	workspaces := []client.Workspace{{Namespace: "ml", Name: "plain"}, {Namespace: "ml", Name: "vm", Runtime: "gvisor"}}
	got := describeCost(7, []client.Node{{Running: 3}, {Running: 2}}, workspaces)
	for _, want := range []string{"feature level 7", "3 running task(s)", "lose their processes: ml/plain.", "keep their processes, but lose their connections: ml/vm."} {
		if !strings.Contains(got, want) {
			t.Errorf("%q lacks %q", got, want)
		}
	}
	if got := describeCost(7, []client.Node{{}}, nil); !strings.HasSuffix(got, "No work is running.") || strings.Contains(got, "task") {
		t.Errorf("an idle cluster: %q", got)
	}
}

func TestIncompleteSaveStopsTheUpgrade(t *testing.T) {
	for name, c := range map[string]struct {
		after client.Workspace
		fails bool
	}{
		"native":               {client.Workspace{}, false},
		"with its memory":      {client.Workspace{Runtime: "gvisor", MemorySize: 1}, false},
		"its owner was faster": {client.Workspace{Runtime: "gvisor", Unchanged: true}, false},
		"without its memory":   {client.Workspace{Runtime: "gvisor"}, true},
		"with unsaved changes": {client.Workspace{UnsavedSince: new(time.Now())}, true},
	} {
		if err := unsaved(c.after); (err != nil) != c.fails {
			t.Errorf("%s: %v", name, err)
		}
	}
}
