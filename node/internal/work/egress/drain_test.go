package egress

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/poll"
	"holdfast/node/internal/framework/worker"
)

// wantDrained ends a task that has exited with 0. problem is a part of its failure, or "".
func wantDrained(t *testing.T, p *proxy, problem string) {
	t.Helper()
	exit := worker.Exit{Reason: fsm.EndExit}
	p.drain(t.Context(), &exit)
	if (exit.Code == 0) != (problem == "") || !strings.Contains(exit.Message, problem) {
		t.Errorf("it ends with %d and %q, want %q", exit.Code, exit.Message, problem)
	}
}

// backlogBytes is more than the sockets between a task and a server that does not read can hold.
const backlogBytes = 32 << 20

// sendAndExit writes in the background, as the kernel does for a program that has exited.
// It returns once the proxy has bytes that it cannot pass on.
func sendAndExit(t *testing.T, p *proxy, task *net.TCPConn) {
	go func() {
		_, _ = task.Write(make([]byte, backlogBytes)) // the server counts them
		task.Close()
	}()
	awaitSender(t, p, func(s sender) bool {
		return s.upstream != nil && tcpInfo(s.upstream).Notsent_bytes > 0 && isBackedUp(s.task)
	})
}

func awaitSender(t *testing.T, p *proxy, holds func(sender) bool) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	err := poll.Pace{Min: time.Millisecond, Max: 10 * time.Millisecond}.Until(ctx, func() error {
		if open := p.senders.copies(); len(open) != 1 || !holds(open[0]) {
			return errors.New("the task's connection has not got that far")
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
}

// whenOverdue calls f once a drain has waited for longer than drainTimeout.
func whenOverdue(p *proxy, f func()) {
	called := false
	p.outOfTime = func() bool {
		if !called {
			called = true
			f()
		}
		return false
	}
}

func TestDrainWaitsForABusyServer(t *testing.T) {
	const request = "POST http://%s/ HTTP/1.1\r\nHost: %[1]s\r\nContent-Length: %d\r\n\r\n"
	for name, open := range map[string]func(port, destination) (task, server *net.TCPConn){
		"a tunnel": func(p port, d destination) (_, _ *net.TCPConn) { return p.connect(d.address), d.accept() },
		"a server that has half-closed": func(p port, d destination) (task, server *net.TCPConn) {
			task, server = p.connect(d.address), d.accept()
			_ = server.CloseWrite()
			return task, server
		},
		"a request": func(p port, d destination) (_, _ *net.TCPConn) {
			return p.send(request, d.address, backlogBytes), d.accept()
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := newDestination(t)
			p := proxyFor(t, d.address)
			task, server := open(openPort(t, p), d)
			sendAndExit(t, p, task)
			got := make(chan int, 1)
			whenOverdue(p, func() { go func() { got <- strings.Count(rest(server), "\x00") }() })
			wantDrained(t, p, "")
			p.close()
			if t.Failed() {
				return
			}
			if n := <-got; n != backlogBytes {
				t.Errorf("the server got %d bytes", n)
			}
		})
	}
}

func TestDrainFailsATaskWhoseBytesItDrops(t *testing.T) {
	for name, c := range map[string]struct {
		arrange func(p *proxy, server *net.TCPConn)
		want    string
	}{
		"no progress": {func(p *proxy, _ *net.TCPConn) { p.stallTimeout = 50 * time.Millisecond }, "that took nothing"},
		"no time":     {func(p *proxy, _ *net.TCPConn) { p.outOfTime = func() bool { return true } }, "its timeout or its grace"},
		"the byte limit": {func(p *proxy, server *net.TCPConn) {
			whenOverdue(p, func() {
				p.meter.setLimit(1)
				go rest(server)
			})
		}, "that was denied"},
		"its own kernel": {func(p *proxy, server *net.TCPConn) {
			p.attempt.Spec.Runtime = fsm.RuntimeGVisor
			whenOverdue(p, func() { server.Close() })
		}, "a sandbox on gVisor"},
		"the server closes": {func(p *proxy, server *net.TCPConn) { whenOverdue(p, func() { server.Close() }) }, ""},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			d := newDestination(t)
			p := proxyFor(t, d.address)
			task, server := openPort(t, p).connect(d.address), d.accept()
			sendAndExit(t, p, task)
			c.arrange(p, server)
			if c.want != "" {
				c.want = d.address + ", because " + c.want
			}
			wantDrained(t, p, c.want)
		})
	}
}

