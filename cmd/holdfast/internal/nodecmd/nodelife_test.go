package nodecmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/node"
)

// A dev node publishes its socket where no node has its own: it would take that
// node's away.
func TestDevNodesPublishBesideTheirSockets(t *testing.T) {
	for _, env := range []map[string]string{
		{"HOME": "/home/a"}, {"HOME": "/home/a", "XDG_DATA_HOME": "/data"}, {"HOME": "/home/a", "XDG_RUNTIME_DIR": "/run/a"},
	} {
		get := func(k string) (string, bool) { v, ok := env[k]; return v, ok }
		own := filepath.Join(cli.DevData(get), "holdfast.sock")
		if places := cli.DevSocket(get); places[0] == own || !slices.Contains(places, own) {
			t.Errorf("%v: it looks for %q, and %s is a node's own", env, places, own)
		}
	}
}

// A service manager takes any other code than 0 for a failure, and a failure must be seen.
func TestASignalIsANodesUsualEnd(t *testing.T) {
	signalled, signal := context.WithCancel(t.Context())
	signal()
	failed := errors.New("the log could not be closed")
	for _, c := range []struct {
		ctx  context.Context
		err  error
		want int
	}{
		{signalled, nil, cli.ExitOK},
		{signalled, fmt.Errorf("make the cluster's log: %w", context.Canceled), cli.ExitOK},
		{signalled, failed, cli.ExitFailure},
		{t.Context(), failed, cli.ExitFailure},
	} {
		got := cli.ExitOK
		if err := stopped(c.ctx, c.err); err != nil {
			got = cli.ExitCode(c.ctx, err)
		}
		if got != c.want {
			t.Errorf("%v, %v: exit code %d, want %d", c.ctx.Err(), c.err, got, c.want)
		}
	}
}

func TestDevShowsTheDefaultsThatItTakes(t *testing.T) {
	env := map[string]string{"HOME": "/home/a"}
	get := func(k string) (string, bool) { v, ok := env[k]; return v, ok }
	a := &cli.App{Env: get}
	a.Begin(t.Context())
	dev := DevCmd(a)
	cfg, _, err := devConfig(a, dev, node.Defaults(), false)
	if err != nil {
		t.Fatal(err)
	}
	for flag, got := range map[string]string{"data": cfg.Data, "listen": cfg.Listen, "log-level": cfg.Log.Level} {
		if says := strings.Replace(dev.Flags().Lookup(flag).DefValue, "~", env["HOME"], 1); says != got {
			t.Errorf("dev --%s: %q is shown, and %q taken", flag, says, got)
		}
	}
}

func TestJoinExitCodes(t *testing.T) {
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	for _, tt := range []struct {
		ctx  context.Context
		err  error
		want int
	}{
		{t.Context(), fmt.Errorf("%w: %w", node.ErrNotJoined, io.EOF), 5},
		{t.Context(), fmt.Errorf("%w: %w", node.ErrNotJoined, node.ErrWrongCluster), 4},
		{ended, node.ErrNotJoined, 130},
	} {
		if got := cli.ExitCode(tt.ctx, withJoinExitCode(tt.ctx, tt.err)); got != tt.want {
			t.Errorf("%v: %d, want %d", tt.err, got, tt.want)
		}
	}
}
