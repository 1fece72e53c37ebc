package taskio

import (
	"io"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

func TestLogsFollowWaitsForTheServerAndTheWorker(t *testing.T) {
	broken := func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }
	running := func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, `{"state": "running", "attempt": 2}`)
	}
	responses := []http.HandlerFunc{
		func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Holdfast-Attempt", "2")
			_, _ = io.WriteString(w, "one ")
			w.(http.Flusher).Flush()
			broken(w, r)
		},
		broken,
		running,
		func(w http.ResponseWriter, _ *http.Request) {
			http.Error(w, `{"title": "away", "type": "`+client.ProblemPrefix+client.CodeWorkerSilent+`"}`, http.StatusServiceUnavailable)
		},
		running,
		func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Holdfast-Output-Cut-Short", "true")
			_, _ = io.WriteString(w, "from "+r.FormValue("offset")+" of "+r.FormValue("attempt"))
		},
		broken,
	}
	var served atomic.Int32
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		responses[min(int(served.Add(1)), len(responses))-1](w, r)
	})}
	socket, err := net.Listen("unix", filepath.Join(t.TempDir(), "s"))
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = server.Serve(socket) }()
	defer server.Close()
	cl, err := client.New(client.Config{UnixSocket: socket.Addr().String(), Retry: client.Retries{Attempts: 1}})
	if err != nil {
		t.Fatal(err)
	}
	defer cl.Close()
	var out, notes strings.Builder
	a := &cli.App{Out: &out, Err: &notes, Env: func(string) (string, bool) { return "", false }}
	a.Dotenv = func() (map[string]string, error) { return nil, nil }
	a.Reached.Store(true)
	if err := Logs(t.Context(), a, cl, "t1", client.OutputOptions{Follow: true}); err != nil || out.String() != "one from 4 of 2" {
		t.Errorf("printed %q, %v", &out, err)
	}
	for _, want := range []string{"the cluster does not respond", "the node of task t1 does not respond", "was cut short"} {
		if !strings.Contains(notes.String(), want) {
			t.Errorf("it did not say %q:\n%s", want, &notes)
		}
	}
}
