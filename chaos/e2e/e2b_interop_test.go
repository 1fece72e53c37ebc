//go:build interop

//interop:apt curl iproute2 python3-ipykernel python3-matplotlib python3-pandas python3-pil

package e2e

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"holdfast/chaos/cluster"
)

// repeatWithoutNetwork runs the test again, with npm's packages and further variables, in a
// network namespace with only loopback: the SDKs default to public services.
func repeatWithoutNetwork(t *testing.T, env ...string) {
	self, _ := os.Executable()
	cmd := exec.CommandContext(t.Context(), "../../.ci/mcp-examples", "unshare", "--net", "sh", "-c", `ip link set lo up && exec "$@"`, "sh",
		self, "-test.v", "-test.timeout=15m", "-test.run=^"+t.Name()+"$/"+os.Getenv("E2B_TEST_PART"))
	cmd.Env = slices.Concat(os.Environ(), env, []string{"EXAMPLES=e2b", "TESTED_HOLDFAST=" + program})
	cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
	if err := cmd.Run(); err != nil {
		t.Fatal(err)
	}
}

// e2bShell returns a function that runs a script with the variables of 'holdfast e2b env' for a node.
func e2bShell(t *testing.T, c *cluster.Cluster, domain string, env ...string) func(*testing.T, *cluster.Node, string) string {
	config := t.TempDir()
	return func(t *testing.T, n *cluster.Node, script string) string {
		t.Helper()
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", `holdfast() { "$TESTED_HOLDFAST" "$@"; }; vars=$(holdfast e2b env); eval "$vars"; `+script)
		address, _, _ := strings.Cut(n.Addr, ":")
		cmd.Env = slices.Concat(os.Environ(), env, []string{
			"XDG_CONFIG_HOME=" + config, "HOLDFAST_SOCKET=" + filepath.Join(n.Dir, "holdfast.sock"), "E2B_DOMAIN=" + domain,
			"NODE_OPTIONS=--no-warnings --import ./e2b-resolver.ts", "NODE_IP=" + address, "OWN_URL=https://" + n.Addr, "OWN_TOKEN=" + c.AdminToken,
			"OPENAI_BASE_URL=http://127.0.0.1:9", "OPENAI_AGENTS_DISABLE_TRACING=1", "MASTRA_TELEMETRY_DISABLED=1", "NO_UPDATE_NOTIFIER=1",
		})
		var stderr bytes.Buffer
		cmd.Stderr = &stderr
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%s: %v\n%s\n%s", script, err, out, &stderr)
		}
		return strings.TrimSpace(string(out))
	}
}

// TestInteropE2B runs E2B's SDKs against three nodes.
func TestInteropE2B(t *testing.T) {
	if os.Getenv("E2B_TEST_ISOLATED") == "" {
		repeatWithoutNetwork(t, "E2B_TEST_ISOLATED=1")
		return
	}
	const domain = "sandbox.test:7700"
	c, err := cluster.Start(t.Context(), cluster.Options{
		Binary: program, Env: []string{"HOLDFAST_TLS_NAMES=*.sandbox.test"},
		Listen: func(i int) (string, error) { return fmt.Sprintf("127.0.0.%d:7700", i+1), nil },
	})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	shell := e2bShell(t, c, domain)
	t.Run("benchmark", func(t *testing.T) { t.Log(shell(t, c.Nodes[0], "node e2b-benchmark.ts")) })
	shell(t, c.Nodes[0], "holdfast settings set previews.domain "+domain)
	t.Run("scenario", func(t *testing.T) {
		shell(t, c.Nodes[1], `holdfast template create public --public-ports
			holdfast template create without-jupyter --env HOLDFAST_PLAIN_PYTHON=1
			node --test-reporter=spec e2b-scenario.ts`)
	})
	t.Run("volumes", func(t *testing.T) { shell(t, c.Nodes[2], "unset E2B_VOLUME_API_URL E2B_DOMAIN; node e2b-volumes.ts") })
	t.Run("failover", func(t *testing.T) {
		const byName = "unset E2B_API_URL E2B_SANDBOX_URL; node example.ts "
		leader, err := c.Leader(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		// Processes end with their node, so the sandbox must be elsewhere.
		shell(t, leader, "holdfast node drain "+leader.ID)
		id := shell(t, leader, byName)
		if png, _ := os.ReadFile("sales.png"); !bytes.HasPrefix(png, []byte("\x89PNG")) {
			t.Errorf("the plot is %.20q", png)
		}
		if now, err := c.Leader(t.Context()); now != leader || leader.Kill() != nil {
			t.Fatalf("could not kill the leader: %v", err)
		}
		other := c.Nodes[slices.IndexFunc(c.Nodes, func(n *cluster.Node) bool { return n != leader })]
		if got := shell(t, other, byName+id); got != "units: 16\nrunning: [ 'python3 -m http.server 8000' ]\nserved: month,units" {
			t.Errorf("after the failover: %s", got)
		}
	})
}
