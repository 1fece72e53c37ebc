package main

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net/http/httptest"
	"time"

	"holdfast/chaos/bench/figures"
	"holdfast/chaos/bench/load"
	"holdfast/chaos/cluster"
	"holdfast/chaos/internal/outside"
	"holdfast/chaos/proc"
	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/internal/bucket/buckettest"
)

// chunksBench is a cluster whose state lists many chunks in a bucket. Their objects are empty.
type chunksBench struct {
	*bench
	cluster *cluster.Cluster
	bucket  buckettest.Bucket
	gate    outside.Gate
}

func runChunks(ctx context.Context, b *bench) (err error) {
	n := fmt.Sprintf("%d chunks in a bucket: ", b.chunks)
	b.set.Define(
		figures.Figure{ID: "chunks/cpu", What: n + "CPU time of one server, with a new chunk each second", Unit: "%", Stat: figures.Median, Bound: figures.AtMost, Target: 10},
		figures.Figure{ID: "chunks/rss", What: n + "its resident memory at the end", Unit: "MiB", Stat: figures.Median, Bound: figures.AtMost, Target: 1536},
		figures.Figure{ID: "chunks/rss-start", What: n + "the most that was resident after its start", Unit: "MiB", Stat: figures.Median},
		figures.Figure{ID: "chunks/commit", What: n + "p99 of its commits meanwhile", Unit: "ms", Stat: figures.Median},
		figures.Figure{ID: "chunks/restart", What: n + "its start, until the first write", Unit: "s", Stat: figures.Median},
		figures.Figure{ID: "chunks/cpu-start", What: n + "CPU time of that start, and of listing the bucket", Unit: "s", Stat: figures.Median},
		figures.Figure{ID: "chunks/failover", What: n + "the leader of three is killed, until the next write", Unit: "ms", Stat: figures.Median},
		figures.Figure{ID: "chunks/delete", What: n + "objects deleted, with the bucket 20 ms away", Unit: "/s", Stat: figures.Median, Bound: figures.AtLeast, Target: 1000},
	)
	c := &chunksBench{bench: b}
	c.gate.Service = &c.bucket
	server := httptest.NewServer(&c.gate)
	defer server.Close()
	if c.cluster, err = b.start(ctx, false, func(o *cluster.Options) { o.Nodes = 1 }); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop(c.cluster, folder(c.cluster))) }()
	ctx, cancel := context.WithTimeout(ctx, b.chunksFor+30*time.Minute)
	defer cancel()
	if err := c.load(ctx, server.URL); err != nil {
		return fmt.Errorf("load the rows: %w", err)
	}
	for _, measure := range []func(context.Context) error{c.restart, c.trickle, c.failover, c.deletion} {
		if err := measure(ctx); err != nil {
			return err
		}
	}
	return nil
}

func uploadChunk(ctx context.Context, cl *client.Client) error {
	_, err := cl.Upload(ctx, nil, blob.Bytes([]byte(rand.Text())))
	return err
}

// load leaves the server stopped.
func (c *chunksBench) load(ctx context.Context, bucketURL string) error {
	cl, err := c.cluster.Client()
	if err != nil {
		return err
	}
	defer cl.Close()
	if err := outside.UseBucket(ctx, cl, bucketURL, "bench"); err != nil {
		return err
	}
	for name, value := range map[string]any{"storage.quota": "0B", "storage.max_chunks": 2 * c.chunks, "rate_limit.general": 0, "rate_limit.files": 0} {
		if _, err := cl.SetSetting(ctx, name, value); err != nil {
			return err
		}
	}
	if err := uploadChunk(ctx, cl); err != nil {
		return err
	}
	status, err := cl.Cluster(ctx)
	if err != nil {
		return err
	}
	sole := c.cluster.Nodes[0]
	if err := sole.Kill(); err != nil {
		return err
	}
	_, err = program(ctx, "env", "BENCH_DATA="+sole.Dir, "BENCH_LISTEN="+sole.Addr, c.nodeTest,
		"-test.run=^$", "-test.bench=^BenchmarkLoadChunks$", fmt.Sprintf("-test.benchtime=%dx", c.chunks))
	for i := range c.chunks {
		c.bucket.Put(fmt.Sprintf("holdfast/%s/%026d", status.ClusterID, i), nil)
	}
	c.say("the rows are loaded")
	return err
}

