package sandbox

import (
	"os"
	"testing"

	"golang.org/x/sys/unix"
)

func TestNodeUmaskDoesNotReachTasks(t *testing.T) {
	defer unix.Umask(unix.Umask(0o077))
	spec := shell("umask; id -un; cat /run/secrets/key; : > /dev/null")
	spec.Secrets = []Secret{{Name: "key", Value: []byte("value")}}
	if o := runSpec(t, testRuntime(t, 0), spec); o.stdout != "0022\ntask\nvalue" || o.ExitCode != 0 {
		t.Error(o)
	}
}

func TestVarTmp(t *testing.T) {
	both(t, func(t *testing.T, r *Runtime) {
		dir := diskDir(t)
		if err := os.Mkdir(dir+"/granted", 0o755); err != nil {
			t.Fatal(err)
		}
		if o := runSpec(t, r, shell(": > /var/tmp/x; echo /var/* /var/tmp/*")); o.stdout != "/var/tmp /var/tmp/x\n" {
			t.Error(o)
		}
		wantExit(t, runSpec(t, r, withMount(shell(": > /var/tmp/x"), dir, "/var/data", false)), 0)
		for _, target := range []string{"/var", "/var/tmp", "/var/tmp/data"} {
			if o := runSpec(t, r, withMount(shell("ls /tmp; ls "+target), dir, target, false)); o.stdout != "granted\n" {
				t.Errorf("%s: %s", target, o)
			}
		}
	})
}

func TestPseudoterminalsArePrivateAndBounded(t *testing.T) {
	r := testRuntime(t, 0)
	neighbour, _ := startUntilReady(t, r, "exec 3<>/dev/ptmx; echo ready; sleep 60")
	defer neighbour.Kill(EndCancelled)
	o := runSpec(t, r, Spec{Command: []string{"bash", "-c", "ls /dev/pts; for i in {1..20}; do exec {fd}<>/dev/ptmx && n=$i; done; echo $n"}})
	if o.stdout != "ptmx\n16\n" {
		t.Error(o)
	}
}
