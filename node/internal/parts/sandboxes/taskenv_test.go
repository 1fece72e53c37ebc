package sandboxes

import (
	"slices"
	"strings"
	"testing"

	"holdfast/fsm"
	"holdfast/node/internal/framework/worker"
	"holdfast/sandbox"
)

func TestOnlyNativeTasksPreloadAModuleIntoNode(t *testing.T) {
	for runtime, want := range map[string]bool{"": true, fsm.RuntimeGVisor: false} {
		env := strings.Join(taskEnv(worker.Run{Spec: &fsm.Spec{Runtime: runtime}}, "a", 0), " ")
		if strings.Contains(env, sandbox.NodePreload) != want {
			t.Errorf("on the runtime %q: %s", runtime, env)
		}
	}
}

func TestOpenMPIGetsLoopbackOnlyIfThereIsNoOtherInterface(t *testing.T) {
	for name, c := range map[string]struct {
		spec fsm.Spec
		want bool
	}{
		"native":  {fsm.Spec{}, true},
		"gVisor":  {fsm.Spec{Runtime: fsm.RuntimeGVisor}, false},
		"a gang":  {fsm.Spec{Shape: fsm.Shape{Gang: fsm.Gang{Size: 2}}}, false},
		"its own": {fsm.Spec{Env: []string{"OMPI_MCA_oob_tcp_if_include=127.0.0.0/8"}}, false},
	} {
		env := taskEnv(worker.Run{Spec: &c.spec}, "a", 0)
		if slices.Contains(env, "OMPI_MCA_oob_tcp_if_include=lo") != c.want {
			t.Errorf("%s: %q", name, env)
		}
	}
}