func (c *chunksBench) restart(ctx context.Context) error {
	pages := c.gate.Set(outside.Rule{Match: buckettest.IsListing})
	defer pages.Remove()
	begun := time.Now()
	sole := c.cluster.Nodes[0]
	if err := c.cluster.StartNode(sole); err != nil {
		return err
	}
	if err := awaitReady(ctx, sole); err != nil {
		return err
	}
	if err := firstWrite(ctx, c.cluster, sole); err != nil {
		return err
	}
	took := time.Since(begun)
	err := cluster.Until(ctx, "the new leader's listing", func(context.Context) error {
		if n := pages.Struck(); n <= int64(c.chunks/buckettest.KeysPerPage) {
			return fmt.Errorf("it has read %d pages", n)
		}
		return nil
	})
	if err != nil {
		return err
	}
	started, err := proc.Tree(sole.PID())
	return errors.Join(err, c.set.Add("chunks/restart", took.Seconds()), c.set.Add("chunks/cpu-start", started.CPU.Seconds()))
}

// trickle measures a server that gets a chunk and a task each second.
func (c *chunksBench) trickle(ctx context.Context) error {
	cl, err := c.cluster.Client()
	if err != nil {
		return err
	}
	defer cl.Close()
	pid := c.cluster.Nodes[0].PID()
	before, err := proc.Tree(pid)
	if err != nil {
		return err
	}
	var commits load.Histogram
	now, peak, begun := before, before.RSSBytes, time.Now()
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for time.Since(begun) < c.chunksFor {
		<-tick.C
		asked := time.Now()
		if _, err := cl.Submit(ctx, client.TaskSpec{Command: []string{"/bin/true"}}); err != nil {
			return err
		}
		commits.Add(time.Since(asked))
		if err := uploadChunk(ctx, cl); err != nil {
			return err
		}
		if now, err = proc.Tree(pid); err != nil {
			return err
		}
		peak = max(peak, now.RSSBytes)
	}
	share := 100 * (now.CPU - before.CPU).Seconds() / time.Since(begun).Seconds()
	status, err := cl.Cluster(ctx)
	if err != nil {
		return err
	}
	if status.Bucket == nil || status.Bucket.Chunks < c.chunks || status.Redundancy == nil || status.Redundancy.Lost > 0 {
		return fmt.Errorf("the server does not have the chunks: %+v, %v", status.Bucket, status.Redundancy)
	}
	c.say("%.1f %% of a core, %d MiB", share, now.RSSBytes>>20)
	return errors.Join(c.set.Add("chunks/cpu", share), c.set.Add("chunks/commit", milliseconds(commits.Quantile(0.99))),
		c.set.Add("chunks/rss", float64(now.RSSBytes>>20)), c.set.Add("chunks/rss-start", float64(peak>>20)))
}

func (c *chunksBench) failover(ctx context.Context) error {
	for range 2 {
		if _, err := c.cluster.Grow(ctx); err != nil {
			return err
		}
	}
	if err := c.cluster.WaitVoters(ctx, 3); err != nil {
		return err
	}
	leader, _, err := roles(ctx, c.cluster)
	if err != nil {
		return err
	}
	if err := leader.Kill(); err != nil {
		return err
	}
	begun := time.Now()
	if err := firstWrite(ctx, c.cluster, c.cluster.Running()...); err != nil {
		return err
	}
	return c.set.Add("chunks/failover", milliseconds(time.Since(begun)))
}

// deletion prunes everything, and times the deletion of the first objects.
func (c *chunksBench) deletion(ctx context.Context) error {
	cl, err := c.cluster.Client(c.cluster.Running()...)
	if err != nil {
		return err
	}
	defer cl.Close()
	defer c.gate.Set(outside.Rule{Delay: 20 * time.Millisecond, Match: buckettest.IsDelete}).Remove()
	all := c.bucket.Len()
	pruning, stopPruning := context.WithCancel(ctx)
	pruned := make(chan struct{})
	defer func() {
		stopPruning()
		<-pruned
	}()
	go func() {
		defer close(pruned)
		if _, err := cl.PruneStorage(pruning, 1); err != nil && pruning.Err() == nil {
			c.say("prune: %v", err)
		}
	}()
	awaitDeleted := func(objects int) (deleted int, at time.Time, _ error) {
		err := cluster.Until(ctx, "the deletion of objects", func(context.Context) error {
			if deleted = all - c.bucket.Len(); deleted < objects {
				return fmt.Errorf("%d of %d are gone", deleted, objects)
			}
			return nil
		})
		return deleted, time.Now(), err
	}
	const recent = 1000 // that their server deletes by itself
	first, begun, err := awaitDeleted(recent)
	if err != nil {
		return err
	}
	last, ended, err := awaitDeleted(first + min(10_000, c.chunks/2))
	if err != nil {
		return err
	}
	return c.set.Add("chunks/delete", float64(last-first)/ended.Sub(begun).Seconds())
}
