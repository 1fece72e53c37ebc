package layout

import (
	"strings"
	"testing"
)

func TestAnyNodeNameGivesAHostname(t *testing.T) {
	for name, want := range map[string]string{
		"gpu-01.lab": "gpu-01.lab", "rack 1/ü\n#": "rack-1----", "..": "", "": "", strings.Repeat("a", 128): strings.Repeat("a", 64),
	} {
		if got := Hostname(name); got != want {
			t.Errorf("%q gives %q, want %q", name, got, want)
		}
	}
}

func TestBothFormsOfAHostnameResolve(t *testing.T) {
	if got := HostsWith("gpu-01.lab"); got != "127.0.0.1 gpu-01.lab gpu-01\n"+EtcFiles["hosts"] {
		t.Errorf("got %q", got)
	}
}
