package supervisor

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

func TestCallersThatMayWatchTheirChild(t *testing.T) {
	const waits = "cd /; echo; read line\n"
	dir := t.TempDir()
	for name, text := range map[string]string{"plain": "", "watcher": "ps -p $!", "large": strings.Repeat("#", maxScriptBytes)} {
		if err := os.WriteFile(dir+"/"+name, []byte(waits+text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for _, c := range []struct {
		command []string
		watches bool
	}{
		{[]string{"sh", "plain", "$!"}, false},
		{[]string{"bash", "--norc", "-eo", "pipefail", dir + "/plain"}, false},
		{[]string{"sh", "-ec", waits}, false},
		{[]string{"timeout", "60", "sh", "watcher"}, false},
		{[]string{"bash", "watcher"}, true},
		{[]string{"bash", "large"}, true},
		{[]string{"bash", "-c", waits + "echo ${!}"}, true},
		{[]string{"bash", "-c", waits + "jobs -p"}, true},
		{[]string{"bash", "-c", waits + "source plain; . $unknown/activate; ls .\nwatcher"}, false},
		{[]string{"bash", "-c", waits + "source watcher; true"}, true},
		{[]string{"bash", "-c", waits + ". ." + dir + "/watcher"}, true},
		{[]string{"env", "HOME=" + dir, "bash", "-c", waits + ". ~/watcher"}, true},
		{[]string{"env", "LIB=" + dir, "bash", "-c", waits + `. "${LIB}/watcher"`}, true},
		{[]string{"env", "BASH_FUNC_watch%%=() { ps -p $!; }", "bash", "plain"}, true},
		{[]string{"cat", "plain", "-"}, true},
	} {
		cmd := exec.Command(c.command[0], c.command[1:]...)
		cmd.Dir = dir
		input, _ := cmd.StdinPipe()
		output, _ := cmd.StdoutPipe()
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		if _, err := output.Read(make([]byte, 1)); err != nil {
			t.Fatal(err)
		}
		if got := mayWatchChild(cmd.Process.Pid); got != c.watches {
			t.Errorf("%q may watch its child: %t, want %t", c.command, got, c.watches)
		}
		input.Close()
		_ = cmd.Wait() // read fails
	}
}

func TestCommandsThatReopenTheirOutput(t *testing.T) {
	for argument, want := range map[string]bool{"/dev/stdout": true, "--log=/dev/stderr": true, "/dev/stdin": false} {
		if got := reopensOutput([]string{"tool", argument}); got != want {
			t.Errorf("tool %s reopens its output: %t, want %t", argument, got, want)
		}
	}
}
