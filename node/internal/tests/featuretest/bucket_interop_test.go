//go:build interop

//interop:conda seaweedfs

package featuretest

import (
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"sync/atomic"
	"testing"

	"github.com/minio/minio-go/v7/pkg/lifecycle"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/internal/bucket"
	"holdfast/node/nodetest"
)

func TestInteropWorkersReadTheBucket(t *testing.T) {
	s3, ctx := blobSeaweed(t), t.Context()
	var signedBytes atomic.Int64
	proxy := httputil.NewSingleHostReverseProxy(s3.EndpointURL())
	proxy.ModifyResponse = func(resp *http.Response) error {
		if resp.StatusCode == http.StatusOK && resp.Request.URL.Query().Has("X-Amz-Signature") {
			signedBytes.Add(resp.ContentLength)
		}
		return nil
	}
	gateway := httptest.NewServer(proxy)
	t.Cleanup(gateway.Close)
	config := seaweedConfig(s3)
	config.URL = gateway.URL
	n := secretCluster(t, 1)[0]
	useBucket(t, n, "storage.s3", config)
	blobSetting(t, n, "storage.direct_reads", true)
	nodetest.StartWorker(t, n)

	data := blobData(23, 2*blob.MaxChunkBytes)
	in, _ := blobUpload(t, n.Admin, data)
	task := blobRun(t, n.Admin, "cp in out", client.TaskSpec{
		Constraints: nodetest.OnWorkers(), Inputs: []client.Input{{Name: "in", Blob: in.Digest}}, Outputs: []string{"out"},
	}, "succeeded")
	blobExpectOutput(t, n.Admin, task.ID, data)
	if signedBytes.Load() < int64(len(data))*9/10 {
		t.Errorf("the worker has read %d of %d bytes itself", signedBytes.Load(), len(data))
	}

	b := accessMust(bucket.Open(config))(t)
	defer b.Close()
	secretOK(t, b.CheckVersions(ctx, "holdfast/"))
	secretOK(t, s3.EnableVersioning(ctx, "work"))
	if b.CheckVersions(ctx, "holdfast/") == nil {
		t.Error("a versioned bucket went unnoticed")
	}
	rule := lifecycle.Rule{
		ID: "holdfast", Status: "Enabled", RuleFilter: lifecycle.Filter{Prefix: "holdfast"},
		NoncurrentVersionExpiration: lifecycle.NoncurrentVersionExpiration{NoncurrentDays: 7}, Expiration: lifecycle.Expiration{DeleteMarker: true},
	}
	secretOK(t, s3.SetBucketLifecycle(ctx, "work", &lifecycle.Configuration{Rules: []lifecycle.Rule{rule}}))
	secretOK(t, b.CheckVersions(ctx, "holdfast/"))
}
