package secrets

import (
	"testing"

	"holdfast/fsm"
	"holdfast/node/internal/framework/statetest"
)

func TestMask(t *testing.T) {
	state := statetest.New(t).AuditedHost().State
	inline := []fsm.Secret{{Value: []byte("hunter2\n")}, {Value: []byte("r2/d2")}, {Value: []byte("1")}}
	for text, want := range map[string]string{
		"echo 1":                   "echo 1",
		"a hunter2 hunter2":        "a *** ***",
		"hunter2/d2!":              "***!",
		"?key=r2%2Fd2":             "?key=***",
		"cut in the value hunter2": "cut in the value ***...",
	} {
		if got := NewMasker(state, "default").Mask(inline, text, 20); got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}
