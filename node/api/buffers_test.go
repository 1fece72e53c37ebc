package api

import (
	"io"
	"net/http/httptest"
	"strings"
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

// guards P10
func TestBodiesAreCharged(t *testing.T) {
	h := newHarness(t, nil)
	s := h.server.Config.Handler.(*Server)
	body := strings.Repeat(" ", 100<<10) + echo
	for name, length := range map[string]int64{"with a length": int64(len(body)), "without one": -1} {
		var charged int64
		end := readerFunc(func([]byte) (int, error) {
			charged = s.buffers.Used()
			return 0, io.EOF
		})
		r := httptest.NewRequest("POST", "/v1/tasks", io.MultiReader(strings.NewReader(body), end))
		r.ContentLength = length
		r.Header.Set("Content-Type", jsonType)
		r.Header.Set("Authorization", "Bearer ann:submitter")
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)
		if w.Code >= 300 || charged < int64(len(body)-share.FreeBytes) || s.buffers.Used() != 0 {
			t.Errorf("%s: status %d, %d bytes were charged, and %d still are", name, w.Code, charged, s.buffers.Used())
		}
	}
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }
