//go:build gvisor || interop || chaos

package e2e

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"holdfast/chaos/cluster"
	"holdfast/client"
)

// machines is a cluster with gVisor, the image "box:1", and a server that sandboxes may be granted.
type machines struct {
	*testing.T
	ctx     context.Context
	cluster *cluster.Cluster
	cl      *client.Client
	server  string
	dir     string // where the CLI runs
}

// boxImage has BusyBox, the users root and ann, a file that only root can read, and one of ann's.
const boxImage = `cd "$0"; mkdir -p root/bin root/etc root/home/ann; cd root; chmod 755 . bin etc home; cp /bin/busybox bin
for name in $(bin/busybox --list); do [ -e bin/$name ] || ln -s busybox bin/$name; done
printf 'root:x:0:0::/root:/bin/sh\nann:x:1001:1001::/home/ann:/bin/sh\n' >etc/passwd; printf 'root:x:0:\nann:x:1001:\n' >etc/group
chmod 644 etc/*; echo 42 >answer; chmod 600 answer; chown 1001:1001 home/ann; tar --numeric-owner -cf ../box.tar .`

func startMachines(t *testing.T, nodes int, env ...string) *machines {
	return startMachinesWith(t, cluster.Options{Nodes: nodes, Env: env})
}

func startMachinesWith(t *testing.T, opt cluster.Options) *machines {
	m := startNativeMachines(t, opt)
	m.awaitGVisor()
	return m
}

// startNativeMachines also works where there is no gVisor.
func startNativeMachines(t *testing.T, opt cluster.Options) *machines {
	needRoot(t)
	ctx := bounded(t)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { fmt.Fprintln(w, "served") }))
	t.Cleanup(server.Close)
	opt.Env = append([]string{calm, "HOLDFAST_SANDBOX_EGRESS_ALLOW=127.0.0.1/32"}, opt.Env...)
	c := start(t, ctx, opt)
	m := &machines{T: t, ctx: ctx, cluster: c, cl: dial(t, c), server: server.Listener.Addr().String()}
	dir := t.TempDir()
	m.dir = dir
	if text, err := exec.Command("sh", "-ec", boxImage, dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, text)
	}
	m.holdfast("image", "import", dir+"/box.tar", "--name", "box:1")
	return m
}

func (m *machines) awaitGVisor() {
	for _, n := range m.cluster.Nodes {
		until(m.T, m.ctx, "gVisor on every node", func(ctx context.Context) error {
			node, err := m.cl.Node(ctx, n.ID)
			if err == nil && !strings.Contains(fmt.Sprint(node.Abilities), "gvisor") {
				err = fmt.Errorf("its abilities are %v: run make test-gvisor", node.Abilities)
			}
			return err
		})
	}
}

func (m *machines) in(t *testing.T) *machines {
	inner := *m
	inner.T = t
	return &inner
}

func (m *machines) ok(err error) {
	m.Helper()
	if err != nil {
		m.Fatal(err)
	}
}

// try runs the CLI as an admin, and returns both outputs.
func (m *machines) try(stdin string, args ...string) (string, error) {
	out, err := m.tryVerbatim(stdin, args...)
	return slownessNotice.ReplaceAllString(out, ""), err
}

// slownessNotice comes and goes with the speed of the machine.
var slownessNotice = regexp.MustCompile(`holdfast: ((task \w+: )?the CPU limit of .* slowed|(task|workspace) \S+ waits:) .*\n`)

func (m *machines) tryVerbatim(stdin string, args ...string) (string, error) {
	cmd := exec.CommandContext(m.ctx, program, args...)
	cmd.Env = []string{"HOME=" + m.cluster.Nodes[0].Dir, "GORACE=atexit_sleep_ms=0", "HOLDFAST_SOCKET=" + filepath.Join(m.cluster.Running()[0].Dir, "holdfast.sock")}
	cmd.Dir = m.dir
	cmd.Stdin = strings.NewReader(stdin)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

func (m *machines) holdfast(args ...string) string {
	m.Helper()
	out, err := m.try("", args...)
	if err != nil {
		m.Fatalf("holdfast %q: %v: %s", args, err, out)
	}
	return out
}

func (m *machines) contains(text string, wants ...string) {
	m.Helper()
	for _, want := range wants {
		if !strings.Contains(text, want) {
			m.Errorf("no %q in:\n%s", want, text)
		}
	}
}

// sh requires the output of a script in a workspace, and no notice.
func (m *machines) sh(workspace, script, want string) {
	m.Helper()
	if out, err := m.try("", "workspace", "exec", workspace, "--timeout", "1m", "--", "sh", "-c", script); out != want {
		m.Errorf("%s: %s: %q (%v), want %q", workspace, script, out, err, want)
	}
}
