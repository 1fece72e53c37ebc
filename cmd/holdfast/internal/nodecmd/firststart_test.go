//go:build linux

package nodecmd

import (
	"io"
	"os"
	"strings"
	"testing"

	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/node"
)

func TestFirstStartCreatesANodeOnlyIfAsked(t *testing.T) {
	const token, file, mayInit = "HOLDFAST_JOIN_TOKEN", "HOLDFAST_JOIN_TOKEN_FILE", "HOLDFAST_INIT"
	dir := t.TempDir()
	if err := os.WriteFile(dir+"/token", []byte("nonsense\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	badToken := node.ErrJoinToken.Error()
	for _, c := range []struct {
		env          map[string]string
		listen, want string // want is "" for a new cluster
	}{
		{nil, "", "holds no node"},
		{map[string]string{mayInit: "0"}, "", "holds no node"},
		{map[string]string{mayInit: "yes"}, "", "want 1 or 0"},
		{map[string]string{mayInit: "1", file: dir + "/absent"}, "", ""},
		{map[string]string{mayInit: "1", file: dir + "/token"}, "", badToken},
		{map[string]string{mayInit: "1", token: "nonsense"}, "", badToken},
		{map[string]string{file: dir + "/absent"}, "", dir + "/absent"},
		{map[string]string{token: "nonsense", file: dir + "/token"}, "", "mutually exclusive"},
		{map[string]string{token: "nonsense"}, "0.0.0.0:7700", "set HOLDFAST_ADVERTISE"},
	} {
		a := &cli.App{Out: io.Discard, Err: io.Discard, Env: func(name string) (string, bool) { return c.env[name], c.env[name] != "" }}
		a.Begin(t.Context())
		cfg := node.Defaults()
		cfg.Data = t.TempDir() + "/data"
		if c.listen != "" {
			cfg.Advertise = cfg.Listen
			cfg.Listen = c.listen
		}
		err := createNode(t.Context(), a, cfg, node.ErrNotInitialised)
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%v: %v, want %q", c.env, err, c.want)
		}
		if _, err := os.Stat(cfg.Data + "/ca.crt"); (err == nil) != (c.want == "") {
			t.Errorf("%v: its CA: %v", c.env, err)
		}
	}
}
