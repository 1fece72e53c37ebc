package chaoscmd

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/chaos/gameday"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/runner"
	"holdfast/internal/clienttest"
)

var commands = runner.Commands{{Group: runner.Operate, Build: ChaosCmd}}

// What cannot be run is told before anybody is asked.
func TestGamedayFlags(t *testing.T) {
	key := filepath.Join(t.TempDir(), "chaos.key")
	if _, err := gameday.NewKey(key); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		args []string
		code int
		says string
	}{
		{[]string{"--scenario", "disk-full"}, 3, "scenario disk-full has no fault that guardians support"},
		{[]string{"--scenario", "no-such"}, 3, "no-such"},
		{[]string{"--scenario", "leader-kill", "--for", "1s"}, 3, "run it for longer"},
		{[]string{"--scenario", "leader-kill", "--rate", "0"}, 2, "at least one"},
		{[]string{"--scenario", "leader-kill", "pause"}, 2, "want 0 argument"},
		{[]string{"--scenario", "leader-kill", "--on", "leader"}, 2, "--on is for a single fault"},
		{[]string{"pause", "--seed", "7"}, 2, "--seed is for a scenario"},
		{nil, 2, "want 1 argument"},
	} {
		var say bytes.Buffer
		a := &cli.App{Out: &say, Err: &say, Env: func(string) (string, bool) { return "", false }}
		args := append([]string{"chaos", "gameday", "--key-file", key, "--guard", "127.0.0.1:1"}, c.args...)
		if code := commands.Run(t.Context(), a, args); code != c.code || !strings.Contains(say.String(), c.says) {
			t.Errorf("%q: code %d, want %d: %s", c.args, code, c.code, say.String())
		}
	}
}

// An order that was refused struck nobody. One whose answer was lost may have.
func TestGamedayCodes(t *testing.T) {
	cluster, err := clienttest.Start(3)
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Close()
	key := filepath.Join(t.TempDir(), "chaos.key")
	if _, err := gameday.NewKey(key); err != nil {
		t.Fatal(err)
	}
	env := map[string]string{"HOLDFAST_ADDR": strings.Join(cluster.Addrs(), ","), "HOLDFAST_TOKEN": clienttest.AdminToken, "HOLDFAST_CA_PIN": cluster.CA.Pin()}
	for name, c := range map[string]struct {
		order http.HandlerFunc
		code  int
	}{
		"refused":            {func(w http.ResponseWriter, _ *http.Request) { http.Error(w, "no", http.StatusForbidden) }, 3},
		"the answer is lost": {func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }, 6},
	} {
		t.Run(name, func(t *testing.T) {
			mux := http.NewServeMux()
			mux.HandleFunc("POST /order", c.order)
			mux.HandleFunc("GET /report", func(w http.ResponseWriter, _ *http.Request) {
				fmt.Fprint(w, `{"cluster": "test", "node": "node1"}`)
			})
			guard := httptest.NewServer(mux)
			defer guard.Close()
			var say bytes.Buffer
			a := &cli.App{Out: &say, Err: &say, Env: func(k string) (string, bool) { v, ok := env[k]; return v, ok }}
			args := []string{"chaos", "gameday", "pause", "--on", "node1", "--key-file", key, "--guard", guard.Listener.Addr().String()}
			if code := commands.Run(t.Context(), a, args); code != c.code {
				t.Errorf("code %d, want %d: %s", code, c.code, say.String())
			}
		})
	}
}
