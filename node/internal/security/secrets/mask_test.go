package secrets

import (
	"slices"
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
		if got := NewMasker(state, "default").Mask(20, Text{text, inline})[0]; got != want {
			t.Errorf("%q: got %q, want %q", text, got, want)
		}
	}
}

func TestMaskOfSeveralTexts(t *testing.T) {
	m := Masker{values: [][]byte{[]byte("stored")}}
	inline := []fsm.Secret{{Value: []byte("inline")}}
	got := m.Mask(20, Text{Text: "ls"}, Text{"stored inline", inline}, Text{Text: "inline stored"})
	if want := []string{"ls", "*** ***", "inline ***"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestMaskSpellsEachValueOnce(t *testing.T) {
	const count = 100
	m := Masker{values: slices.Repeat([][]byte{[]byte("a/secret")}, count)}
	texts := slices.Repeat([]Text{{Text: "a longer command"}}, count)
	if got := testing.AllocsPerRun(1, func() { m.Mask(20, texts...) }); got >= count*count {
		t.Errorf("%v allocations for %d values and as many texts", got, count)
	}
}
