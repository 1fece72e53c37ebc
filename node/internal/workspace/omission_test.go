package workspace

import (
	"testing"

	"holdfast/client"
)

func TestOmissionOfASaveResult(t *testing.T) {
	for _, want := range []Omission{{}, {Message: "any words"}, {Message: "any words", System: true}} {
		if got := OmissionOf(new(want.result())); got != want {
			t.Errorf("%+v arrives as %+v", want, got)
		}
	}
	for message, system := range map[string]bool{ // as feature level 3 words them
		"the save is incomplete outside /work: etc/.wh.x": true,
		"the save is incomplete: .wh.x":                   false,
	} {
		if got := OmissionOf(&client.ExecResult{Message: message}); got != (Omission{message, system}) {
			t.Errorf("%q arrives as %+v", message, got)
		}
	}
}
