//go:build interop

//interop:apt openssh-client openssl iproute2 bsdutils

package e2e

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// sshFleet is a private network of hosts n1, n2, ... at 10.77.0.1 and up, and an operator's home directory.
type sshFleet struct {
	*wires
	ctx   context.Context
	home  string
	hosts []*exec.Cmd
}

func newSSHFleet(t *testing.T, n int) *sshFleet {
	ctx, cancel := context.WithTimeout(context.Background(), 2*patience)
	t.Cleanup(cancel)
	f := &sshFleet{wires: layWires(t, n), ctx: ctx, home: scratch(t)}
	f.in(f.hub, "ip", "addr", "add", "10.77.0.254/24", "dev", "hub")
	// Installing the packages would add a user and a running sshd to this machine.
	f.sh(`apt-get -qq download openssh-server libwrap0 sudo
		for deb in *.deb; do dpkg -x $deb packages; done
		mkdir .ssh; ssh-keygen -q -t ed25519 -N '' -f id
		printf 'IdentityFile ~/id\nGlobalKnownHostsFile none\n' >.ssh/config`)
	for i, pid := range f.nodes {
		name, init := fmt.Sprint("n", i+1), ""
		if i == 1 {
			init = "systemd"
		}
		f.sh(fmt.Sprintf(`mkdir %[1]s; ssh-keygen -q -t ed25519 -N '' -C '' -f %[1]s/key
			printf 'Host %[1]s\n HostName 10.77.0.%[2]d\n' >>.ssh/config`, name, i+1))
		cmd := exec.Command("nsenter", "--net=/proc/"+pid+"/ns/net", "unshare", "--mount", "--pid", "--kill-child", "--mount-proc",
			"sh", "testdata/sshhost.sh", filepath.Join(f.home, name), filepath.Join(f.home, "packages"), init)
		cmd.Stderr = t.Output()
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		f.hosts = append(f.hosts, cmd)
		t.Cleanup(func() {
			_ = cmd.Process.Kill()
			_ = cmd.Wait()
		})
		f.awaitSSHD(name, 1)
		t.Cleanup(func() { // a node that is killed leaves its cgroups behind
			log := f.on(i, "kill $(cut -d ' ' -f 1 /run/holdfast-worker*.pid); for lock in /var/lib/holdfast-worker*/lock; do flock -w 60 $lock true; done; "+
				"tail -n 15 /var/log/holdfast-worker*.log; tail -n 15 /var/log/holdfast.log; kill $(cut -d ' ' -f 1 /run/holdfast.pid /run/unit.pid) && flock -w 30 /var/lib/holdfast/lock true; true")
			if t.Failed() {
				t.Logf("%s: %s", name, log)
			}
		})
	}
	return f
}

func (f *sshFleet) awaitSSHD(name string, starts int) {
	ctx, cancel := context.WithTimeout(f.ctx, 30*time.Second)
	defer cancel()
	until(f.t, ctx, "sshd on "+name, func(context.Context) error {
		if log, _ := os.ReadFile(filepath.Join(f.home, name, "sshd.log")); strings.Count(string(log), "listening on 0.0.0.0") < starts {
			return fmt.Errorf("its log: %s", log)
		}
		return nil
	})
}

func (f *sshFleet) output(cmd *exec.Cmd) string {
	f.t.Helper()
	var stderr strings.Builder
	cmd.Dir, cmd.Stderr = f.home, &stderr
	out, err := cmd.Output()
	if err != nil {
		f.t.Fatalf("%s: %v\n%s%s", cmd, err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// sh runs a script in the operator's home directory.
func (f *sshFleet) sh(script string) string {
	f.t.Helper()
	return f.output(exec.Command("sh", "-ec", script))
}

// on runs a script on host i without SSH.
func (f *sshFleet) on(i int, script string) string {
	f.t.Helper()
	ns := fmt.Sprintf("/proc/%d/ns/", f.hosts[i].Process.Pid)
	return f.output(exec.Command("nsenter", "--net="+ns+"net", "--mount="+ns+"mnt", "--pid="+ns+"pid_for_children", "sh", "-c", script))
}

// operator prepares a command on the fleet's network.
func (f *sshFleet) operator(argv ...string) *exec.Cmd {
	cmd := exec.CommandContext(f.ctx, "nsenter", append([]string{"--net=/proc/" + f.hub + "/ns/net"}, argv...)...)
	cmd.Dir, cmd.Env = f.home, []string{"HOME=" + f.home, "PATH=" + os.Getenv("PATH")}
	return cmd
}

// deploy runs a deploy command, which must exit with code and print want. watch sees each line as it appears.
func (f *sshFleet) deploy(args string, code int, want string, watch ...func(line string, p *os.Process)) {
	f.t.Helper()
	cmd := f.operator(append([]string{program, "deploy"}, strings.Fields(args+" -F .ssh/config")...)...)
	pipe, _ := cmd.StdoutPipe()
	cmd.Stderr = cmd.Stdout
	start := time.Now()
	if err := cmd.Start(); err != nil {
		f.t.Fatal(err)
	}
	out := ""
	for lines := bufio.NewScanner(pipe); lines.Scan(); {
		out += lines.Text() + "\n"
		for _, w := range watch {
			w(lines.Text(), cmd.Process)
		}
	}
	err := cmd.Wait()
	f.t.Logf("deploy %s (%v)\n%s", args, time.Since(start).Round(time.Second), out)
	if cmd.ProcessState.ExitCode() != code || !strings.Contains(out, want) {
		f.t.Fatalf("got %v, want exit code %d and %q", err, code, want)
	}
}

// fleetJSON runs the CLI with the profile that deploy wrote.
func fleetJSON[T any](f *sshFleet, args ...string) (v T) {
	f.t.Helper()
	if err := json.Unmarshal([]byte(f.output(f.operator(append([]string{program, "--json"}, args...)...))), &v); err != nil {
		f.t.Fatal(err)
	}
	return v
}

// everywhere requires a script to succeed on all hosts.
func (f *sshFleet) everywhere(script string) {
	f.t.Helper()
	for i := range f.hosts {
		f.on(i, script)
	}
}
