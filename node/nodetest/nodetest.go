package nodetest

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/poll"
	"holdfast/node"
	"holdfast/node/internal/lib/failurelog"
	"holdfast/node/internal/lib/selftest"
	"holdfast/sandbox"
)

func init() { sandbox.RunIfChild() }

const timeout = time.Minute

// lease outlasts an election. A test's nodes share one process, which a busy machine
// delays enough to cause elections; with the default lease, tasks would then run twice.
const lease = 9 * time.Second

// Node is a running node and the means to call it.
type Node struct {
	*node.Node
	Config     node.Config
	CAPin      string
	AdminToken string
	Admin      *client.Client
	HTTP       *http.Client // trusts the cluster's CA

	stopped *node.Node // the last that Stop has waited for
	onDebug debugWatcher
}

// Start runs a cluster until the test ends. It returns once every node is
// registered and, in a cluster of three or more, one of them may fail.
// Each configure function may change each node's configuration.
func Start(t testing.TB, size int, configure ...func(*node.Config)) []*Node {
	t.Helper()
	selftest.Process.Share()
	dir, err := os.MkdirTemp("", "hf") // t.TempDir can be too long for a socket's path
	must(t, err)
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	var nodes []*Node
	var cluster *node.InitResult
	for i := range size {
		cfg := node.Defaults()
		cfg.Name, cfg.Listen = fmt.Sprint("n", i+1), "127.0.0.1:0"
		cfg.Data = filepath.Join(dir, cfg.Name)
		cfg.Stable, cfg.Drain, cfg.StallLimit = node.Duration(50*time.Millisecond), node.Duration(100*time.Millisecond), node.Duration(timeout)
		cfg.Lease = node.Duration(lease)
		for _, change := range configure {
			change(&cfg)
		}
		if i == 0 {
			cluster, err = node.Init(t.Context(), cfg)
		} else {
			_, err = node.Join(t.Context(), cfg, nodes[0].Token(t, "node"), []string{nodes[0].Addr()})
		}
		must(t, err)
		n := &Node{Config: cfg, CAPin: cluster.CAPin, AdminToken: cluster.AdminToken}
		n.start(t)
		nodes = append(nodes, n)
	}
	Eventually(t, func() error {
		list, err := nodes[0].Admin.Nodes(t.Context())
		if err != nil {
			return err
		}
		voters := 0
		for _, n := range list.Nodes {
			if n.Role == "leader" || n.Role == "voter" {
				voters++
			}
		}
		if size >= 3 && voters < min(3, nodes[0].Config.Voters) {
			return fmt.Errorf("only %d voters", voters)
		}
		return nil
	})
	return nodes
}

func (n *Node) start(t testing.TB) {
	t.Helper()
	tls, err := client.TLSConfig(n.CAPin, nil)
	must(t, err)
	awaitFreePort(n.Config.Listen, timeout) // another test may have got it while the node was stopped
	started, err := node.Start(t.Context(), n.Config, watchedLog{failurelog.New(t, n.Config.Name), &n.onDebug})
	must(t, err) // the cleanups of earlier starts still need n.Node
	n.Node = started
	n.Config.Listen = n.Addr()
	n.HTTP = &http.Client{Transport: &http.Transport{TLSClientConfig: tls}, Timeout: timeout}
	running := n
	t.Cleanup(func() {
		running.Stop(t)
		running = nil // package testing keeps a parallel test's cleanups until all tests have ended
	})
	n.Admin = n.Client(t, n.AdminToken)
	Eventually(t, func() error {
		self, err := n.Admin.Node(t.Context(), n.ID())
		if err != nil {
			return err
		}
		status, err := n.Admin.Cluster(t.Context())
		if err == nil && (self.State != "ready" || self.Version == "" || status.FeatureLevel != fsm.FeatureLevel) {
			err = fmt.Errorf("node %+v in a cluster at feature level %d", self, status.FeatureLevel)
		}
		return err
	})
}

// Stop shuts the node down without waiting for its tasks or handing over leadership.
func (n *Node) Stop(t testing.TB) {
	t.Helper()
	n.HTTP.CloseIdleConnections()
	n.Admin.Close()
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	must(t, n.Shutdown(ctx))
	if n.stopped != n.Node {
		n.stopped = n.Node
		awaitFreePort(n.Config.Listen, 5*time.Second)
	}
}

// awaitFreePort lets a stopped node start again at its address. A child that another
// test has just forked holds the node's sockets until it execs. If the port stays in
// use, that start says so.
func awaitFreePort(addr string, limit time.Duration) {
	deadline := time.Now().Add(limit)
	for tick := time.Tick(5 * time.Millisecond); portInUse(addr) && time.Now().Before(deadline); {
		<-tick
	}
}

func portInUse(addr string) bool {
	syscall.ForkLock.RLock() // or a child could inherit these sockets in turn
	defer syscall.ForkLock.RUnlock()
	socket, udpErr := net.ListenPacket("udp", addr)
	if udpErr == nil {
		socket.Close()
	}
	listener, tcpErr := net.Listen("tcp", addr)
	if tcpErr == nil {
		listener.Close()
	}
	return errors.Is(errors.Join(udpErr, tcpErr), syscall.EADDRINUSE)
}

// Restart stops the node if it runs, and starts it from its data directory.
func (n *Node) Restart(t testing.TB) {
	t.Helper()
	n.Stop(t)
	n.start(t)
}

// Token creates a token with a role and returns its secret.
func (n *Node) Token(t testing.TB, role string) string {
	t.Helper()
	token, err := n.Admin.CreateToken(t.Context(), client.TokenRequest{Role: role})
	must(t, err)
	return token.Secret
}

// Client returns an SDK client that talks to this node only.
func (n *Node) Client(t testing.TB, token string) *client.Client {
	t.Helper()
	c, err := client.New(client.Config{Addrs: []string{n.Addr()}, Token: token, CAPin: n.CAPin})
	must(t, err)
	t.Cleanup(c.Close)
	return c
}

// Open sends a request with an optional token and JSON body. The response is
// closed when the test ends.
func (n *Node) Open(t testing.TB, method, path, token, body string) *http.Response {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, "https://"+n.Addr()+path, strings.NewReader(body))
	must(t, err)
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	if body != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	resp, err := n.HTTP.Do(req)
	must(t, err)
	t.Cleanup(func() { _ = resp.Body.Close() })
	return resp
}

// Do is Open that returns the response's status and whole body.
func (n *Node) Do(t testing.TB, method, path, token, body string) (int, string) {
	t.Helper()
	resp := n.Open(t, method, path, token, body)
	b, err := io.ReadAll(resp.Body)
	must(t, err)
	return resp.StatusCode, string(b)
}

// Eventually polls until check returns nil, and fails the test after a minute.
func Eventually(t testing.TB, check func() error) {
	t.Helper()
	poll.Succeeds(t, "the condition", check)
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