func TestSocketIsBackedUpUntilItsPacketIsRead(t *testing.T) {
	d := newDestination(t)
	from, to := port{t, d.address}.send(""), d.accept()
	const packet = uploadBuffer - 100 // fits in the first window, and takes more memory than it has bytes
	must(from.Write(make([]byte, packet)))
	must(io.ReadFull(to, make([]byte, packet-1)))
	if !isBackedUp(to) {
		t.Errorf("it is not, with %d unread bytes", unread(to))
	}
	must(io.ReadFull(to, make([]byte, 1)))
	if isBackedUp(to) {
		t.Error("an empty socket is")
	}
}

func TestDrainDoesNotWaitForAResponse(t *testing.T) {
	d := newDestination(t)
	p := proxyFor(t, d.address)
	task, server := openPort(t, p).connect(d.address), d.accept()
	fmt.Fprint(task, "question")
	task.Close()
	wantRest(t, "server", server, "question<end>")
	awaitSender(t, p, func(s sender) bool { return s.sent && s.backlog() == 0 })
	p.stallTimeout = 0 // any wait would be a failure
	wantDrained(t, p, "")
}

func TestRequestOutlastsItsSender(t *testing.T) {
	d := newDestination(t)
	p := proxyFor(t, d.address)
	openPort(t, p).send("GET http://%s/last HTTP/1.1\r\nHost: %[1]s\r\n\r\n", d.address).Close()
	if got, _ := io.ReadAll(d.accept()); !strings.HasPrefix(string(got), "GET /last ") {
		t.Errorf("the server got %q", got)
	}
}

func TestDrainKeepsTheCodeOfACommandThatFailed(t *testing.T) {
	d := newDestination(t)
	p := proxyFor(t, d.address)
	task, _ := openPort(t, p).connect(d.address), d.accept()
	sendAndExit(t, p, task)
	p.stallTimeout = 0
	exit := worker.Exit{Reason: fsm.EndExit, Code: 3}
	p.drain(t.Context(), &exit)
	if exit.Code != 3 || !strings.Contains(exit.Message, d.address) {
		t.Errorf("it ends with %d and %q", exit.Code, exit.Message)
	}
}

func TestDrainIgnoresADenialBeforeTheExit(t *testing.T) {
	const host = "db:7000"
	p := proxyFor(t, host)
	_ = p.meter.deny(host, client.DeniedServiceUnreachable)
	d := draining{proxy: p, denials: p.meter.totals(), waitedFor: map[string]bool{host: true}, dropped: map[string]string{}}
	if d.noteDenials(); len(d.dropped) > 0 {
		t.Errorf("an earlier denial counts as a loss: %v", d.dropped)
	}
	_ = p.meter.deny(host, client.DeniedServiceUnreachable)
	if d.noteDenials(); d.dropped[host] == "" {
		t.Error("a denial during the drain is no loss")
	}
}

// The task's socket is then closed, as after a reset, but its bytes are still due.
func TestBacklogOutlastsACloseAtBothEnds(t *testing.T) {
	d := newDestination(t)
	p := proxyFor(t, d.address)
	task, server := openPort(t, p).connect(d.address), d.accept()
	_ = server.SetReadBuffer(4 << 10)
	_ = server.CloseWrite()
	wantRest(t, "task", task, "<end>")
	awaitSender(t, p, func(s sender) bool {
		if s.upstream != nil && tcpInfo(s.upstream).Notsent_bytes > 0 {
			return true
		}
		_, _ = task.Write(make([]byte, 16<<10)) // a failure ends in the timeout
		return false
	})
	task.Close()
	awaitSender(t, p, func(s sender) bool { return tcpState(s.task) == unix.BPF_TCP_CLOSE })
	p.stallTimeout = 0
	wantDrained(t, p, d.address)
}
