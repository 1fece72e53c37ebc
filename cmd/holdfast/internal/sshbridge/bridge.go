// Package sshbridge serves one SSH connection on a pair of streams, as a ProxyCommand has
// them, and turns each channel into a call of the API.
//
// It asks the SSH client for no credential: that client started this process, and the
// cluster authorizes and audits every call. So it must never serve a listener.
//
// Since SSH ends in the CLI, nodes need no SSH listener, and users no keys. The SFTP server is holdfast
// itself, run inside the sandbox as /proc/self/exe, so it has the sandbox's user and limits and needs
// nothing from the image. A server in the node would parse a tenant's packets as root.
//
// Each channel has a goroutine for its requests and one or two for its data. Closing the
// channel or the connection cancels its call.
//
// A session differs from one of OpenSSH's server in these ways. A command that a signal ends
// makes ssh exit with 128 plus the signal's number, instead of 255. If a command closes its
// output and runs on, its reader sees the end only when it exits. SSH_CONNECTION and SSH_CLIENT
// name 127.0.0.1. If ssh is stopped while output arrives, the connection may be lost after 90
// seconds. The audit log has each session as a command, but no keystrokes or transferred files.
package sshbridge

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"slices"
	"sync"
	"time"

	"golang.org/x/crypto/ssh"

	"holdfast/client"
	"holdfast/internal/bulkcopy"
)

// DefaultUser is the SSH user name that stands for the workspace's own user.
const DefaultUser = "default"

// serverVersion must begin like OpenSSH's. Its client tells no other server that the reader of its
// output has left, as in "ssh HOST yes | head".
const serverVersion = "SSH-2.0-OpenSSH_compatible holdfast"

// Bridge connects an SSH client to one workspace.
type Bridge struct {
	HostKey ssh.Signer
	Exec    func(context.Context, client.ExecRequest, *client.ExecStreams) (*client.ExecResult, error)
	Dial    func(ctx context.Context, port int) (*client.PortConn, error)
	// Warn tells the user what SSH has no field for, such as why a request was refused.
	Warn func(text string)
}

// unsupported has the reasons for refusing requests and channels, by their type.
var unsupported = map[string]string{
	"tcpip-forward":                   "remote forwarding (-R) is not supported: a workspace reaches only its allowed hosts",
	"streamlocal-forward@openssh.com": "remote forwarding (-R) of unix sockets is not supported",
	"direct-streamlocal@openssh.com":  "forwarding to a unix socket is not supported: use a TCP port",
	"auth-agent-req@openssh.com":      "agent forwarding (-A) is not supported: it would lend your keys to the workspace's programs",
	"x11-req":                         "X11 forwarding (-X) is not supported",
}

// Serve returns when in ends or the client disconnects.
func (b *Bridge) Serve(ctx context.Context, in io.Reader, out io.Writer) error {
	config := &ssh.ServerConfig{NoClientAuth: true, ServerVersion: serverVersion}
	config.Ciphers = []string{ssh.CipherAES128GCM, ssh.CipherAES256GCM} // OpenSSH would choose a slower one
	config.AddHostKey(b.HostKey)
	conn, channels, requests, err := ssh.NewServerConn(streamConn{in, out}, config)
	if err != nil {
		return fmt.Errorf("SSH handshake: %w", err)
	}
	var serving sync.WaitGroup
	defer serving.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if conn.User() != DefaultUser {
		ctx = client.AsUser(ctx, conn.User())
	}
	serving.Go(func() {
		for r := range requests {
			b.explainRefusal(r.Type)
			_ = r.Reply(false, nil) // fails only if the connection has ended, as do all replies
		}
	})
	for channel := range channels {
		switch kind := channel.ChannelType(); kind {
		case "session":
			serving.Go(func() { b.serveSession(ctx, channel) })
		case "direct-tcpip":
			serving.Go(func() { b.forward(ctx, channel) })
		default:
			b.explainRefusal(kind)
			_ = channel.Reject(ssh.UnknownChannelType, "holdfast supports only sessions and forwarding to TCP ports")
		}
	}
	return nil
}

// explainRefusal is silent about keepalives and other requests that nobody typed.
func (b *Bridge) explainRefusal(kind string) {
	if reason, ok := unsupported[kind]; ok {
		b.Warn(reason)
	}
}

// forward serves a channel of ssh -L, -D or -W (RFC 4254, section 7.2).
func (b *Bridge) forward(ctx context.Context, opening ssh.NewChannel) {
	var to struct {
		Host   string
		Port   uint32
		Origin []byte `ssh:"rest"`
	}
	if err := ssh.Unmarshal(opening.ExtraData(), &to); err != nil || to.Port > math.MaxUint16 {
		_ = opening.Reject(ssh.ConnectionFailed, "invalid destination")
		return
	}
	if !slices.Contains([]string{"localhost", "127.0.0.1", "::1", "0.0.0.0"}, to.Host) {
		_ = opening.Reject(ssh.Prohibited, "holdfast forwards only to the workspace's own ports: use localhost")
		return
	}
	port, err := b.Dial(ctx, int(to.Port))
	if err != nil {
		_ = opening.Reject(ssh.ConnectionFailed, err.Error())
		return
	}
	defer port.Close()
	channel, requests, err := opening.Accept()
	if err != nil {
		return
	}
	defer channel.Close()
	if err := relay(ctx, channel, requests, port); err != nil {
		b.Warn(fmt.Sprintf("the connection to port %d broke: %v", to.Port, err))
	}
}

// These are the times for what a client sent before closing a channel to reach the port.
const (
	// abortLinger is for a client that did not await the end of the response.
	abortLinger = 2 * time.Minute
	// uploadLinger is for one that did. Megabytes may be on their way over a slow link.
	uploadLinger = 10 * time.Minute
)

// relay copies both ways until both have ended.
func relay(ctx context.Context, channel ssh.Channel, requests <-chan *ssh.Request, port *client.PortConn) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	keepPort := context.AfterFunc(ctx, func() { port.Close() })
	go func() {
		ssh.DiscardRequests(requests) // until the channel closes
		time.AfterFunc(abortLinger, cancel)
	}()
	go func() {
		_ = bulkcopy.Copy(port, channel) // the other direction reports a broken connection
		_ = port.CloseWrite()
	}()
	err := bulkcopy.Copy(channel, port)
	if closedByClient := err == io.EOF || ctx.Err() != nil; closedByClient {
		return nil
	}
	if err != nil {
		return err
	}
	keepPort()
	_ = channel.CloseWrite()
	select {
	case <-port.Done():
		return port.Err()
	case <-ctx.Done():
	}
	select {
	case <-port.Done():
		return port.Err()
	case <-time.After(uploadLinger):
		return errors.New("its server did not read the rest of the upload")
	}
}

// streamConn is as much of a net.Conn as package ssh uses.
type streamConn struct {
	io.Reader
	io.Writer
}

func (streamConn) Close() error                     { return nil }
func (streamConn) LocalAddr() net.Addr              { return &net.UnixAddr{} }
func (streamConn) RemoteAddr() net.Addr             { return &net.UnixAddr{} }
func (streamConn) SetDeadline(time.Time) error      { return nil }
func (streamConn) SetReadDeadline(time.Time) error  { return nil }
func (streamConn) SetWriteDeadline(time.Time) error { return nil }
