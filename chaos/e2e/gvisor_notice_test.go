//go:build gvisor

package e2e

import (
	"net/http"
	"net/http/httptest"
	"testing"

	mock "holdfast/chaos/internal/outside"
	"holdfast/chaos/suite"
	"holdfast/internal/bucket/buckettest"
)

// The bucket takes the workspace's few files, but not the chunks that its processes need.
//
// guards P17
func TestGVisorSavesItsFilesWithinTheNotice(t *testing.T) {
	suite.Mark(t, suite.Full)
	t.Parallel()
	m := startMachines(t, 1, "HOLDFAST_NOTICE=16s")
	gate := &mock.Gate{Service: new(buckettest.Bucket)}
	bucket := httptest.NewServer(gate)
	t.Cleanup(bucket.Close)
	m.ok(mock.UseBucket(m.ctx, m.cl, bucket.URL, "key"))
	spot, err := m.cluster.GrowEphemeralWorker(m.ctx)
	m.ok(err)
	m.awaitGVisor()
	server := m.cluster.Nodes[0]
	m.holdfast("nodes", "cordon", server.ID)
	m.createMachine("dev", "--on-loss", "warn")
	m.sh("dev", "echo unsaved >notes", "")
	m.holdfast("nodes", "uncordon", server.ID)

	throttled := gate.Set(mock.Rule{
		Match:  func(r *http.Request) bool { return r.ContentLength > 256<<10 },
		Refuse: buckettest.Refuse(http.StatusServiceUnavailable, "SlowDown"),
	})
	m.stop(spot)
	throttled.Remove()
	if throttled.Struck() == 0 {
		t.Fatal("the worker stored nothing large")
	}
	m.contains(spot.Log(), "left the cluster")
	m.contains(m.holdfast("workspace", "exec", "dev", "--", "cat", "notes"), "unsaved", "before its memory was stored")
}
