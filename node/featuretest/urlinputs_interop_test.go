//go:build interop

package featuretest

import (
	"crypto/md5"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"holdfast/client"
	"holdfast/node"
	"holdfast/node/nodetest"
)

// bucketGateway stands before a bucket. It can be taken away, and counts the content that passes it.
type bucketGateway struct {
	*httptest.Server
	down    atomic.Bool
	refused atomic.Int64
	// A worker has only signed links, and a server signs in a header.
	toWorkers, toServers atomic.Int64
}

type countedBody struct {
	io.ReadCloser
	gateway *bucketGateway
	count   *atomic.Int64
}

func (b countedBody) Read(p []byte) (int, error) {
	if b.gateway.down.Load() {
		return 0, io.ErrUnexpectedEOF
	}
	n, err := b.ReadCloser.Read(p)
	b.count.Add(int64(n))
	return n, err
}

func newBucketGateway(t *testing.T, s3 *minio.Client) *bucketGateway {
	g := new(bucketGateway)
	proxy := httputil.NewSingleHostReverseProxy(s3.EndpointURL())
	proxy.ModifyResponse = func(resp *http.Response) error {
		count := &g.toServers
		if resp.Request.URL.Query().Has("X-Amz-Signature") {
			count = &g.toWorkers
		}
		resp.Body = countedBody{resp.Body, g, count}
		return nil
	}
	g.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if g.down.Load() {
			g.refused.Add(1)
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(g.Close)
	return g
}

func TestInteropURLInputsOutlastALeaderAndAnOutage(t *testing.T) {
	const (
		objects, workers         = 64, 4
		objectBytes, sharedBytes = 12 << 20, 1 << 30
		sliceBytes               = sharedBytes / objects // each task reads its own
		outage                   = time.Minute
	)
	s3, ctx := blobSeaweed(t), t.Context()
	// put stores random content, and returns the MD5 of each of its slices.
	put := func(key string, seed byte, size, slice int64) (sums []string) {
		content := func() io.Reader { return io.LimitReader(rand.NewChaCha8([32]byte{seed}), size) }
		_, err := s3.PutObject(ctx, "work", key, content(), size, minio.PutObjectOptions{DisableContentSha256: true})
		secretOK(t, err)
		for r := content(); int64(len(sums)) < size/slice; {
			sum := md5.New()
			_, _ = io.CopyN(sum, r, slice)
			sums = append(sums, fmt.Sprintf("%x  -\n", sum.Sum(nil)))
		}
		return sums
	}
	var want []string
	for i, slice := range put("shared", 255, sharedBytes, sliceBytes) {
		want = append(want, put(fmt.Sprintf("reads/%02d.bin", i), byte(i), objectBytes, objectBytes)[0], slice)
	}

	gateway, runs := newBucketGateway(t, s3), t.TempDir()
	secretOK(t, os.Chmod(runs, 0o777))
	configure := func(c *node.Config) {
		c.Sandbox.EgressAllow, c.Sandbox.Paths = []string{"127.0.0.1/32"}, []string{runs + ":rw"}
	}
	servers := secretCluster(t, 3, configure)
	for range workers {
		nodetest.StartWorker(t, servers[0], configure)
	}
	status, err := servers[0].Admin.Cluster(ctx)
	secretOK(t, err)
	leader := slices.IndexFunc(servers, func(n *nodetest.Node) bool { return n.ID() == status.Leader })
	survivor := servers[(leader+1)%len(servers)]
	_, err = survivor.Admin.SetSecret(ctx, "s3.work", client.SecretValue{Value: "access:secret-key", S3Endpoint: gateway.URL})
	secretOK(t, err)
	_, err = survivor.Admin.SetPolicy(ctx, fmt.Sprintf(`permit (principal, action == Action::"connect", resource in Host::%q);
permit (principal, action in [Action::"read", Action::"write"], resource in Path::%q);`, gateway.Listener.Addr(), runs))
	secretOK(t, err)

	c := survivor.Client(t, survivor.Token(t, "submitter"))
	task := func(name, script string) client.TaskSpec {
		return client.TaskSpec{
			Name: name, Command: []string{"sh", "-ec", "mktemp /runs/XXXXXXXX >&2; " + script}, Outputs: []string{"out"},
			Mounts: []client.Mount{{Source: runs, Target: "/runs", Writable: true}}, Constraints: nodetest.OnWorkers(),
			Resources: client.Resources{MemoryBytes: 64 << 20, CPUMillis: 1000}, LostAfter: client.Duration(10 * time.Minute),
		}
	}
	sum := client.StepSpec{EachObject: "s3://work/reads/*.bin:in", TaskSpec: task("sum",
		fmt.Sprintf(`md5sum <in >out; dd if=shared bs=1M skip=$(((HOLDFAST_ARRAY_INDEX-1)*%d)) count=%[1]d | md5sum >>out`, sliceBytes>>20))}
	sum.Inputs = []client.Input{{URL: "s3://work/shared"}}
	gather := client.StepSpec{InputsFrom: []string{"sum"}, TaskSpec: task("gather", fmt.Sprintf(`for i in $(seq %d); do cat sum/$i/out; done | tee out`, objects))}
	j, err := c.SubmitJob(ctx, client.JobSpec{Steps: []client.StepSpec{sum, gather}})
	secretOK(t, err)

	_, err = c.WaitJob(ctx, j.ID, func(j *client.Job) bool { return j.Tasks.Succeeded < objects/3 })
	secretOK(t, err)
	gateway.down.Store(true)
	servers[leader].Stop(t)
	time.Sleep(outage)
	gateway.down.Store(false)
	awaitInputJob(t, c, j.ID)

	j, err = c.Job(ctx, j.ID)
	secretOK(t, err)
	if got := stdoutOfTask(t, c, j.Steps[1].Task); got != strings.Join(want, "") {
		t.Errorf("the result is\n%s", got)
	}
	if started, _ := filepath.Glob(runs + "/*"); len(started) != objects+1 {
		t.Errorf("%d commands ran for %d tasks", len(started), objects+1)
	}
	usage, err := c.Storage(ctx)
	secretOK(t, err)
	const once = workers*sharedBytes + objects*objectBytes
	toWorkers, toServers := gateway.toWorkers.Load(), gateway.toServers.Load()
	t.Logf("%d MiB went to workers and %d bytes to servers; %d requests met the outage; the store has %d bytes", toWorkers>>20, toServers, gateway.refused.Load(), usage.UsedBytes)
	if gateway.refused.Load() == 0 || toWorkers > once+once/50 || toServers+usage.UsedBytes > 1<<20 {
		t.Error("want an outage that tasks meet, one download for each node, and no input on a server")
	}
}
