//go:build interop

//interop:conda seaweedfs rclone minio-server

package e2e

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"holdfast/chaos/cluster"
	"holdfast/client"
	"holdfast/internal/bucket/buckettest"
)

const mayReachLoopback = "HOLDFAST_SANDBOX_EGRESS_ALLOW=127.0.0.1/32"

// withSeaweedAndRclone reports whether the test should go on in this process.
func withSeaweedAndRclone(t *testing.T) bool {
	needRoot(t)
	for _, name := range []string{"weed", "rclone"} {
		if _, err := exec.LookPath(name); err != nil && os.Getenv("CI") != "true" {
			t.Skipf("needs %s", name)
		}
	}
	return inPrivateNetwork(t)
}

// rclone runs with its defaults, and knows a service as "s3:".
func rclone(t *testing.T, ctx context.Context, endpoint string, args ...string) []byte {
	t.Helper()
	cmd := exec.CommandContext(ctx, "rclone", args...)
	cmd.Env = []string{
		"HOME=" + scratch(t), "RCLONE_CONFIG_S3_TYPE=s3", "RCLONE_CONFIG_S3_PROVIDER=SeaweedFS", "RCLONE_CONFIG_S3_ENDPOINT=" + endpoint,
		"RCLONE_CONFIG_S3_ACCESS_KEY_ID=access", "RCLONE_CONFIG_S3_SECRET_ACCESS_KEY=secret-key",
	}
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, &stderr)
	}
	return out
}

// uploadGateway is a proxy for an S3 service. It holds some parts back, can be taken away, and counts what passes it.
type uploadGateway struct {
	*httptest.Server
	down    atomic.Bool
	refused atomic.Int64
	// A worker has only signed links, and a server signs in a header.
	ofWorkers, ofServers atomic.Int64
}

type talliedBody struct {
	io.ReadCloser
	bytes *atomic.Int64
}

func (b talliedBody) Read(p []byte) (int, error) {
	n, err := b.ReadCloser.Read(p)
	b.bytes.Add(int64(n))
	return n, err
}

// newUploadGateway calls hold before it passes a request on.
func newUploadGateway(t *testing.T, service *url.URL, hold func(*http.Request)) *uploadGateway {
	g := new(uploadGateway)
	tally := func(r *http.Request) *atomic.Int64 {
		if r.URL.Query().Has("X-Amz-Signature") {
			return &g.ofWorkers
		}
		return &g.ofServers
	}
	proxy := httputil.NewSingleHostReverseProxy(service)
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	proxy.Transport = &http.Transport{MaxIdleConnsPerHost: 64, DisableCompression: true}
	proxy.ModifyResponse = func(resp *http.Response) error {
		if g.down.Load() { // the request has taken effect
			return io.ErrUnexpectedEOF
		}
		resp.Body = talliedBody{resp.Body, tally(resp.Request)}
		return nil
	}
	g.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		hold(r)
		if g.down.Load() {
			g.refused.Add(1)
			panic(http.ErrAbortHandler)
		}
		r.Body = talliedBody{r.Body, tally(r)}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(g.Close)
	return g
}

// checkpoint holds requests until it opens.
type checkpoint struct {
	reached, opened chan struct{}
	reach, open     func()
}

func newCheckpoint() *checkpoint {
	c := &checkpoint{reached: make(chan struct{}), opened: make(chan struct{})}
	c.reach, c.open = sync.OnceFunc(func() { close(c.reached) }), sync.OnceFunc(func() { close(c.opened) })
	return c
}

func (c *checkpoint) hold() {
	c.reach()
	<-c.opened
}

func (c *checkpoint) await(t *testing.T, ctx context.Context) {
	t.Helper()
	select {
	case <-c.reached:
	case <-ctx.Done():
		t.Fatal("no upload has come that far")
	}
}

// resultsSubmitter returns a user who may read from the bucket "lab", write below its "results/", and write to a directory.
func resultsSubmitter(t *testing.T, ctx context.Context, c *cluster.Cluster, gateway *uploadGateway, dir string) cliUser {
	admin := cliUser{t, ctx, program, scratch(t)}
	admin.login(c)
	admin.feed("access:secret-key", "secret set s3.lab --s3-endpoint", gateway.URL)
	admin.write("rules.cedar", fmt.Sprintf(`permit (principal, action == Action::"connect", resource in Host::%q);
permit (principal, action == Action::"upload", resource in Prefix::"s3://lab/results/");
permit (principal, action in [Action::"read", Action::"write"], resource in Path::%q);`, gateway.Listener.Addr(), dir))
	admin.run("policy set rules.cedar")
	return newSubmitter(admin, c)
}

// samplesJob copies each sample and adds the number of its attempt, and then joins them. Every run leaves a file in a directory.
func samplesJob(samples []string, runs string) client.JobSpec {
	step := func(name, script, output string, memory int64) client.StepSpec {
		return client.StepSpec{TaskSpec: client.TaskSpec{
			Name: name, Command: []string{"sh", "-ec", "mktemp /runs/XXXXXXXX >&2; " + script}, Outputs: []string{output}, OutputTo: "s3://lab/results/",
			Mounts: []client.Mount{{Source: runs, Target: "/runs", Writable: true}}, Constraints: []client.Constraint{{Key: "worker-only", Op: "exists"}},
			Resources: client.Resources{CPUMillis: 100, MemoryBytes: memory},
			OnLost:    "retry", LostAfter: client.Duration(10 * time.Second), // the mount only counts its runs
		}}
	}
	each := step("each", `cp in out; echo "attempt $HOLDFAST_ATTEMPT" >>out`, "out", 128<<20)
	each.Key, each.MaxParallel = client.Key{"SAMPLE"}, 8
	for _, sample := range samples {
		each.Items = append(each.Items, client.Item{
			Line: sample, Values: map[string]string{"SAMPLE": sample}, Inputs: []client.Input{{URL: "s3://lab/reads/" + sample, Name: "in"}},
		})
	}
	gather := step("gather", "cat each/*/out >all", "all", 768<<20)
	gather.InputsFrom = []string{"each"}
	return client.JobSpec{Steps: []client.StepSpec{each, gather}}
}

// jobTasks returns a job's tasks so far by their keys, and how many attempts they have lost.
func jobTasks(t *testing.T, ctx context.Context, cl *client.Client, job string) (tasks map[string]*client.Task, lost int) {
	tasks = map[string]*client.Task{}
	for listed, err := range cl.JobTasks(ctx, job) {
		if err == nil {
			tasks[listed.Key], err = cl.Get(ctx, listed.ID)
		}
		if err != nil {
			t.Fatal(err)
		}
		lost += tasks[listed.Key].Lost
	}
	return tasks, lost
}

// startMinIO is startSeaweed for MinIO, with the bucket "lab".
func startMinIO(t *testing.T, ctx context.Context) *minio.Client {
	if _, err := exec.LookPath("minio"); err != nil && os.Getenv("CI") != "true" {
		t.Skip("needs minio")
	}
	const address = "127.0.0.1:9000"
	server := exec.CommandContext(t.Context(), "minio", "server", "--quiet", "--address", address, scratch(t))
	server.Env = []string{"HOME=" + scratch(t), "MINIO_ROOT_USER=access", "MINIO_ROOT_PASSWORD=secret-key", "MINIO_BROWSER=off", "MINIO_UPDATE=off"}
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = server.Wait() })
	s3, err := minio.New(address, &minio.Options{Creds: credentials.NewStaticV4("access", "secret-key", "")})
	if err != nil {
		t.Fatal(err)
	}
	until(t, ctx, "the bucket", func(ctx context.Context) error { return s3.MakeBucket(ctx, "lab", minio.MakeBucketOptions{}) })
	return s3
}

type startS3 func(*testing.T, context.Context) *minio.Client

// guards P2
func TestInteropBucketToBucket(t *testing.T) { bucketToBucket(t, startSeaweed) }

func TestInteropBucketToBucketOnMinIO(t *testing.T) { bucketToBucket(t, startMinIO) }

func bucketToBucket(t *testing.T, service startS3) {
	const (
		objects, workers       = 64, 4
		smallBytes, largeBytes = 1 << 20, 20 << 20 // of one part, and of two
		frozenSample           = "s20"
		firstInOutage          = "s40"
		outage                 = time.Minute
	)
	if !withSeaweedAndRclone(t) {
		return
	}
	ctx := bounded(t)
	s3 := service(t, ctx)
	endpoint := s3.EndpointURL().String()
	var samples []string
	for i := range objects {
		sample, size := fmt.Sprintf("s%02d", i), int64(smallBytes)
		if sample == frozenSample {
			size = largeBytes
		}
		putRandom(t, ctx, s3, "reads/"+sample, size, size)
		samples = append(samples, sample)
	}

	freeze, beforeOutage := newCheckpoint(), newCheckpoint()
	var frozenOnce atomic.Bool
	gateway := newUploadGateway(t, s3.EndpointURL(), func(r *http.Request) {
		sample := filepath.Base(filepath.Dir(r.URL.Path))
		switch {
		case !buckettest.IsPart(r):
		case sample == frozenSample && frozenOnce.CompareAndSwap(false, true):
			freeze.hold()
		case sample >= firstInOutage:
			beforeOutage.hold()
		}
	})
	t.Cleanup(freeze.open)
	t.Cleanup(beforeOutage.open)
	runs := newLedger(t).dir
	c := start(t, ctx, cluster.Options{Env: []string{calm, mayReachLoopback}})
	submitter, cl := resultsSubmitter(t, ctx, c, gateway, runs), dial(t, c)
	nodes := map[string]*cluster.Node{}
	for range workers {
		worker, err := c.GrowWorker(ctx)
		if err != nil {
			t.Fatal(err)
		}
		nodes[worker.ID] = worker
	}
	spec, err := json.Marshal(samplesJob(samples, runs))
	if err != nil {
		t.Fatal(err)
	}
	submitter.write("job.json", string(spec))
	job := submitter.run("job submit job.json")

	// A worker is frozen in an upload, and continues once its successor has written the result.
	freeze.await(t, ctx)
	tasks, _ := jobTasks(t, ctx, cl, job)
	frozen := nodes[tasks[frozenSample].Node]
	if err := frozen.Pause(); err != nil {
		t.Fatal(err)
	}
	if replaced := wait(t, ctx, cl, tasks[frozenSample].ID, "succeeded"); replaced.Attempt < 2 {
		t.Fatalf("the frozen attempt was not replaced: %s", describe(replaced))
	}
	freeze.open()
	if err := frozen.Resume(); err != nil {
		t.Fatal(err)
	}
	until(t, ctx, "the frozen worker's return", nodeState(cl, frozen.ID, "ready"))

	// The leader dies, and the bucket goes away, while other uploads are under way.
	beforeOutage.await(t, ctx)
	_, lostBefore := jobTasks(t, ctx, cl, job)
	first, _ := leader(t, ctx, c)
	gateway.down.Store(true)
	beforeOutage.open()
	kill(t, first)
	time.Sleep(outage)
	gateway.down.Store(false)

	if j, err := cl.WaitJob(ctx, job, nil); err != nil || j.State != "succeeded" {
		submitter.ctx = t.Context()
		t.Fatalf("%v\n%s\n%s", err, submitter.run("job get", job), submitter.run("job tasks", job))
	}
	submitter.run("attach", job)
	tasks, lost := jobTasks(t, ctx, cl, job)
	if started, _ := os.ReadDir(runs); lost != lostBefore || len(started) > objects+1+lost || gateway.refused.Load() == 0 {
		t.Errorf("%d requests met the outage, which cost %d attempts; %d commands ran for %d tasks", gateway.refused.Load(), lost-lostBefore, len(started), objects+1)
	}

	copied := scratch(t)
	rclone(t, ctx, endpoint, "copy", "s3:lab", copied)
	read := func(name string) []byte {
		content, err := os.ReadFile(filepath.Join(copied, name))
		if err != nil {
			t.Fatal(err)
		}
		return content
	}
	var all []byte
	for _, sample := range samples {
		want := fmt.Appendf(read("reads/"+sample), "attempt %d\n", tasks[sample].Attempt)
		if got := read("results/" + sample + "/out"); !bytes.Equal(got, want) {
			t.Errorf("the result of %s has %d bytes and ends in %q, want %d and %q", sample, len(got), got[max(0, len(got)-10):], len(want), want[len(want)-10:])
		}
		all = append(all, want...)
	}
	if !bytes.Equal(read("results/all"), all) {
		t.Error("the gathered result is wrong")
	}
	if listed := strings.Fields(string(rclone(t, ctx, endpoint, "lsf", "-R", "--files-only", "s3:lab/results"))); len(listed) != 2*(objects+1) {
		t.Errorf("want a result and a manifest for each task, and nothing else: %q", listed)
	}
	checkNothingUnfinished(t, ctx, s3)
	checkResultsBypassedServers(t, ctx, cl, gateway, int64(len(all)))
	if _, err := os.Stat(filepath.Join(submitter.home, job)); err == nil {
		t.Error("attach has copied the outputs to the client")
	}

	// On request, the client gets them too.
	submitter.run("files", tasks[""].ID, "--to", "gathered")
	if got, err := os.ReadFile(filepath.Join(submitter.home, "gathered/all")); !bytes.Equal(got, all) {
		t.Errorf("files has written %d of %d bytes: %v", len(got), len(all), err)
	}
}

// checkNothingUnfinished adds an upload of its own, to show that the service lists them.
func checkNothingUnfinished(t *testing.T, ctx context.Context, s3 *minio.Client) {
	if _, err := (minio.Core{Client: s3}).NewMultipartUpload(ctx, "lab", "control", minio.PutObjectOptions{}); err != nil {
		t.Fatal(err)
	}
	var keys []string
	for upload := range s3.ListIncompleteUploads(ctx, "lab", "", true) {
		if upload.Err != nil {
			t.Fatal(upload.Err)
		}
		keys = append(keys, upload.Key)
	}
	if !slices.Equal(keys, []string{"control"}) {
		t.Errorf("the unfinished uploads are %q", keys)
	}
}

// checkResultsBypassedServers knows that workers read and write the content twice each.
func checkResultsBypassedServers(t *testing.T, ctx context.Context, cl *client.Client, gateway *uploadGateway, content int64) {
	usage, err := cl.Storage(ctx)
	if err != nil {
		t.Fatal(err)
	}
	ofWorkers, ofServers := gateway.ofWorkers.Load(), gateway.ofServers.Load()
	t.Logf("for %d MiB of results, workers moved %d MiB and servers %d KiB; the store has %d KiB", content>>20, ofWorkers>>20, ofServers>>10, usage.UsedBytes>>10)
	if ofWorkers < 4*content-1<<20 || ofServers+usage.UsedBytes > 1<<20 {
		t.Error("want all content to pass between the workers and the bucket")
	}
}

// A real service has its own ideas of names, empty objects and metadata.
func TestInteropOddOutputsInABucket(t *testing.T) { oddOutputs(t, startSeaweed) }

func TestInteropOddOutputsOnMinIO(t *testing.T) { oddOutputs(t, startMinIO) }

func oddOutputs(t *testing.T, service startS3) {
	if !withSeaweedAndRclone(t) {
		return
	}
	ctx := bounded(t)
	s3 := service(t, ctx)
	endpoint := s3.EndpointURL().String()
	admin := cliUser{t, ctx, program, scratch(t)}
	c := start(t, ctx, cluster.Options{Nodes: 1, Env: []string{calm, mayReachLoopback}})
	admin.login(c)
	admin.feed("access:secret-key", "secret set s3.lab --s3-endpoint", endpoint)
	admin.run("settings set rate_limit.files 0")
	t.Log("\n" + admin.run("doctor bucket s3://lab/odd/"))
	const run = "run --output d/ --output-to s3://lab/odd --array 1-2"
	const script = `cd d; mkdir x; touch empty; for f in 'a b+c%20&<ü>?#' x.txt x/y 1 2 3 4 5 6; do echo "$f" >"$f"; done`
	admin.run(run, "--", "sh", "-ec", script)
	admin.run(run, "--", "sh", "-ec", script) // its own objects need no flag
	admin.run("job files j2 --to results")
	rclone(t, ctx, endpoint, "check", "--download", "--exclude", ".holdfast-*", filepath.Join(admin.home, "results"), "s3:lab/odd")

	putRandom(t, ctx, s3, "odd/2/d/x/y", 4, 4)
	if preview := admin.run(run+" --reuse j2 --dry-run", "--", "sh", "-ec", script); !strings.Contains(preview, "changed or deleted") {
		t.Errorf("--reuse would do this:\n%s", preview)
	}
	admin.run(run+" --reuse j2 --overwrite", "--", "sh", "-ec", script)
	if got := admin.run("run --input-from j3 -- sh -c", "cat main/2/d/x/y main/1/d/a* main/1/d/empty"); got != "x/y\na b+c%20&<ü>?#" {
		t.Errorf("a later task has read %q", got)
	}

	cl := dial(t, c)
	write := func(script, state string) string {
		spec := shell("write", script)
		spec.Outputs, spec.OutputTo = []string{"o/"}, "s3://lab/a/"
		return wait(t, ctx, cl, submit(t, ctx, cl, spec).ID, state).Result.Message
	}
	const rerun = "touch o/same o/$HOLDFAST_TASK_ID"
	write(rerun, "succeeded")
	if note := write(rerun, "succeeded"); !strings.Contains(note, "does not list") || strings.Contains(note, "replaced") {
		t.Errorf("a rerun with other names has the note %q", note)
	}
	if why := write(`touch 'o/..\..\b\raw'`, "failed"); !strings.Contains(why, "another place") {
		t.Errorf("a name that leaves the prefix: %q", why)
	}
	checkNothingUnfinished(t, ctx, s3)
}

