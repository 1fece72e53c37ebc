package stepd

import (
	"bytes"
	"slices"
	"strings"
	"testing"
)

func TestCommandOfAPayloadHasNoScriptFileAndNoEnvironment(t *testing.T) {
	long := strings.Repeat("x", 4*maxCommandBytes)
	for name, c := range map[string]struct {
		payload Payload
		want    []string
	}{
		"--wrap":      {Payload{Settings: Settings{Wrapped: true}, Script: WrapPrefix + "make all\n"}, []string{"--wrap", "make all"}},
		"srun":        {Payload{Arguments: []string{"make", "all"}}, []string{"make", "all"}},
		"a file":      {Payload{Script: WrapPrefix + "make all\n", Arguments: []string{"private"}}, nil},
		"a long file": {Payload{Script: long}, nil},
		"salloc":      {Payload{}, nil},
	} {
		c.payload.Environ = []string{"KEY=private"}
		if got := CommandOf(bytes.NewReader(c.payload.Pack())); !slices.Equal(got, c.want) {
			t.Errorf("%s: got %.100q", name, got)
		}
	}
	huge := Payload{Arguments: []string{"echo", long, "more"}}
	if got := CommandOf(bytes.NewReader(huge.Pack())); len(got) != 2 || len(got[1]) > maxCommandBytes {
		t.Errorf("a long command has %d words", len(got))
	}
	if got := CommandOf(strings.NewReader("no payload")); got != nil {
		t.Errorf("got %q", got)
	}
}
