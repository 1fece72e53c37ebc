package e2e

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	mathrand "math/rand/v2"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"holdfast/chaos/proc"
	"holdfast/chaos/suite"
	"holdfast/internal/unixsock"
)

// orchestrator starts servers with the same settings, each behind its own cable.
type orchestrator struct {
	*testing.T
	ctx     context.Context
	wires   *wires
	dir     string
	servers []*proc.Process
}

// hosts stands in for DNS: a name of all servers, and one of the first.
const hosts = `127.0.0.1 localhost
10.77.0.1 servers.test s0.test
10.77.0.2 servers.test
10.77.0.3 servers.test
`

func newOrchestrator(t *testing.T, servers int) *orchestrator {
	o := &orchestrator{T: t, ctx: bounded(t), wires: layWires(t, servers), dir: scratch(t), servers: make([]*proc.Process, servers)}
	o.check(os.WriteFile(o.dir+"/hosts", []byte(hosts), 0o644))
	o.check(os.Mkdir(o.dir+"/secrets", 0o700))
	o.check(os.WriteFile(o.dir+"/secrets/server", []byte(rand.Text()+rand.Text()), 0o600))
	o.check(os.Chmod(o.dir+"/secrets/server", 0o644))
	t.Cleanup(func() {
		for i, server := range o.servers {
			if server == nil {
				continue
			}
			_ = server.Stop(time.Minute)
			if t.Failed() {
				t.Logf("s%d:\n%s", i, server.Output())
			}
		}
	})
	return o
}

func (o *orchestrator) check(err error) {
	o.Helper()
	if err != nil {
		o.Fatal(err)
	}
}

func (o *orchestrator) volume(i int) string { return fmt.Sprintf("%s/s%d", o.dir, i) }

// start gives the server its secret on a read-only mount.
func (o *orchestrator) start(i int, env ...string) {
	cmd := exec.Command("nsenter", "--net=/proc/"+o.wires.nodes[i]+"/ns/net", "unshare", "--mount",
		"sh", "-ec", `mount -o bind,ro "$1" "$1"; mount --bind "$2" /etc/hosts; exec "$0" start`, program, o.dir+"/secrets", o.dir+"/hosts")
	cmd.Env = []string{
		"PATH=" + os.Getenv("PATH"), "GORACE=atexit_sleep_ms=0", "HOLDFAST_STABLE=500ms", "HOLDFAST_DRAIN=0s", "HOLDFAST_STALL_LIMIT=30s",
		"HOLDFAST_PEERS=10.77.0.1:7700,10.77.0.2:7700,10.77.0.3:7700", "HOLDFAST_JOIN_SERVER_SECRET_FILE=" + o.dir + "/secrets/server",
		"HOLDFAST_DATA=" + o.volume(i), fmt.Sprintf("HOLDFAST_NAME=s%d", i), fmt.Sprintf("HOLDFAST_LISTEN=10.77.0.%d:7700", i+1),
		"HOLDFAST_CGROUP=formed-" + o.wires.nodes[i], // a successor then removes what a killed server has left
	}
	cmd.Env = append(cmd.Env, env...)
	var err error
	o.servers[i], err = proc.Start(cmd)
	o.check(err)
}

func (o *orchestrator) kill(i int) {
	select {
	case <-o.servers[i].Ended():
		o.Fatalf("s%d has exited by itself", i)
	default:
		o.check(o.servers[i].Kill())
	}
}

func (o *orchestrator) awaitLog(i int, text string) {
	o.Helper()
	until(o.T, o.ctx, text, func(context.Context) error {
		if !strings.Contains(o.servers[i].Output(), text) {
			return errors.New("not logged")
		}
		return nil
	})
}

func (o *orchestrator) probe(i int, path string) error {
	dial := func(ctx context.Context, _, _ string) (net.Conn, error) {
		return unixsock.Dial(ctx, o.volume(i)+"/holdfast.sock")
	}
	prober := http.Client{Timeout: time.Minute, Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}
	response, err := prober.Get("http://localhost" + path)
	if err != nil {
		return err
	}
	defer response.Body.Close()
	if body, _ := io.ReadAll(response.Body); response.StatusCode != http.StatusOK {
		return errors.New(string(body))
	}
	return nil
}

