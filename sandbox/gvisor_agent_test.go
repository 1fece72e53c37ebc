package sandbox

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"holdfast/sandbox/internal/agent"
)

// guestServedBy returns a guest whose agent is a function on the host's loopback. The second
// result waits until that has served every connection.
func guestServedBy(t *testing.T, serve func(net.Conn)) (*Guest, func()) {
	listener, err := net.Listen("tcp4", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	var serving sync.WaitGroup
	g := newGuest(nil, Spec{})
	g.dialAgent = func(ctx context.Context) (*net.TCPConn, error) {
		if ctx.Err() != nil {
			return nil, ctx.Err()
		}
		conn, err := net.DialTCP("tcp4", nil, listener.Addr().(*net.TCPAddr))
		if err != nil {
			return nil, err
		}
		theirs, err := listener.Accept()
		if err != nil {
			return nil, err
		}
		serving.Go(func() {
			defer theirs.Close()
			serve(theirs)
		})
		return conn, nil
	}
	return g, serving.Wait
}

func closeIfOpen(conn io.Closer, err error) error {
	if err == nil {
		conn.Close()
	}
	return err
}

var agentOperations = []func(context.Context, *Guest) error{
	func(ctx context.Context, g *Guest) error { return closeIfOpen(g.OpenSession(ctx)) },
	func(ctx context.Context, g *Guest) error { return closeIfOpen(g.Dial(ctx, 80)) },
	func(ctx context.Context, g *Guest) error { return g.forward(ctx, nil) },
	func(ctx context.Context, g *Guest) error {
		_, err := g.ReadFile(ctx, "/file", 1)
		return err
	},
	func(ctx context.Context, g *Guest) error {
		_, err := g.call(ctx, agent.Request{Op: agent.OpStop})
		return err
	},
	func(ctx context.Context, g *Guest) error {
		conn, _, err := g.request(ctx, agent.Request{Op: agent.OpRun})
		return closeIfOpen(conn, err)
	},
}

// The agent returns only when the node has closed the connection, so a leak is a timeout.
func TestAgentOperationsEndAtAnyMoment(t *testing.T) {
	const rounds, moments = 2000, 6
	random := rand.New(rand.NewPCG(51, 1))
	var interrupt func()
	var chosen int
	var hangsUp bool
	reach := func(moment int) {
		if moment == chosen {
			interrupt()
		}
	}
	g, wait := guestServedBy(t, func(conn net.Conn) {
		reach(1)
		_ = agent.Write(conn, agent.Greeting{})
		_ = agent.Read(conn, new(agent.Request))
		reach(2)
		if hangsUp {
			return
		}
		_, _ = conn.Write([]byte{0, 0, 0, 2, '{'})
		reach(3)
		_, _ = conn.Write([]byte{'}'})
		reach(4)
		_, _ = io.Copy(io.Discard, conn)
	})
	for round := range rounds {
		ctx, cancel := context.WithCancel(t.Context())
		g.alive, g.die = context.WithCancel(t.Context())
		interrupt = []func(){cancel, g.die}[random.IntN(2)]
		chosen = random.IntN(moments)
		hangsUp = random.IntN(4) == 0
		reach(0)
		err := agentOperations[random.IntN(len(agentOperations))](ctx, g)
		wait()
		undisturbed := chosen == moments-1
		if hangsUp && err == nil || undisturbed && !hangsUp && err != nil {
			t.Fatalf("round %d, interrupted at moment %d, agent hangs up: %t: %v", round, chosen, hangsUp, err)
		}
		cancel()
		g.die()
	}
}

func TestImpostorIsToldNothing(t *testing.T) {
	keys := agent.NewKeys()
	for _, key := range []string{"", keys.Node, keys.Agent[1:]} {
		g, wait := guestServedBy(t, func(conn net.Conn) {
			_ = agent.Write(conn, agent.Greeting{Key: key})
			_ = agent.Write(conn, agent.Reply{})
			if told, _ := io.ReadAll(conn); len(told) > 0 {
				t.Errorf("the node sent %q", told)
			}
		})
		g.keys = keys
		for i, operation := range agentOperations {
			if err := operation(t.Context(), g); !errors.Is(err, errImpostor) {
				t.Errorf("operation %d after the key %q: %v", i, key, err)
			}
		}
		wait()
	}
}

// restoredFrom has a guest adopt a stamp, and makes its first request.
func restoredFrom(t *testing.T, g *Guest, stampText string) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, stampFile), []byte(stampText), 0o600); err != nil {
		t.Fatal(err)
	}
	digest, err := ImageProgram(dir)
	g.program.Digest = digest
	if err := errors.Join(err, g.adoptStamp(dir), g.awaitAgent(t.Context())); err != nil {
		t.Fatal(err)
	}
}

func TestRestoredAgentGetsNewKeys(t *testing.T) {
	var req agent.Request
	g, wait := guestServedBy(t, func(conn net.Conn) {
		_ = agent.Write(conn, agent.Greeting{Key: "a"})
		_ = agent.Read(conn, &req)
		_ = agent.Write(conn, agent.Reply{})
	})
	restoredFrom(t, g, fmt.Sprintf(`{"GVisor":%q,"Program":"1","Protocol":2,"Keys":{"Agent":"a","Node":"n"}}`, GVisorVersion))
	wait()
	if next := g.stamp().Keys; req.Key != "n" || req.Keys != next || len(next.Agent) < 26 || next.Node == next.Agent {
		t.Errorf("the node sent %+v, and would save %+v", req, next)
	}
}

func TestFirstAgentIsStillUnderstood(t *testing.T) {
	g, _ := guestServedBy(t, func(conn net.Conn) { // it sends no greeting
		var req agent.Request
		if agent.Read(conn, &req) == nil && req.Op == agent.OpRead {
			_ = agent.Write(conn, agent.Reply{})
		}
	})
	restoredFrom(t, g, fmt.Sprintf(`{"GVisor":%q,"Program":"old","Mounts":null,"MemoryBytes":0}`, GVisorVersion))
	if next := g.stamp(); next.Protocol != agent.Version1 || next.Program != "old" {
		t.Errorf("its next image would have %+v", next)
	}
}

func TestRepliesAreNoLargerThanAskedFor(t *testing.T) {
	const size = 100 << 10
	g, _ := guestServedBy(t, func(conn net.Conn) {
		_ = agent.Write(conn, agent.Greeting{})
		_ = agent.Read(conn, new(agent.Request))
		_ = agent.Write(conn, agent.Reply{Content: make([]byte, size)})
	})
	for i, operation := range agentOperations {
		if err := operation(t.Context(), g); err == nil {
			t.Errorf("operation %d accepted the reply", i)
		}
	}
	if content, err := g.ReadFile(t.Context(), "/file", size); len(content) != size {
		t.Errorf("%d bytes of a file: %v", len(content), err)
	}
}
