package e2e

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"holdfast/chaos/cluster"
	services "holdfast/chaos/internal/outside"
	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/internal/bucket/buckettest"
)

// Released workers and clients move files beside current ones, and all read the bucket themselves.
// guards P11
func TestCompatWorkersBesideABucket(t *testing.T) {
	suite.Mark(t, suite.Upgrade)
	eachReleaseFrom(t, floorLevel, workersBesideABucket)
}

func workersBesideABucket(t *testing.T, released string, _ int) {
	ctx := bounded(t)
	var bucket buckettest.Bucket
	var signedReads atomic.Int64
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("X-Amz-Signature") {
			signedReads.Add(1)
		}
		bucket.ServeHTTP(w, r)
	}))
	t.Cleanup(service.Close)
	c := startReleased(t, ctx, released, cluster.Options{Nodes: 1, Env: []string{calm, "HOLDFAST_SANDBOX_EGRESS_ALLOW=127.0.0.1/32"}})
	upgrade := func(n *cluster.Node) {
		kill(t, n)
		c.upgraded[n] = true
		restart(t, ctx, c.Cluster, n)
	}
	const oldWorker, newWorker = 1, 2
	for range 2 {
		if _, err := c.GrowWorker(ctx); err != nil {
			t.Fatal(err)
		}
	}
	upgrade(c.Nodes[0])
	upgrade(c.Nodes[newWorker])
	cl := dial(t, c.Cluster, c.Nodes[0])
	if err := services.UseBucket(ctx, cl, service.URL, "access"); err != nil {
		t.Fatal(err)
	}
	old := cliUser{t, ctx, released, scratch(t)}
	current := cliUser{t, ctx, program, old.home}
	users := map[string]cliUser{"released": old, "current": current}
	old.login(c.Cluster)
	current.run("settings set rate_limit.files 0")
	current.run("settings set storage.direct_reads true")

	for name, user := range users {
		for _, worker := range []int{oldWorker, newWorker} {
			content := make([]byte, 1<<20)
			rand.Read(content)
			user.write("in", string(content))
			before := signedReads.Load()
			user.run("run --memory 64MiB --input in --output out --constraint index="+strconv.Itoa(worker), "--", "cp", "in", "out")
			out, err := os.ReadFile(filepath.Join(user.home, "out"))
			direct := signedReads.Load() > before
			if !bytes.Equal(out, content) || !direct {
				t.Errorf("%s client, worker %d: %d bytes came back (%v); read from the bucket: %v", name, worker, len(out), err, direct)
			}
		}
	}

	bucket.Put("ref", []byte("from the bucket"))
	url := "s3://" + buckettest.DefaultName + "/ref"
	if _, err := cl.SetSecret(ctx, "s3", client.SecretValue{Value: "access:secret", S3Endpoint: service.URL}); err != nil {
		t.Fatal(err)
	}
	if got := current.run("run --memory 64MiB --constraint index="+strconv.Itoa(oldWorker)+" --input", url, "--", "cat", "ref"); got != "from the bucket" {
		t.Errorf("a released worker read %q from a URL", got)
	}
	upgrade(c.Nodes[oldWorker])
	task := current.run("run -d --memory 64MiB --output copy --input", url, "--", "cp", "ref", "copy")
	for name, user := range users {
		user.run("wait", task)
		if got := user.run("run --memory 64MiB --input-from", task, "--", "cat", "copy"); got != "from the bucket" {
			t.Errorf("%s client: a task with the output of one that read a URL printed %q", name, got)
		}
	}
}

// Release 0.9.0 did not sign its parts' checksums, and did not record whose an object is.
// guards P11
func TestCompatOutputsInABucket(t *testing.T) {
	suite.Mark(t, suite.Upgrade)
	eachReleaseFrom(t, 9, outputsInABucket)
}

func outputsInABucket(t *testing.T, released string, level int) {
	ctx := bounded(t)
	c := startReleased(t, ctx, released, cluster.Options{Nodes: 1, Env: []string{calm, "HOLDFAST_SANDBOX_EGRESS_ALLOW=127.0.0.1/32"}})
	cl := dial(t, c.Cluster, c.Nodes[0])
	lenient, strict := &buckettest.Bucket{Name: "lenient"}, &buckettest.Bucket{Name: "strict", Strict: true, SecretKey: "secret"}
	for _, bucket := range []*buckettest.Bucket{lenient, strict} {
		service := httptest.NewServer(bucket)
		t.Cleanup(service.Close)
		if _, err := cl.SetSecret(ctx, "s3."+bucket.Name, client.SecretValue{Value: "access:secret", S3Endpoint: service.URL}); err != nil {
			t.Fatal(err)
		}
	}
	write := func(bucket *buckettest.Bucket, script string) string {
		spec := shell("write", script)
		spec.Outputs, spec.OutputTo = []string{"*"}, "s3://"+bucket.Name+"/"
		return submit(t, ctx, cl, spec).ID
	}
	wait(t, ctx, cl, write(lenient, "touch a b"), "succeeded")
	toStrict := write(strict, "printf new >a")
	if level == 9 {
		until(t, ctx, "the refusal of an unsigned checksum", func(ctx context.Context) error {
			task, err := cl.Get(ctx, toStrict)
			if err == nil && !strings.Contains(task.Waiting, "status 403") {
				return errors.New(describe(task))
			}
			return err
		})
	}

	kill(t, c.Nodes[0])
	c.upgraded[c.Nodes[0]] = true
	restart(t, ctx, c.Cluster, c.Nodes[0])
	wait(t, ctx, cl, toStrict, "succeeded")
	if rerun := wait(t, ctx, cl, write(lenient, "printf new >a"), "succeeded"); !strings.Contains(rerun.Result.Message, `"a" of task t1`) {
		t.Errorf("the rerun does not say what it has replaced: %s", describe(rerun))
	}
	for _, bucket := range []*buckettest.Bucket{lenient, strict} {
		if got, _ := bucket.Get("a"); string(got) != "new" {
			t.Errorf("bucket %s has %q", bucket.Name, got)
		}
	}
}
