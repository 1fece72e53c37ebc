package taskspec

import (
	"strings"
	"testing"

	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/statetest"
)

// Below the level, a node of the previous release may show the digests.
func TestInputsAreCalledPrivateOnlyFromTheirLevel(t *testing.T) {
	for level, want := range map[uint32]bool{fsm.PrivateInputsLevel - 1: false, fsm.PrivateInputsLevel: true} {
		s := &Admitter{Host: statetest.NewAt(t, level).Host()}
		if got := s.InputLimits().Private; got != want {
			t.Errorf("at level %d: %t", level, got)
		}
	}
}

func TestOthersSeeNoFormOfStandardInput(t *testing.T) {
	operator := &pipeline.Caller{Principal: "user:bob", Role: fsm.RoleOperator}
	for name, spec := range map[string]*fsm.Spec{
		"text": {Stdin: []byte("key")}, "binary": {Stdin: []byte{0xff, 0}}, "blob": {StdinBlob: strings.Repeat("a", 64)},
	} {
		if got := ShowTo(operator, "user:ann", spec); got.Stdin != "" || got.StdinBase64 != nil || got.StdinBlob != withheldContent {
			t.Errorf("%s: another gets %q, %q and %q", name, got.Stdin, got.StdinBase64, got.StdinBlob)
		}
		if got := ShowTo(operator, operator.Principal, spec); got.StdinBlob == withheldContent {
			t.Errorf("%s: it is withheld from its owner", name)
		}
	}
}

func TestEveryKindOfUploadMakesAPlanPrivate(t *testing.T) {
	digest := strings.Repeat("a", 64)
	upload := []fsm.Input{{Name: "in", Blob: digest}}
	for name, c := range map[string]struct {
		spec fsm.Spec
		late *fsm.Late
		want bool
	}{
		"nothing":                      {},
		"found items without an input": {late: &fsm.Late{}},
		"standard input":               {spec: fsm.Spec{StdinBlob: digest}, want: true},
		"an input":                     {spec: fsm.Spec{Inputs: upload}, want: true},
		"an input of found items":      {late: &fsm.Late{Inputs: upload}, want: true},
	} {
		encoded, err := fsm.Marshal(c.spec)
		if err != nil {
			t.Fatal(err)
		}
		if got := HasPrivateInputs(&fsm.JobPlan{Steps: []fsm.StepPlan{{Spec: encoded, Late: c.late}}}); got != c.want {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
