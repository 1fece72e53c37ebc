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

func TestRedirectionsFollowTheOpenMode(t *testing.T) {
	for mode, want := range map[string]string{"truncate": "1\n2\n", "append": "old\n1\nold\n2\n"} {
		step := strings.Join(streams{output: "out", errors: "err", mode: mode}.redirections(environ{}), " && ")
		cmd := exec.Command("bash", "-c", "echo old | tee out >err; ("+step+" && echo 1 && echo 2 >&2); cat out err")
		cmd.Dir = t.TempDir()
		if got, err := cmd.Output(); err != nil || string(got) != want {
			t.Errorf("%s leaves %q, %v; want %q", mode, got, err, want)
		}
	}
}
