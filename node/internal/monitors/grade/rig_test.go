package grade_test

import (
	"os"
	"path/filepath"
	"sync"
	"testing"

	"github.com/hashicorp/go-hclog"

	"holdfast/node"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/nodetest"
)

const password = "eleven tall grey herons"

var (
	hosts sync.Map // by node ID
	_     = feature.DefineForTests(func(h *feature.Host) (any, error) { hosts.Store(h.NodeID, h); return nil, nil })
)

func ok(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T { ok(err); return v }

// cluster is the nodes of a test. The embedded one runs the grade.
type cluster struct {
	*nodetest.Node
	all  []*nodetest.Node
	host *feature.Host
	log  hclog.Logger
}

func startCluster(t *testing.T, size int, configure ...func(*node.Config)) *cluster {
	if os.Geteuid() != 0 && os.Getenv("CI") != "true" {
		t.Skip("sandboxes need root")
	}
	log, file, err := node.NewLogger(node.LogConfig{Level: "info", File: filepath.Join(t.TempDir(), "log")})
	ok(err)
	t.Cleanup(func() { file.Close() })
	servers := nodetest.Start(t, size, configure...)
	host, _ := hosts.Load(servers[size/2].ID())
	return &cluster{servers[size/2], servers, host.(*feature.Host), log}
}
