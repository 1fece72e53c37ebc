package nodecmd

import (
	"testing"

	"holdfast/cmd/holdfast/internal/cli"
)

func TestDevTakesNoOtherProfile(t *testing.T) {
	type profiles = map[string]cli.Connection
	for name, c := range map[string]struct {
		existing profiles
		want     string
	}{
		"the first":           {nil, "dev"},
		"a restart":           {profiles{"dev-3": {CAPin: "ours"}}, "dev-3"},
		"other clusters":      {profiles{"dev": {CAPin: "a"}, "dev-2": {Socket: "/s"}}, "dev-3"},
		"one with a token":    {profiles{"dev": {CAPin: "ours", TokenFile: "/t"}}, "dev-2"},
		"one of another name": {profiles{"develop": {CAPin: "ours"}}, "dev"},
	} {
		if got := devProfileName(&cli.Profiles{Profiles: c.existing}, "ours"); got != c.want {
			t.Errorf("%s: got %s, want %s", name, got, c.want)
		}
	}
}
