//go:build linux && !clientonly

package main

import (
	"context"
	"errors"
	"fmt"
	"os"

	"golang.org/x/crypto/ssh"

	"holdfast/internal/sshpool"
	"holdfast/internal/sshpool/sshtest"
	"holdfast/node"
)

// offerSSHProbe lets a node's security grade test this program's SSH client.
func offerSSHProbe() {
	node.ProbeSSH = func(ctx context.Context) (string, error) { return probeHostKey(ctx, connectPinned) }
}

// probeHostKey tests an SSH client against a temporary server on loopback.
func probeHostKey(ctx context.Context, connect func(context.Context, sshpool.Target) error) (evidence string, err error) {
	key := sshtest.NewKey()
	server := &sshtest.Server{HostKeys: []ssh.Signer{key}}
	if err := server.Start(); err != nil {
		return "", fmt.Errorf("did not run: %w", err)
	}
	defer server.Close()
	expecting := func(k ssh.Signer) error {
		return connect(ctx, sshpool.Target{Destination: server.Addr, Fingerprint: ssh.FingerprintSHA256(k.PublicKey())})
	}
	err = expecting(sshtest.NewKey())
	if server.AuthAttempts.Load() > 0 {
		return "", errors.New("the SSH client tried to sign in to a host whose key had changed")
	}
	if refusal, ok := errors.AsType[*sshpool.HostKeyError](err); !ok || refusal.Reason != sshpool.Changed {
		return "", fmt.Errorf("the SSH client did not report the changed key: %v", err)
	}
	if err := expecting(key); server.AuthAttempts.Load() == 0 {
		return "", fmt.Errorf("the SSH client refused the right key too: %v", err)
	}
	return "the deploy client accepted a temporary server's pinned key, and stopped before authentication when it differed", nil
}

// connectPinned connects as deploy does, without anyone's keys or configuration.
func connectPinned(ctx context.Context, target sshpool.Target) error {
	home, err := os.MkdirTemp("", "holdfast-grade")
	if err != nil {
		return err
	}
	defer os.RemoveAll(home)
	pool, err := sshpool.New(sshpool.Options{Home: home, User: "probe"})
	if err != nil {
		return err
	}
	defer pool.Close()
	host, err := pool.Host(target)
	if err != nil {
		return err
	}
	return host.Connect(ctx)
}
