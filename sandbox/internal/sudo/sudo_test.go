package sudo

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// sudo replaces its process, so this program starts itself as one.
func TestMain(m *testing.M) {
	if os.Getenv("HOLDFAST_TEST_SUDO") != "" {
		os.Exit(sudo(os.Args[1:]))
	}
	os.Exit(m.Run())
}

func TestOptions(t *testing.T) {
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("needs root")
	}
	for _, c := range []struct {
		args, want string
		code       int
	}{
		{"printenv USER LOGNAME SUDO_USER KEPT", "root\nroot\nada\nyes\n", 0},
		{"-E -H -n -k A=1 B=2=3 printenv A B", "1\n2=3\n", 0},
		{"echo -l", "-l\n", 0},
		{"-l echo ran", "", 0},
		{"-v", "", 0},
		{"-s", "\n", 0},
		{"-s id", "-c \"$@\" /bin/echo id\n", 0},
		{"-i", "-l\n", 0},
		{"-u nobody printenv USER", "sudo: the user was not changed to nobody, because a sandbox has only one: the command runs as user 0\nnobody\n", 0},
		{"=1", "sudo: =1: command not found\n", 1},
		{"-u no-such-user true", "sudo: user: unknown user no-such-user\n", 1},
		{"-l --unknown", "sudo: unknown flag: --unknown\n", 1},
	} {
		cmd := exec.Command("/proc/self/exe", strings.Fields(c.args)...)
		cmd.Env = []string{"HOLDFAST_TEST_SUDO=1", "PATH=/usr/bin:/bin", "USER=ada", "KEPT=yes", "SHELL=/bin/echo", "GORACE=atexit_sleep_ms=0"}
		out, err := cmd.CombinedOutput()
		if string(out) != c.want || cmd.ProcessState.ExitCode() != c.code {
			t.Errorf("sudo %s: got %q (%v), want %q and status %d", c.args, out, err, c.want, c.code)
		}
	}
}
