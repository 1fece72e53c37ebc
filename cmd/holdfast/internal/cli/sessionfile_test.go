package cli

import (
	"testing"

	"holdfast/client"
)

func TestSessionStaysWithItsCluster(t *testing.T) {
	a := &App{Env: func(string) (string, bool) { return "/home/alice", true }}
	public := func(addrs ...string) sessionFile {
		return a.SessionFile(client.Config{SystemRoots: true, Addrs: addrs})
	}
	if public("one.example.com:7700") == public("two.example.com:7700") {
		t.Error("clusters with public certificates share a session")
	}
	if public("a:1", "b:1") != public("b:1", "a:1") {
		t.Error("the order of addresses selects the session")
	}
}
