package workspaceapi

import (
	"testing"

	"holdfast/client"
	"holdfast/node/internal/share"
)

// guards P10
func TestBuffersHaveAShare(t *testing.T) {
	pool := share.NewPool("bytes", 3*maxExecBytes)
	run := func(namespace string, bytes int) *execTail {
		tail := newExecTail(pool.NewAccount(namespace), maxExecBytes)
		_ = tail.add(client.ExecOutput{Stdout: make([]byte, bytes)})
		return tail
	}
	if run("flood", maxExecBytes).truncated {
		t.Error("an output was cut while there was memory")
	}
	if tail := run("flood", maxExecBytes); !tail.truncated || len(tail.stdout) >= maxExecBytes/8 {
		t.Errorf("beyond its share a command kept %d bytes, truncated %v", len(tail.stdout), tail.truncated)
	}
	if run("other", 100<<10).truncated {
		t.Error("another namespace's output was cut")
	}
}
