package api

import (
	"io"
	"net/http/httptest"
	"strings"
	"testing"

	"holdfast/node/api/internal/core"
	"holdfast/node/internal/share"
)

// guards P10
func TestBodiesAreCharged(t *testing.T) {
	h := newHarness(t, nil)
	s := h.server.Config.Handler.(*Server)
	body := strings.Repeat(" ", 100<<10) + echo
	for name, length := range map[string]int64{"with a length": int64(len(body)), "without one": -1} {
		var charged int64
		end := readerFunc(func([]byte) (int, error) {
			charged = s.core.Buffers.Used()
			return 0, io.EOF
		})
		r := httptest.NewRequest("POST", "/v1/tasks", io.MultiReader(strings.NewReader(body), end))
		r.ContentLength = length
		r.Header.Set("Content-Type", core.JSON)
		r.Header.Set("Authorization", "Bearer ann:submitter")
		w := httptest.NewRecorder()
		s.ServeHTTP(w, r)
		if w.Code >= 300 || charged < int64(len(body)-share.FreeBytes) || s.core.Buffers.Used() != 0 {
			t.Errorf("%s: status %d, %d bytes were charged, and %d still are", name, w.Code, charged, s.core.Buffers.Used())
		}
	}
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }
