//go:build interop

//interop:conda seaweedfs

package e2e

import (
	"context"
	"crypto/md5"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"holdfast/chaos/cluster"
	"holdfast/client"
)

// startSeaweed serves the buckets "lab" and "store". It uses the default ports, so it needs a private network.
func startSeaweed(t *testing.T, ctx context.Context) *minio.Client {
	dir := scratch(t)
	cliUser{t: t, home: dir}.write("s3.json", `{"identities": [{"name": "lab", "actions": ["Admin"], "credentials": [{"accessKey": "access", "secretKey": "secret-key"}]}]}`)
	weed := exec.CommandContext(t.Context(), "weed", "-logdir=.", "server", "-dir=.", "-ip=127.0.0.1", "-master.telemetry=false", "-master.peers=none",
		"-master.volumeSizeLimitMB=1024", "-volume.max=32", "-s3", "-s3.config=s3.json", "-filer.localSocket="+dir+"/filer.sock", "-s3.localSocket="+dir+"/s3.sock")
	weed.Dir = dir
	if err := weed.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = weed.Wait() })
	s3, err := minio.New("127.0.0.1:8333", &minio.Options{Creds: credentials.NewStaticV4("access", "secret-key", "")})
	if err != nil {
		t.Fatal(err)
	}
	for _, bucket := range []string{"lab", "store"} {
		until(t, ctx, "the bucket "+bucket, func(ctx context.Context) error { return s3.MakeBucket(ctx, bucket, minio.MakeBucketOptions{}) })
		until(t, ctx, "a write to "+bucket, func(ctx context.Context) error {
			_, err := s3.PutObject(ctx, bucket, "unrelated", strings.NewReader("x"), 1, minio.PutObjectOptions{})
			return err
		})
	}
	return s3
}

// putRandom stores random content in the bucket "lab", and returns what md5sum prints for each slice of it.
func putRandom(t *testing.T, ctx context.Context, s3 *minio.Client, key string, size, slice int64) (sums []string) {
	var seed [32]byte
	copy(seed[:], key)
	content := func() io.Reader { return io.LimitReader(rand.NewChaCha8(seed), size) }
	if _, err := s3.PutObject(ctx, "lab", key, content(), size, minio.PutObjectOptions{DisableContentSha256: true}); err != nil {
		t.Fatal(err)
	}
	for r := content(); int64(len(sums)) < size/slice; {
		sum := md5.New()
		_, _ = io.CopyN(sum, r, slice)
		sums = append(sums, fmt.Sprintf("%x  -\n", sum.Sum(nil)))
	}
	return sums
}

// bucketGateway is a proxy for an S3 service. It can be taken away, and counts the content that passes it.
type bucketGateway struct {
	*httptest.Server
	down    atomic.Bool
	refused atomic.Int64 // requests for inputs, and responses that were cut short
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
		b.gateway.refused.Add(1)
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
			if strings.HasPrefix(r.URL.Path, "/lab/") {
				g.refused.Add(1)
			}
			panic(http.ErrAbortHandler)
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(g.Close)
	return g
}

// labSubmitter gives a cluster its buckets, and returns a user who may read from "lab" and write to a directory.
func labSubmitter(t *testing.T, ctx context.Context, c *cluster.Cluster, gateway *bucketGateway, dir string) cliUser {
	admin := cliUser{t, ctx, program, scratch(t)}
	admin.login(c)
	admin.feed("access:secret-key", "secret set s3.lab --s3-endpoint", gateway.URL)
	admin.feed("secret-key", "secret set system.s3")
	admin.run("settings set storage.s3", fmt.Sprintf(`{"url": %q, "bucket": "store", "access_key": "access", "secret": "system.s3"}`, gateway.URL))
	admin.write("rules.cedar", fmt.Sprintf(`permit (principal, action == Action::"connect", resource in Host::%q);
permit (principal, action in [Action::"read", Action::"write"], resource in Path::%q);`, gateway.Listener.Addr(), dir))
	admin.run("policy set rules.cedar")
	return newSubmitter(admin, c)
}

// newSubmitter returns a user with a submitter's token, and a profile with every node.
func newSubmitter(admin cliUser, c *cluster.Cluster) cliUser {
	submitter := cliUser{admin.t, admin.ctx, program, scratch(admin.t)}
	admin.run("token create --role submitter --ttl 1h --name lab --token-out", filepath.Join(submitter.home, "token"))
	var addrs []string
	for _, n := range c.Nodes {
		addrs = append(addrs, n.Addr)
	}
	submitter.run("config set lab --token-file token --addr", strings.Join(addrs, ","), "--ca-pin", c.CAPin)
	return submitter
}

// The service that goes away has both the inputs and the cluster's own store.
func TestInteropURLInputsOutlastALeaderAndAnOutage(t *testing.T) {
	const (
		objects, workers         = 64, 4
		objectBytes, sharedBytes = 12 << 20, 1 << 30
		sliceBytes               = sharedBytes / objects // each task reads its own
		outage                   = time.Minute
	)
	needRoot(t)
	if _, err := exec.LookPath("weed"); err != nil && os.Getenv("CI") != "true" {
		t.Skip("needs weed, from SeaweedFS")
	}
	if !inPrivateNetwork(t) {
		return
	}
	ctx := bounded(t)
	s3 := startSeaweed(t, ctx)
	var want []string
	for i, slice := range putRandom(t, ctx, s3, "shared", sharedBytes, sliceBytes) {
		own := putRandom(t, ctx, s3, fmt.Sprintf("reads/%02d.bin", i), objectBytes, objectBytes)
		want = append(want, own[0], slice)
	}
	gateway, runs := newBucketGateway(t, s3), newLedger(t).dir
	c := start(t, ctx, cluster.Options{Env: []string{calm, "HOLDFAST_SANDBOX_EGRESS_ALLOW=127.0.0.1/32"}})
	submitter := labSubmitter(t, ctx, c, gateway, runs)
	cl := dial(t, c)
	for range workers {
		if _, err := c.GrowWorker(ctx); err != nil {
			t.Fatal(err)
		}
	}

	const run = "run -d --constraint worker-only --memory 64MiB --output out --mount"
	const countRun = "mktemp /runs/XXXXXXXX >&2; "
	sums := submitter.run(run, runs+":/runs:rw", "--name", "sum", "--input", "s3://lab/shared", "--each-input", "s3://lab/reads/*.bin:in", "--", "sh", "-ec",
		countRun+fmt.Sprintf("md5sum <in >out; dd if=shared bs=1M skip=$(((HOLDFAST_ARRAY_INDEX-1)*%d)) count=%[1]d | md5sum >>out", sliceBytes>>20))
	gather := submitter.run(run, runs+":/runs:rw", "--input-from", sums, "--", "sh", "-ec",
		countRun+fmt.Sprintf("for i in $(seq %d); do cat sum/$i/out; done | tee out", objects))
	j, err := cl.WaitJob(ctx, sums, func(j *client.Job) bool { return j.Tasks.Succeeded < objects*2/5 && j.Tasks.Failed == 0 })
	if err != nil || j.Tasks.Failed > 0 {
		submitter.ctx = t.Context()
		t.Fatalf("the first half: %v\n%s\n%s", err, submitter.run("job get", sums), submitter.run("job tasks", sums))
	}
	first, _ := leader(t, ctx, c)
	gateway.down.Store(true)
	kill(t, first)
	time.Sleep(outage)
	gateway.down.Store(false)
	back := time.Now()

	if got := submitter.run("attach", gather); got+"\n" != strings.Join(want, "") {
		t.Errorf("the result is\n%s", got)
	}
	t.Logf("the rest took %v", time.Since(back).Round(time.Second))
	if started, _ := os.ReadDir(runs); len(started) != objects+1 {
		t.Errorf("%d commands ran for %d tasks", len(started), objects+1)
	}
	for task, err := range cl.List(ctx, client.ListFilter{}) {
		if err != nil || task.Lost > 0 {
			t.Errorf("the outage has cost an attempt: %+v, %v", task, err)
		}
	}
	checkInputsBypassedServers(t, ctx, cl, gateway, workers*sharedBytes+objects*objectBytes)
}

// checkInputsBypassedServers also requires that the workers met the outage, and downloaded little more than needed.
func checkInputsBypassedServers(t *testing.T, ctx context.Context, cl *client.Client, gateway *bucketGateway, needed int64) {
	usage, err := cl.Storage(ctx)
	if err != nil {
		t.Fatal(err)
	}
	toWorkers, toServers, refused := gateway.toWorkers.Load(), gateway.toServers.Load(), gateway.refused.Load()
	t.Logf("%d of %d MiB went to workers, and %d bytes to servers; %d requests met the outage; the store has %d bytes",
		toWorkers>>20, needed>>20, toServers, refused, usage.UsedBytes)
	if refused == 0 || toWorkers > needed+needed/50 || toServers+usage.UsedBytes > 1<<20 {
		t.Error("want an outage that tasks meet, one download for each node, and no input on a server")
	}
}

func TestInteropURLInputsKeepTheirVersions(t *testing.T) {
	needRoot(t)
	if _, err := exec.LookPath("weed"); err != nil && os.Getenv("CI") != "true" {
		t.Skip("needs weed, from SeaweedFS")
	}
	if !inPrivateNetwork(t) {
		return
	}
	ctx := bounded(t)
	s3 := startSeaweed(t, ctx)
	if err := s3.EnableVersioning(ctx, "lab"); err != nil {
		t.Fatal(err)
	}
	keys := []string{"ref", "runs/a/x_1.fq", "runs/a/x_2.fq", "runs/a/x_3.fq", "runs/a/deeper/y_1.fq", "runs/b/x_1.fq"}
	write := func(text string) {
		for _, key := range keys {
			if _, err := s3.PutObject(ctx, "lab", key, strings.NewReader(text), int64(len(text)), minio.PutObjectOptions{}); err != nil {
				t.Fatal(err)
			}
		}
	}
	write("old")
	c := start(t, ctx, cluster.Options{Env: []string{calm, "HOLDFAST_SANDBOX_EGRESS_ALLOW=127.0.0.1/32"}})
	user := labSubmitter(t, ctx, c, newBucketGateway(t, s3), scratch(t))
	gate := user.run("run -d --constraint nowhere -- true")
	const run = "run -d --memory 64MiB --input s3://lab/ref --after-any"
	jobs := map[string]string{
		user.run(run, gate, "--each-input", "s3://lab/runs/*/:run", "--", "sh", "-ec", "echo $HOLDFAST_ARRAY_LINE $(cat ref run/x_1.fq)"):       "s3://lab/runs/a/ oldold\ns3://lab/runs/b/ oldold\n",
		user.run(run, gate, "--each-input", "s3://lab/runs/*/*_{1,2}.fq:in", "--", "sh", "-ec", "echo ${HOLDFAST_ARRAY_LINE#*runs/} $(cat in)"): "a/x_1.fq old\na/x_2.fq old\nb/x_1.fq old\n",
	}
	write("newer")
	if err := s3.RemoveObject(ctx, "lab", "ref", minio.RemoveObjectOptions{}); err != nil {
		t.Fatal(err)
	}
	user.run("cancel", gate)
	cl := dial(t, c)
	for id, want := range jobs {
		if _, err := cl.WaitJob(ctx, id, nil); err != nil {
			t.Fatal(err)
		}
		got := ""
		for task, err := range cl.JobTasks(ctx, id) {
			if err != nil {
				t.Fatal(err)
			}
			got += user.run("logs", task.ID) + "\n"
			if task.State != "succeeded" {
				t.Log(user.run("get", task.ID))
			}
		}
		if got != want {
			t.Errorf("got %q, want %q\n%s", got, want, user.run("job tasks", id))
		}
	}
}