// serveRole is a metadata service that gives out the access key "role".
func serveRole(w http.ResponseWriter, r *http.Request) {
	if !strings.HasSuffix(r.URL.Path, "/role") {
		fmt.Fprint(w, "role") // as a token, and as the list of roles
		return
	}
	fmt.Fprintf(w, `{"Code": "Success", "AccessKeyId": "role", "SecretAccessKey": "secret", "Token": "session", "Expiration": %q}`, time.Now().Add(time.Hour).Format(time.RFC3339))
}

// The bucket is bound to the servers' own role.
func TestInteropPythonWritesToABucket(t *testing.T) {
	t.Parallel()
	ctx, bucket := bounded(t), &buckettest.Bucket{Name: "lab", Strict: true, SecretKey: "secret"}
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !buckettest.SignedBy(r, "role") {
			t.Errorf("%s %s is not signed by the role", r.Method, r.URL.Path)
		}
		bucket.ServeHTTP(w, r)
	}))
	t.Cleanup(service.Close)
	metadata := httptest.NewServer(http.HandlerFunc(serveRole))
	t.Cleanup(metadata.Close)
	c := start(t, ctx, cluster.Options{Nodes: 1, Env: []string{
		calm, mayReachLoopback, "AWS_EC2_METADATA_SERVICE_ENDPOINT=" + metadata.URL,
		"AWS_WEB_IDENTITY_TOKEN_FILE=", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=", "AWS_CONTAINER_CREDENTIALS_FULL_URI=",
	}})
	r := newResearcher(t, ctx, c)
	r.write("../token", c.AdminToken)
	r.run(program, "config", "set", "lab", "--token-file", "../token")
	r.installPackage()
	r.write("main.py", `
import contextlib, io, os, pathlib, holdfast
with contextlib.redirect_stderr(io.StringIO()) as warnings:
    with holdfast.Executor(outputs=["results/"], output_to="s3://lab/run/") as executor:
        assert list(executor.map(lambda n: pathlib.Path(f"results/{n}").write_text("x" * n), [1, 2])) == [1, 2]
assert not warnings.getvalue(), warnings.getvalue()
assert not os.path.exists("results")

def edit(name, text):
    pathlib.Path("data", name).write_text(text)
    if text == "half":
        raise ValueError

os.mkdir("data")
for name in "abcd":
    edit(name, "old")
with holdfast.Executor(inputs=["data"], outputs=["data/"], output_to="s3://lab/run/") as executor:
    list(executor.map(edit, "abc", ["new"] * 3))
    assert isinstance(executor.submit(edit, "a", "half").exception(), ValueError)
    with contextlib.suppress(ValueError):
        list(executor.map(edit, "bc", ["newer", "half"], chunksize=2))
`)
	r.run(program, "secret", "set", "s3.lab", "--instance-role", "--s3-endpoint", service.URL)
	r.run(debianPython, "main.py")
	for name, want := range map[string]string{"results/2": "xx", "data/a": "new", "data/b": "newer", "data/c": "new", "data/d": "old"} {
		if got, _ := bucket.Get("run/" + name); string(got) != want || bucket.Len() != 6 {
			t.Errorf("%s has %q, want %q; the bucket has %q", name, got, want, bucket.Keys(""))
		}
	}
}
