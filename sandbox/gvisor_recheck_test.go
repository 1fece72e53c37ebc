package sandbox

import (
	"os"
	"os/exec"
	"testing"
)

func TestRecheckFollowsRunsc(t *testing.T) {
	g := &GVisor{dir: t.TempDir()}
	install := func(version string) {
		// By another process: a file that this one has open for writing may be busy in a concurrent fork.
		script := `printf '#!/bin/sh\necho runsc version %s\n' "$2" >"$1.new" && chmod +x "$1.new" && mv "$1.new" "$1"`
		mustDo(t, exec.Command("sh", "-c", script, "sh", g.dir+"/runsc", version).Run())
	}
	expect := func(when string, changed, available bool) {
		t.Helper()
		if got := g.Recheck(t.Context()); got != changed || g.Ability().Available != available {
			t.Errorf("%s: changed %t, %+v", when, got, g.Ability())
		}
	}
	install(GVisorVersion)
	expect("as it was tried", false, true)
	mustDo(t, os.Remove(g.dir+"/runsc"))
	expect("deleted", true, false)
	install(GVisorVersion)
	expect("installed again", true, true)
	install("v1")
	expect("replaced by another version", true, false)
}
