package sandbox

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/agent"
)

// agentTimeout bounds a request, also one that waits while the guest's memory is saved.
const agentTimeout = 2 * time.Minute

// request sends a request to the agent and reads its first reply. ctx bounds only that.
func (g *Guest) request(ctx context.Context, req agent.Request) (*net.TCPConn, agent.Reply, error) {
	ctx, cancel := context.WithTimeout(ctx, agentTimeout)
	defer cancel()
	defer context.AfterFunc(g.alive, cancel)()
	conn, err := g.dialAgent(ctx)
	if err != nil {
		return nil, agent.Reply{}, fmt.Errorf("reach the sandbox's agent: %w", err)
	}
	var reply agent.Reply
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	if err = agent.Write(conn, req); err == nil {
		err = agent.Read(conn, &reply)
	}
	switch {
	case !stop():
		err = fmt.Errorf("the sandbox's agent does not respond: %w", ctx.Err())
	case reply.Refused:
		err = unix.ECONNREFUSED
	case reply.Error != "":
		err = errors.New(printable(reply.Error))
	}
	if err != nil {
		conn.Close()
		return nil, reply, err
	}
	return conn, reply, nil
}

// call is request for one that ends with its reply.
func (g *Guest) call(ctx context.Context, req agent.Request) (agent.Reply, error) {
	conn, reply, err := g.request(ctx, req)
	if err == nil {
		conn.Close()
	}
	return reply, err
}

// OpenSession implements Agent. The connection does not end with the sandbox.
func (g *Guest) OpenSession(ctx context.Context) (net.Conn, error) {
	conn, _, err := g.request(ctx, agent.Request{Op: agent.OpSession})
	if err != nil {
		return nil, err
	}
	return conn, nil
}

// Dial implements Instance.
func (g *Guest) Dial(ctx context.Context, port uint16) (*net.TCPConn, error) {
	conn, _, err := g.request(ctx, agent.Request{Op: agent.OpDial, Port: port})
	return conn, err
}

// ReadFile implements Instance.
func (g *Guest) ReadFile(ctx context.Context, name string, maxBytes int64) ([]byte, error) {
	reply, err := g.call(ctx, agent.Request{Op: agent.OpRead, Path: name, MaxBytes: maxBytes})
	return reply.Content[:min(int64(len(reply.Content)), maxBytes)], err
}
