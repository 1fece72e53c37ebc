package supervisor

import (
	"maps"
	"os/exec"
	"strings"
	"testing"
)

func TestShellExecPassesAnyText(t *testing.T) {
	const text = "a 'b' \"c\" \\' $(false) ${HOME} `false` #\n\xff\n"
	want := environ{"BASH_FUNC_module%%": "() { :; }", "SHELLOPTS": "errexit", "-u": "", "HOLDFAST_1": "own", text: text}
	out, err := exec.Command("bash", "-c", shellExec([]string{"/usr/bin/env", "-0", "argument=" + text}, want)).Output()
	want["argument"] = text
	if got := parseEnviron(strings.Split(string(out), "\x00")); err != nil || !maps.Equal(got, want) {
		t.Errorf("the program has %q, %v; want %q", got, err, want)
	}
}
