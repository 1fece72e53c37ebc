package sessions

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/client"
	"holdfast/internal/poll"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/lib/share"
)

// withPort is a workspace whose every port is one listener.
type withPort struct {
	*testWorkspace
	listener net.Listener
}

func (w withPort) Dial(context.Context, uint16) (*net.TCPConn, error) {
	return net.DialTCP("tcp", nil, w.listener.Addr().(*net.TCPAddr))
}

func (n *twoNodes) startPort(serve func(*net.TCPConn)) *testWorkspace {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		n.t.Fatal(err)
	}
	n.t.Cleanup(func() { listener.Close() })
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			go func() {
				defer conn.Close()
				serve(conn.(*net.TCPConn))
			}()
		}
	}()
	w := n.startWorkspace("team")
	n.worker.running(w.attempt.Ref()).sandbox = withPort{w, listener}
	return w
}

func (w *testWorkspace) dial() net.Conn {
	t := w.nodes.t
	conn, err := w.mustOpen(KindStream).Dial(t.Context(), 80, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

// guards P10
func TestDownloadNeedsNoLargeBufferAndKeepsNone(t *testing.T) {
	data := make([]byte, 3*largeChunkBytes+77)
	rand.Read(data)
	for name, usedUp := range map[string][2]bool{"neither": {}, "the server": {true, false}, "the worker": {false, true}} {
		t.Run(name+" has none left", func(t *testing.T) {
			nodes := newTwoNodes(t)
			ends := []*pools{nodes.server.pools, nodes.worker.pools}
			var held [2]int64
			for i, p := range ends {
				for err := error(nil); usedUp[i] && err == nil; {
					_, err = p.largeBuffers.TryTake(share.Claim{Namespace: "team"})
				}
				held[i] = p.largeBuffers.Used()
				other, giveBack := p.borrowBuffer("other")
				if giveBack(); len(other) != largeChunkBytes {
					t.Error("another namespace gets no large buffer")
				}
			}
			conn := nodes.startPort(func(conn *net.TCPConn) {
				_, _ = conn.Write(data) // the reader reports a failure
				_, _ = io.Copy(io.Discard, conn)
			}).dial()
			got := make([]byte, len(data))
			if _, err := io.ReadFull(conn, got); err != nil || !bytes.Equal(got, data) {
				t.Fatalf("the download differs: %v", err)
			}
			poll.True(t, "the idle connection to hold no buffer", func() bool {
				return held == [2]int64{ends[0].largeBuffers.Used(), ends[1].largeBuffers.Used()}
			})
		})
	}
}

func TestResetIsNotTheEndOfADownload(t *testing.T) {
	conn := newTwoNodes(t).startPort(func(conn *net.TCPConn) {
		_, _ = conn.Read(make([]byte, 1))
		_ = conn.SetLinger(0)
	}).dial()
	if _, err := conn.Write([]byte("x")); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadAll(conn); err == nil {
		t.Error("the download looks complete")
	}
}

func TestBadRawOutputEndsTheSession(t *testing.T) {
	for name, c := range map[string]struct {
		op              Op
		announced, sent int
		want            error
	}{
		"cut short":     {OpExec, 100, 99, ErrLost},
		"too large":     {OpExec, largeChunkBytes + 1, 0, errUnexpectedRaw},
		"negative":      {OpExec, -1, 0, errUnexpectedRaw},
		"not asked for": {OpRead, 100, 100, errUnexpectedRaw},
	} {
		ours, theirs := net.Pipe()
		go func() {
			defer theirs.Close()
			_ = rpc.ReadFrame(theirs, new(Request))                  // the reader reports a failure
			_ = rpc.WriteFrame(theirs, frame{RawBytes: c.announced}) // likewise
			_, _ = theirs.Write(make([]byte, c.sent))                // likewise
		}()
		session := &Session{conn: ours, pools: newPools(0)}
		_, err := session.Run(t.Context(), Request{Op: c.op}, Streams{Output: func(client.ExecOutput) error { return nil }})
		if !errors.Is(err, c.want) || session.pools.largeBuffers.Used() != 0 {
			t.Errorf("%s: %v, with %d buffers in use", name, err, session.pools.largeBuffers.Used())
		}
	}
}

// receiveStderr runs a command whose node sends data as raw stderr, with a pause before each ChunkBytes.
func receiveStderr(t *testing.T, server *pools, data []byte, pause time.Duration) (stderr []byte, _ error) {
	ours, theirs := net.Pipe()
	sent := make(chan struct{})
	defer func() { <-sent }()
	go func() {
		defer close(sent)
		defer theirs.Close()
		_ = rpc.ReadFrame(theirs, new(Request))                                 // the reader reports a failure
		_ = rpc.WriteFrame(theirs, frame{RawBytes: len(data), RawStderr: true}) // likewise
		for piece := range slices.Chunk(data, ChunkBytes) {
			time.Sleep(pause)
			_, _ = theirs.Write(piece) // likewise
		}
		_ = rpc.WriteFrame(theirs, frame{Output: client.ExecOutput{Result: &client.ExecResult{}}}) // likewise
	}()
	session := &Session{conn: ours, pools: server, namespace: "team"}
	_, err := session.Run(t.Context(), Request{Op: OpExec}, Streams{Output: func(out client.ExecOutput) error {
		stderr = append(stderr, out.Stderr...)
		return nil
	}})
	return stderr, err
}

func TestRawStderrStaysStderrInASmallBuffer(t *testing.T) {
	server := newPools(0)
	for err := error(nil); err == nil; {
		_, err = server.largeBuffers.TryTake(share.Claim{Namespace: "team"})
	}
	data := make([]byte, 2*ChunkBytes+77)
	rand.Read(data)
	got, err := receiveStderr(t, server, data, 0)
	if err != nil || !bytes.Equal(got, data) {
		t.Errorf("stderr has %d bytes, want the %d that were sent: %v", len(got), len(data), err)
	}
}

func TestRawOutputOutlastsASlowLinkButNotASilentOne(t *testing.T) {
	for pause, want := range map[time.Duration]error{outageTimeout - time.Second: nil, outageTimeout + time.Second: ErrLost} {
		synctest.Test(t, func(t *testing.T) {
			_, err := receiveStderr(t, newPools(0), make([]byte, largeChunkBytes), pause)
			if !errors.Is(err, want) {
				t.Errorf("with %v for each piece: got %v, want %v", pause, err, want)
			}
		})
	}
}

// guards P10
func TestForwardedConnectionsLeaveSpaceForPreviews(t *testing.T) {
	nodes := newTwoNodes(t)
	w := nodes.startPort(func(conn *net.TCPConn) { _, _ = io.Copy(io.Discard, conn) })
	for range sandboxForwarded {
		session := w.mustOpen(KindStream)
		told := make(chan int, 2)
		go func() {
			_, _ = session.Run(t.Context(), Request{Op: OpConnect, Port: 80, Forwarded: true}, Streams{Connected: func(limit int) { told <- limit }})
			told <- 0
		}()
		if limit := <-told; limit != sandboxForwarded {
			t.Fatalf("the node told the limit %d", limit)
		}
	}
	if nodes.worker.running(w.attempt.Ref()).forwarded.TryAcquire(1) {
		t.Error("a further one would not wait")
	}
	for range sandboxConnections - sandboxForwarded {
		w.dial()
	}
}

// guards P10
func TestUnacknowledgedInputIsBounded(t *testing.T) {
	for frameBytes, want := range map[int]int{0: inputWindow, ChunkBytes: inputWindow, UploadChunkBytes: 3} {
		synctest.Test(t, func(t *testing.T) {
			w := newWindow()
			w.acknowledge() // one too many frees nothing
			go func() {
				for w.take(t.Context(), frameBytes) == nil {
				}
			}()
			for range 2 {
				synctest.Wait()
				if len(w.costs) != want {
					t.Errorf("%d frames of %d bytes are unacknowledged, want %d", len(w.costs), frameBytes, want)
				}
				w.acknowledge()
			}
		})
	}
}
