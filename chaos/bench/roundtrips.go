package main

import (
	"context"
	"crypto/md5"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"holdfast/chaos/scenario"
	"holdfast/client"
	"holdfast/client/blob"
)

// timeTasks runs a task on each of some workers, which all check one new input and write an output.
func (t *transferBench) timeTasks(ctx context.Context, workers, inputBytes, outputBytes int) (time.Duration, error) {
	cl, data := t.load.Client, make([]byte, inputBytes)
	rand.Read(data)
	uploaded, err := cl.Upload(ctx, nil, blob.Bytes(data))
	if err != nil {
		return 0, err
	}
	spec := client.TaskSpec{
		Command:   []string{"sh", "-ec", fmt.Sprintf("md5sum in; head -c %d /dev/urandom >out", outputBytes)},
		Inputs:    []client.Input{{Name: "in", Blob: uploaded[0].Digest}},
		Resources: client.Resources{CPUMillis: 1000, MemoryBytes: int64(2*(inputBytes+outputBytes) + 64<<20)},
	}
	if outputBytes > 0 {
		spec.Outputs = []string{"out"}
	}
	var specs []client.TaskSpec
	for i := range workers {
		spec.Constraints = t.load.OnWorker(i)
		specs = append(specs, spec)
	}
	begun := time.Now()
	batch, err := cl.SubmitBatch(ctx, specs)
	if err != nil {
		return 0, err
	}
	if _, err := cl.WaitAll(ctx, batch.IDs); err != nil {
		return 0, err
	}
	took := time.Since(begun)
	digest := fmt.Sprintf("%x", md5.Sum(data))
	for _, id := range batch.IDs {
		task, err := cl.Get(ctx, id)
		if err != nil {
			return 0, err
		}
		if task.State != "succeeded" || task.Attempt != 1 || !strings.Contains(task.Result.Tail, digest) {
			return 0, fmt.Errorf("task %s is %s on attempt %d: %+v", id, task.State, task.Attempt, task.Result)
		}
	}
	return took, nil
}

// readBucket has one worker, and then all, read an input from the bucket themselves.
func (t *transferBench) readBucket(ctx context.Context) error {
	size := 48 << 20
	if t.quick {
		size /= 4
	}
	if _, err := t.load.Client.SetSetting(ctx, "storage.direct_reads", true); err != nil {
		return err
	}
	defer t.lab.Shape(t.row.serverLink, t.row.workerLink)()
	one, err := t.timeTasks(ctx, 1, size, 0)
	if err != nil {
		return err
	}
	before := t.lab.Sent().Workers
	all, err := t.timeTasks(ctx, t.row.workers, size, 0)
	if err != nil {
		return err
	}
	carried := t.lab.Sent().Workers - before
	t.report("ratio", t.row.what, "x", all.Seconds()/one.Seconds(), t.row.target)
	t.report("time", "- time", "s", all.Seconds(), 0)
	t.report("servers", "- bytes between servers and workers, of those read", "%", 100*float64(carried)/float64(size*t.row.workers), 2)
	return nil
}

// chunkRoundTrips compares a task that moves one large chunk with one that moves a small one, on connections in use.
// What the larger chunk costs without any delay, such as hashing and syncing it, is not counted as round trips.
func (t *transferBench) chunkRoundTrips(ctx context.Context) error {
	const small, large, warmUp, tries = 300 << 10, blob.MaxChunkBytes - 100<<10, 64 << 20, 3
	lift := t.lab.Shape(t.row.serverLink, t.row.workerLink)
	_, failure := t.timeTasks(ctx, 1, warmUp, warmUp)
	fastest := func(inputBytes, outputBytes int) time.Duration {
		best := time.Hour
		for range tries {
			took, err := t.timeTasks(ctx, 1, inputBytes, outputBytes)
			failure = errors.Join(failure, err)
			best = min(best, took)
		}
		return best
	}
	extraTime := func() (fetching, storing time.Duration) {
		base := fastest(small, small)
		return fastest(large, small) - base, fastest(small, large) - base
	}
	farFetching, farStoring := extraTime()
	lift()
	nearFetching, nearStoring := extraTime()
	if failure != nil {
		return failure
	}
	roundTrip := t.row.workerLink.Delay.D().Seconds()
	t.report("fetch", t.row.what+": fetching", "round trips", (farFetching-nearFetching).Seconds()/roundTrip, t.row.target)
	t.report("store", "- storing", "round trips", (farStoring-nearStoring).Seconds()/roundTrip, t.row.target)
	t.report("fetch-near", "- what fetching it takes longer without a delay", "s", nearFetching.Seconds(), 0)
	t.report("store-near", "- what storing it takes longer without a delay", "s", nearStoring.Seconds(), 0)
	return nil
}

// lossyFetch times an input while ever more of the servers' packets are lost.
func (t *transferBench) lossyFetch(ctx context.Context) error {
	size := 48 << 20
	if t.quick {
		size /= 4
	}
	defer t.lab.Shape(t.row.serverLink, t.row.workerLink)()
	for _, loss := range []float64{0, 0.001, 0.01} {
		lift := t.lab.LoseToWorkers(loss)
		took, err := t.timeTasks(ctx, 1, size, 0)
		lift()
		if err != nil {
			return err
		}
		percent := fmt.Sprint(100 * loss)
		t.report(percent, t.row.what+", with "+percent+" % loss", "Mbit/s", 8*float64(size)/1e6/took.Seconds(), 0)
	}
	return nil
}

// liveFarCopy is farCopy over a connection that was made while the worker was near.
func (t *transferBench) liveFarCopy(ctx context.Context) error {
	if _, err := t.timeTasks(ctx, 1, 1<<20, 1<<20); err != nil {
		return err
	}
	return t.farCopy(ctx)
}

func roundTripRows() []transferRow {
	const far = scenario.Duration(80 * time.Millisecond)
	return []transferRow{{
		id: "transfers/bucket", what: "8 workers at 50 Mbit/s read one input of 48 MiB from a bucket, beside one worker", target: 1.3,
		workers: 8, bucket: true, workerLink: scenario.HostLink{Mbit: 50}, measure: (*transferBench).readBucket,
	}, {
		id: "transfers/gather", what: "a step gets 100 small outputs from a bucket 100 ms away", target: 2,
		workers: 2, bucket: true, measure: (*transferBench).gather,
	}, {
		id: "transfers/far-live-copy", what: "workspace cp of 40 MiB once a live connection's round trip has grown to 80 ms, beside TCP", target: 1.5,
		workers: 1, workerLink: scenario.HostLink{Mbit: 100, Delay: far}, measure: (*transferBench).liveFarCopy,
	}, {
		id: "transfers/far-chunk", what: "what a chunk of 4 MB takes longer than a small one, 80 ms away on a fast link", target: 3,
		workers: 1, workerLink: scenario.HostLink{Delay: far}, measure: (*transferBench).chunkRoundTrips,
	}, {
		id: "transfers/loss", what: "an input of 48 MiB from three servers 20 ms away at 100 Mbit/s",
		workers: 1, workerLink: scenario.HostLink{Mbit: 100, Delay: scenario.Duration(20 * time.Millisecond)}, measure: (*transferBench).lossyFetch,
	}}
}
