//go:build interop && bench

package e2e

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"holdfast/chaos/cluster"
	"holdfast/client"
)

// TestBenchOutputsToABucket compares the time from a command's end to its task's success with that of
// rclone copy, for the same files and the same SeaweedFS. The goal is a ratio of 1.2.
func TestBenchOutputsToABucket(t *testing.T) {
	if !withSeaweedAndRclone(t) {
		return
	}
	ctx := bounded(t)
	s3, source := startSeaweed(t, ctx), newLedger(t).dir
	const roundTrip = 20 * time.Millisecond
	far := newUploadGateway(t, s3.EndpointURL(), func(*http.Request) { time.Sleep(roundTrip) })
	c := start(t, ctx, cluster.Options{Nodes: 1, Env: []string{calm, mayReachLoopback}})
	admin, cl := cliUser{t, ctx, program, scratch(t)}, dial(t, c)
	admin.login(c)
	if _, err := c.GrowWorker(ctx); err != nil {
		t.Fatal(err)
	}
	for i, suite := range []struct {
		name, endpoint string
		files, rounds  int
		size           int64
	}{
		{"1,000 files of 4 KiB", s3.EndpointURL().String(), 1000, 3, 4 << 10},
		{"the same, 20 ms away", far.URL, 1000, 1, 4 << 10},
		{"one file of 1 GiB", s3.EndpointURL().String(), 1, 2, 1 << 30},
	} {
		dir := filepath.Join(source, strconv.Itoa(i))
		writeRandomFiles(t, dir, suite.files, suite.size)
		admin.feed("access:secret-key", "secret set s3.lab --s3-endpoint", suite.endpoint)
		var ours, theirs []time.Duration
		for round := range suite.rounds {
			ours = append(ours, timeOutputs(t, ctx, cl, dir, fmt.Sprintf("s3://lab/holdfast-%d-%d/", i, round)))
			began := time.Now()
			rclone(t, ctx, suite.endpoint, "copy", dir, fmt.Sprintf("s3:lab/rclone-%d-%d/out", i, round))
			theirs = append(theirs, time.Since(began).Round(time.Millisecond))
		}
		t.Logf("%s: %.2f times rclone's best time; holdfast %v, rclone %v", suite.name, slices.Min(ours).Seconds()/slices.Min(theirs).Seconds(), ours, theirs)
	}
}

func writeRandomFiles(t *testing.T, dir string, count int, size int64) {
	random := rand.NewChaCha8([32]byte{})
	if err := os.Mkdir(dir, 0o755); err != nil {
		t.Fatal(err)
	}
	for i := range count {
		f, err := os.Create(filepath.Join(dir, strconv.Itoa(i)))
		if err == nil {
			_, err = io.CopyN(f, random, size)
			f.Close()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
}

// timeOutputs runs a task whose outputs are a copy of a directory, and returns how long it took to store them.
func timeOutputs(t *testing.T, ctx context.Context, cl *client.Client, dir, url string) time.Duration {
	spec := shell("outputs", "cp -r /source out; sync; date +%s%N")
	spec.Mounts, spec.Constraints = []client.Mount{{Source: dir, Target: "/source"}}, []client.Constraint{{Key: "worker-only", Op: "exists"}}
	spec.Outputs, spec.OutputTo = []string{"out"}, url
	spec.Resources = client.Resources{CPUMillis: 1000, MemoryBytes: 2200 << 20} // half of it is for files
	task := wait(t, ctx, cl, submit(t, ctx, cl, spec).ID, "succeeded")
	ended, err := strconv.ParseInt(strings.TrimSpace(task.Result.Tail), 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return task.FinishedAt.Sub(time.Unix(0, ended)).Round(time.Millisecond)
}