func (o *orchestrator) await(i int, path string) {
	o.Helper()
	until(o.T, o.ctx, fmt.Sprintf("%s of s%d", path, i), func(context.Context) error { return o.probe(i, path) })
}

func (o *orchestrator) command(i int, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(o.ctx, program, args...)
	cmd.Env = []string{"HOME=" + o.dir, "GORACE=atexit_sleep_ms=0", "HOLDFAST_SOCKET=" + o.volume(i) + "/holdfast.sock"}
	cmd.Dir = o.dir
	return cmd
}

func (o *orchestrator) holdfast(i int, args ...string) string {
	o.Helper()
	var stderr strings.Builder
	cmd := o.command(i, args...)
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		o.Fatalf("holdfast %q: %v: %s%s", args, err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// clusters counts the different CAs in the volumes that hold a node.
func (o *orchestrator) clusters() int {
	cas := map[string]bool{}
	for i := range o.servers {
		if _, err := os.Stat(o.volume(i) + "/node.crt"); err == nil {
			ca, err := os.ReadFile(o.volume(i) + "/ca.crt")
			o.check(err)
			cas[string(ca)] = true
		}
	}
	return len(cas)
}

// formUnderFaults kills and cuts off servers at random. A volume keeps its cluster, so a second one would show at the end.
func (o *orchestrator) formUnderFaults(seed uint64) {
	random := mathrand.New(mathrand.NewPCG(seed, 0))
	for _, i := range random.Perm(3) {
		o.start(i)
	}
	for range 10 {
		cut, killed := random.IntN(9), random.IntN(3)
		if cut < 3 {
			o.wires.cut(cut)
		}
		<-time.After(time.Duration(random.IntN(500)) * time.Millisecond) // any timing must be safe
		o.kill(killed)
		o.start(killed)
		if cut < 3 {
			o.wires.mend(cut)
		}
	}
	for i := range o.servers {
		o.await(i, "/healthz")
	}
	if n := o.clusters(); n != 1 {
		o.Fatalf("%d clusters", n)
	}
	o.await(0, "/settledz")
}

// guards P18
func TestServersFormOneCluster(t *testing.T) {
	suite.Mark(t, suite.Cluster, suite.Full)
	for seed := range uint64(8) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			newOrchestrator(t, 3).formUnderFaults(seed)
		})
	}
}

// guards P13 P18
func TestFormedClusterOutlivesItsVolumes(t *testing.T) {
	suite.Mark(t, suite.Cluster, suite.Full)
	t.Parallel()
	o := newOrchestrator(t, 3)
	o.formUnderFaults(100)
	if config, err := os.ReadFile(o.volume(0) + "/config.yaml"); err != nil || strings.Contains(string(config), "10.77.") {
		t.Errorf("the variables of the first start must not last: %s, %v", config, err)
	}

	// Each task stays queued, and needs a file that was stored just before a volume was lost.
	tasks := map[string]string{}
	for i, probe := range []string{"/settledz", "/settledz?scope=server", "/settledz"} {
		content := rand.Text()
		o.check(os.WriteFile(o.dir+"/input", []byte(content), 0o644))
		tasks[o.holdfast(i, "run", "--detach", "--constraint", "last=yes", "--input", "input", "--", "cat", "input")] = content
		o.kill(i)
		o.check(os.RemoveAll(o.volume(i)))
		survivor := (i + 1) % 3
		if o.probe(survivor, "/settledz") == nil {
			t.Error("the next server may go, although one is dead")
		}
		if i < 2 {
			o.start(i)
		} else {
			o.wires.cut(i)
			o.start(i, "HOLDFAST_LABELS=last=yes")
			o.awaitLog(i, "has not said whether it has a cluster")
			o.await(survivor, "/settledz?scope=server")
			o.wires.mend(i)
		}
		o.await(i, probe)
	}

	for id, content := range tasks {
		o.holdfast(0, "wait", id)
		if got := o.holdfast(0, "logs", id); got != content {
			t.Errorf("task %s printed %q, want %q", id, got, content)
		}
	}
	until(t, o.ctx, "the predecessors' removal", func(context.Context) error {
		if status := o.holdfast(0, "cluster", "status", "--json"); strings.Contains(status, "server_down") || strings.Contains(status, `"replica"`) {
			return errors.New(status)
		}
		return nil
	})
}
