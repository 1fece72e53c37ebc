package taskspec

import (
	"testing"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/problem"
)

func TestChangedCPUsReplaceOnlyTheDefaultLimit(t *testing.T) {
	type cpus struct{ reserved, limit int }
	for _, c := range []struct{ old, change, want cpus }{
		{cpus{500, 1000}, cpus{}, cpus{500, 1000}},
		{cpus{500, 1000}, cpus{250, 0}, cpus{250, 0}},
		{cpus{500, 1000}, cpus{2000, 0}, cpus{2000, 0}},
		{cpus{500, 1000}, cpus{250, 3000}, cpus{250, 3000}},
		{cpus{500, 2000}, cpus{250, 0}, cpus{250, 2000}},
		{cpus{500, 2000}, cpus{3000, 0}, cpus{3000, 3000}},
		{cpus{500, 0}, cpus{}, cpus{500, 0}},
	} {
		spec := func(c cpus) *client.TaskSpec {
			return &client.TaskSpec{Resources: client.Resources{CPUMillis: c.reserved, MaxCPUMillis: c.limit}}
		}
		got := spec(c.old)
		if err := ApplyChanges(got, spec(c.change)); err != nil || got.Resources != spec(c.want).Resources {
			t.Errorf("%v changed by %v is %+v (%v), want %v", c.old, c.change, got.Resources, err, c.want)
		}
	}
}

func TestShownDefaultLimitDoesNotRefuseMoreCPUs(t *testing.T) {
	for limit, refused := range map[int]bool{defaultMaxCPUMillis: false, 1500: true} {
		var f problem.Faults
		spec := Convert(&client.TaskSpec{Command: []string{"true"}, Resources: client.Resources{CPUMillis: 2000, MaxCPUMillis: limit}}, &f)
		if (f.Problem() != nil) != refused || !refused && spec.MaxCPUMillis != 0 {
			t.Errorf("a limit of %d became %d: %v", limit, spec.MaxCPUMillis, f.Problem())
		}
	}
}

func TestNamespaceCaps(t *testing.T) {
	type ask struct {
		priority    uint8
		cpu, maxCPU uint32
	}
	var refused ask
	n := fsm.Namespace{Name: "lab", Quota: fsm.Quota{MaxPriority: 40, DefaultMaxCPUMillis: 1000, MaxCPUCeilingMillis: 2000}}
	for asked, want := range map[ask]ask{
		{defaultPriority, 500, 0}: {40, 500, 1000},
		{40, 500, 2000}:           {40, 500, 2000},
		{1, 500, 500}:             {1, 500, 500},
		{1, 3000, 0}:              {1, 3000, 0},
		{1, 3000, 3000}:           {1, 3000, 3000},
		{41, 500, 0}:              refused,
		{51, 500, 0}:              refused,
		{1, 500, 2001}:            refused,
	} {
		spec := &fsm.Spec{MaxCPUMillis: asked.maxCPU, Shape: fsm.Shape{Priority: asked.priority, CPUMillis: asked.cpu}}
		got := refused
		if p := holdToCaps(n, spec, ""); p == nil {
			got = ask{spec.Shape.Priority, spec.Shape.CPUMillis, spec.MaxCPUMillis}
		}
		if got != want {
			t.Errorf("%v became %v, want %v", asked, got, want)
		}
	}
}

func TestDockerGetsALongerGraceWithinTheCap(t *testing.T) {
	for _, c := range []struct{ asked, most, want time.Duration }{
		{0, 0, 15 * time.Second}, {0, 8 * time.Second, 8 * time.Second}, {5 * time.Second, 0, 5 * time.Second},
	} {
		task := client.TaskSpec{Command: []string{"true"}, Image: "box", Runtime: client.RuntimeGVisor, Docker: true}
		task.Timeouts.Grace = client.Duration(c.asked)
		spec := Convert(&task, new(problem.Faults))
		p := holdToCaps(fsm.Namespace{Quota: fsm.Quota{MaxGrace: c.most}}, &spec, "")
		if p != nil || spec.KillGrace != c.want {
			t.Errorf("%+v: %v, %v", c, spec.KillGrace, p)
		}
	}
}

func TestNamespaceAwaitsBackgroundProcessesOfTasks(t *testing.T) {
	for name, c := range map[string]struct {
		spec            fsm.Spec
		byDefault, want bool
	}{
		"no default":         {},
		"a task that asks":   {spec: fsm.Spec{AwaitBackground: true}, want: true},
		"the default":        {byDefault: true, want: true},
		"one that declines":  {spec: fsm.Spec{KillBackground: true}, byDefault: true},
		"a new workspace":    {spec: fsm.Spec{Command: []string{WorkspaceCommand}}, byDefault: true},
		"a stored workspace": {spec: fsm.Spec{Workspace: "w"}, byDefault: true},
	} {
		p := holdToCaps(fsm.Namespace{Quota: fsm.Quota{DefaultAwaitBackground: c.byDefault}}, &c.spec, "")
		if p != nil || c.spec.AwaitBackground != c.want {
			t.Errorf("%s: %v, %v", name, c.spec.AwaitBackground, p)
		}
	}
}
