package main

import (
	"context"
	"strings"
	"testing"

	"golang.org/x/crypto/ssh"

	"holdfast/internal/sshpool"
)

func TestHostKeyProbe(t *testing.T) {
	if _, err := probeHostKey(t.Context(), connectPinned); err != nil {
		t.Errorf("the real client: %v", err)
	}
	_, err := probeHostKey(t.Context(), func(_ context.Context, target sshpool.Target) error {
		_, err := ssh.Dial("tcp", target.Destination, &ssh.ClientConfig{HostKeyCallback: ssh.InsecureIgnoreHostKey()})
		return err
	})
	if err == nil || !strings.Contains(err.Error(), "tried to sign in") {
		t.Errorf("a client that accepts any key: %v", err)
	}
}
