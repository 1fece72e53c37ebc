package accesscmd

import (
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"holdfast/client"
)

// olderServer has only the routes for all of alice's leftovers. Of her tasks, it lists one in lab.
func olderServer(t *testing.T, tasks int, stopped *atomic.Bool) *client.Client {
	socket := filepath.Join(t.TempDir(), "s")
	listener, err := net.Listen("unix", socket)
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.HasPrefix(r.URL.Path, "/v1/users/alice/leftovers") {
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(http.StatusNotFound)
			_ = json.NewEncoder(w).Encode(client.Problem{
				Type: client.ProblemPrefix + client.CodeNotFound, Title: "Not Found", Status: http.StatusNotFound,
				Detail: "no such path: GET /openapi.json lists them",
			})
			return
		}
		if r.Method == http.MethodPost {
			stopped.Store(true)
		}
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(client.Leftovers{Items: []client.Leftover{{Kind: "task", Namespace: "lab"}}, Counts: map[string]int{"task": tasks}})
	})}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { server.Close() })
	cl, err := client.New(client.Config{UnixSocket: socket})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cl.Close)
	return cl
}

func TestNamespaceOnOlderServer(t *testing.T) {
	for name, c := range map[string]struct {
		namespace string
		tasks     int
		stop      bool
		want      error
	}{
		"a list":             {"other", 1, false, nil},
		"all work is inside": {"lab", 1, true, nil},
		"some is outside":    {"other", 1, true, errCannotNarrow},
		"some is not listed": {"lab", 2, true, errCannotNarrow},
	} {
		var stopped atomic.Bool
		_, err := owner{"user", "alice", c.namespace}.visit(t.Context(), olderServer(t, c.tasks, &stopped), c.stop)
		wantStopped := c.stop && c.want == nil
		if !errors.Is(err, c.want) || stopped.Load() != wantStopped {
			t.Errorf("%s: stopped is %v, with the error %v", name, stopped.Load(), err)
		}
	}
}
