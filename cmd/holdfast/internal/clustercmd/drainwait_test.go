package clustercmd

import (
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"strings"
	"testing"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

// nodeHistories responds with a node's next state at each read, and then stays at the last one.
type nodeHistories map[string][]client.Node

func (h nodeHistories) RoundTrip(r *http.Request) (*http.Response, error) {
	id := path.Base(r.URL.Path)
	n := h[id][0]
	n.ID = id
	if len(h[id]) > 1 {
		h[id] = h[id][1:]
	}
	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", "application/json")
	err := json.NewEncoder(w).Encode(n)
	return w.Result(), err
}

func TestWaitForADrainFollowsTheHost(t *testing.T) {
	coming, started := &client.DrainWindow{}, &client.DrainWindow{Started: true}
	gone := client.Node{State: "removed"}
	busyThenIdle := []client.Node{{State: "draining", Window: started, Running: 1}, {State: "draining", Window: started}}
	for name, c := range map[string]struct {
		first, second []client.Node
		ends, refusal string
	}{
		"replaced": {
			first:  []client.Node{{State: "ready", Window: coming}, {State: "draining", Window: started, ReplacedBy: "second", Retiring: true}},
			second: busyThenIdle, ends: "second",
		},
		"replaced, and gone at once": {
			first: []client.Node{{State: "ready", Window: coming, ReplacedBy: "second"}, gone}, second: busyThenIdle, ends: "second",
		},
		"the replacement is undone": {
			first: []client.Node{{State: "ready", Window: coming, Replaces: "second"}, gone}, second: busyThenIdle, ends: "second",
		},
		"retiring from the start": {
			first: []client.Node{{State: "cordoned", Window: coming, ReplacedBy: "second", Retiring: true}, gone}, second: busyThenIdle, ends: "first",
		},
		"gone without a known successor": {
			first: []client.Node{{State: "ready", Window: coming}, gone}, refusal: "has left the cluster",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cl, err := client.NewWithTransport(client.Config{UnixSocket: "unused"}, nodeHistories{"first": c.first, "second": c.second})
			if err != nil {
				t.Fatal(err)
			}
			defer cl.Close()
			n, err := awaitDrained(t.Context(), &cli.App{Out: io.Discard, Err: io.Discard}, cl, "first", true)
			if c.refusal != "" {
				if err == nil || !strings.Contains(err.Error(), c.refusal) {
					t.Errorf("got %v", err)
				}
			} else if err != nil || n.ID != c.ends || n.Running > 0 {
				t.Errorf("got %+v, %v", n, err)
			}
		})
	}
}
