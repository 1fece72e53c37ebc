package api

import (
	"net/http/httptest"
	"testing"

	"holdfast/client"
	"holdfast/node/internal/pipeline"
	"holdfast/node/internal/share"
)

// guards P10
func TestBuffersHaveAShare(t *testing.T) {
	s := &server{buffers: share.NewPool("bytes", 3*maxExecBytes), limits: Limits{}.withDefaults()}
	request := func(namespace string) *call {
		r := httptest.NewRequestWithContext(t.Context(), "POST", "/", nil)
		return &call{r: r, op: &opState{operation: operation{namespaced: true}}, Caller: &pipeline.Caller{Namespace: namespace}}
	}
	run := func(c *call, bytes int) *execTail {
		tail := s.newExecTail(c, maxExecBytes)
		_ = tail.add(client.ExecOutput{Stdout: make([]byte, bytes)})
		return tail
	}
	first, second := request("flood"), request("flood")
	if tail := run(first, maxExecBytes); tail.truncated {
		t.Error("an output was cut while there was memory")
	}
	if tail := run(second, maxExecBytes); !tail.truncated || len(tail.stdout) >= maxExecBytes/8 {
		t.Errorf("beyond its share a command kept %d bytes, truncated %v", len(tail.stdout), tail.truncated)
	}
	other := request("other")
	other.r.Header.Set("Content-Type", jsonType)
	other.r.ContentLength = 100 << 10
	if p := s.holdBody(other); p != nil || len(other.held) != 1 || run(other, 100<<10).truncated {
		t.Errorf("another namespace's body was not charged, or its output was cut: %v", p)
	}
	for _, c := range []*call{first, second, other} {
		c.releaseAll()
	}
	if s.buffers.Used() != 0 {
		t.Errorf("%d bytes are held after the requests", s.buffers.Used())
	}
}
