package sshtest

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"errors"
	"net"
	"sync"
	"sync/atomic"

	"golang.org/x/crypto/ssh"
)

// Server lets one key log in. Set its fields before Start.
type Server struct {
	HostKeys   []ssh.Signer
	Authorized ssh.PublicKey                                    // nil refuses everyone
	Exec       func(command string, session ssh.Channel) uint32 // returns the exit status
	Mute       bool                                             // ignore keep-alives

	Addr                      string
	Connections, AuthAttempts atomic.Int32

	stop    context.CancelFunc
	running sync.WaitGroup
}

// NewKey generates an Ed25519 key.
func NewKey() ssh.Signer {
	_, private, _ := ed25519.GenerateKey(nil) // neither call can fail
	signer, _ := ssh.NewSignerFromKey(private)
	return signer
}

// Start listens on a free port and sets Addr.
func (s *Server) Start() error {
	cfg := &ssh.ServerConfig{
		AuthLogCallback: func(ssh.ConnMetadata, string, error) { s.AuthAttempts.Add(1) },
		PublicKeyCallback: func(_ ssh.ConnMetadata, key ssh.PublicKey) (*ssh.Permissions, error) {
			if s.Authorized == nil || !bytes.Equal(key.Marshal(), s.Authorized.Marshal()) {
				return nil, errors.New("unknown key")
			}
			return nil, nil
		},
	}
	for _, key := range s.HostKeys {
		cfg.AddHostKey(key)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	ctx, stop := context.WithCancel(context.Background())
	s.Addr, s.stop = listener.Addr().String(), stop
	context.AfterFunc(ctx, func() { _ = listener.Close() })
	s.running.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			s.Connections.Add(1)
			context.AfterFunc(ctx, func() { _ = conn.Close() })
			s.running.Go(func() { s.serve(conn, cfg) })
		}
	})
	return nil
}

// Close stops the server.
func (s *Server) Close() {
	s.stop()
	s.running.Wait()
}

func (s *Server) serve(conn net.Conn, cfg *ssh.ServerConfig) {
	_, channels, requests, err := ssh.NewServerConn(conn, cfg)
	if err != nil {
		return
	}
	if !s.Mute {
		s.running.Go(func() { ssh.DiscardRequests(requests) })
	}
	for channel := range channels {
		session, requests, err := channel.Accept()
		if err != nil {
			return
		}
		s.running.Go(func() {
			defer session.Close()
			var exec struct{ Command string }
			if r := <-requests; r != nil && s.Exec != nil && ssh.Unmarshal(r.Payload, &exec) == nil && r.Reply(true, nil) == nil {
				_, _ = session.SendRequest("exit-status", false, ssh.Marshal(struct{ Status uint32 }{s.Exec(exec.Command, session)}))
			}
		})
	}
}
