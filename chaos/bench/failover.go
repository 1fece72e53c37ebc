package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"time"

	"holdfast/chaos/bench/figures"
	"holdfast/chaos/bench/netns"
	"holdfast/chaos/cluster"
	"holdfast/chaos/proc"
)

// A fault is how a leader is lost.
type fault struct {
	id, what string
	cause    func(*netns.Network, *cluster.Node, int) error
	mend     func(*cluster.Cluster, *netns.Network, *cluster.Node, int) error
}

func faults() []fault {
	return []fault{
		{"kill", "leader killed with -9",
			func(_ *netns.Network, n *cluster.Node, _ int) error { return n.Signal(os.Kill) },
			func(c *cluster.Cluster, _ *netns.Network, n *cluster.Node, _ int) error {
				<-n.Ended()
				return c.StartNode(n)
			}},
		{"cut", "leader cut off the network",
			func(net *netns.Network, _ *cluster.Node, i int) error { return net.Cut(i) },
			func(_ *cluster.Cluster, net *netns.Network, _ *cluster.Node, i int) error { return net.Heal(i) }},
		{"stop", "leader's process stopped",
			func(_ *netns.Network, n *cluster.Node, _ int) error { return n.Pause() },
			func(_ *cluster.Cluster, _ *netns.Network, n *cluster.Node, _ int) error { return n.Resume() }},
	}
}

func failoverFigures() []figures.Figure {
	const first = ": to the first write elsewhere"
	return []figures.Figure{
		{ID: "kill-p50", What: "leader killed with -9, under load" + first + ", p50", Unit: "ms", Stat: figures.Median, Bound: figures.AtMost, Target: 15},
		{ID: "kill", What: "leader killed with -9, under load" + first + ", p99", Unit: "ms", Stat: figures.P99, Bound: figures.AtMost, Target: 50},
		{ID: "kill-unseen", What: "- kills after which no evidence elected", Stat: figures.Sum},
		{ID: "cut", What: "leader cut off" + first + ", p99", Unit: "ms", Stat: figures.P99, Bound: figures.AtMost, Target: 1500},
		{ID: "stop", What: "leader stopped (SIGSTOP)" + first + ", p99", Unit: "ms", Stat: figures.P99, Bound: figures.AtMost, Target: 1500},
	}
}

// childEnv tells the process inside the hub which network it is in: the name
// of its owner's process, from which all names follow.
const childEnv = "HOLDFAST_BENCH_FAULT"

// runFailover measures each fault in a process of its own inside the hub.
func runFailover(ctx context.Context, b *bench) error {
	b.set.Define(failoverFigures()...)
	var words []string
	for _, f := range faults() {
		words = append(words, f.id)
	}
	return b.insideHub(ctx, words...)
}

// insideHub makes the network, runs this program inside its hub once for each
// word, and takes over the figures: sockets belong to the namespace of the
// process that makes them.
func (b *bench) insideHub(ctx context.Context, words ...string) (err error) {
	network, err := netns.New(3)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, network.Close()) }()
	for _, word := range words {
		err := b.inChild(ctx, network.Name(), word, func(cmd *exec.Cmd) error { return netns.Enter(network.Hub(), cmd) })
		if err != nil {
			return err
		}
	}
	return nil
}

// inChild runs this program for one word, in the namespace that enter selects, and takes over its figures.
func (b *bench) inChild(ctx context.Context, network, word string, enter func(*exec.Cmd) error) error {
	self, err := os.Executable()
	if err != nil {
		return err
	}
	args := []string{"-netns", network, "-binary", b.binary, "-dir", b.work, "-out", b.out,
		"-kills", strconv.Itoa(b.kills), "-cuts", strconv.Itoa(b.cuts), "-outages", strconv.Itoa(b.outages), "-lost", b.lost,
		"-baseline", b.baseline, "-repeat", strconv.Itoa(b.repeat), "-clients", strconv.Itoa(b.clients), "-conns", strconv.Itoa(b.conns),
		"-warmup", b.warmup.String(), "-duration", b.duration.String(), "-quick=" + strconv.FormatBool(b.quick)}
	cmd := exec.Command(self, args...)
	cmd.Env = append(os.Environ(), childEnv+"="+word)
	var out strings.Builder
	cmd.Stdout, cmd.Stderr = &out, b.log
	if err := enter(cmd); err != nil {
		return err
	}
	p, err := proc.Start(cmd)
	if err != nil {
		return err
	}
	select {
	case <-p.Ended():
	case <-ctx.Done():
		return errors.Join(ctx.Err(), p.Stop(time.Minute))
	}
	// What it measured until it failed counts.
	failed := p.Wait()
	var list []figures.Figure
	err = json.Unmarshal([]byte(out.String()), &list)
	if err == nil {
		err = b.set.Merge(list)
	}
	if err = errors.Join(failed, err); err != nil {
		return fmt.Errorf("%s: %w", word, err)
	}
	return nil
}

// measureInside is the process inside the hub. It prints the figures.
func (b *bench) measureInside(ctx context.Context, out io.Writer) error {
	word := os.Getenv(childEnv)
	if b.child == transfersInside {
		err := b.measureTransfers(ctx, word)
		return errors.Join(err, json.NewEncoder(out).Encode(b.set.Figures()))
	}
	if b.child == cpuCostInside {
		err := b.measureCPUCost(ctx)
		return errors.Join(err, json.NewEncoder(out).Encode(b.set.Figures()))
	}
	if b.child == sbatchInside {
		err := b.measureSbatch(ctx)
		return errors.Join(err, json.NewEncoder(out).Encode(b.set.Figures()))
	}
	if b.child == schedulersInside {
		err := b.measureSchedulers(ctx)
		return errors.Join(err, json.NewEncoder(out).Encode(b.set.Figures()))
	}
	network, err := netns.Attach(b.child, 3)
	if err != nil {
		return err
	}
	if word == baselineInside {
		err = b.measureBaseline(ctx)
	}
	if word == outagesInside {
		err = b.measureOutages(ctx, network)
	}
	for _, f := range faults() {
		if f.id != word {
			continue
		}
		count := b.cuts
		if f.id == "kill" {
			count = b.kills
		}
		err = b.faultOften(ctx, network, f, count)
	}
	return errors.Join(err, json.NewEncoder(out).Encode(b.set.Figures()))
}

// perCluster bounds the trials on one cluster: its queue only grows.
const perCluster = 50

func (b *bench) faultOften(ctx context.Context, network *netns.Network, f fault, count int) error {
	b.set.Define(failoverFigures()...)
	said, err := b.keepLogs(f.id)
	if err != nil {
		return err
	}
	defer said.Close()
	for done := 0; done < count; {
		n := min(count-done, perCluster)
		if err := b.faultCluster(ctx, network, f, n, done, said); err != nil {
			return err
		}
		done += n
	}
	return nil
}

func (b *bench) faultCluster(ctx context.Context, network *netns.Network, f fault, count, before int, said *os.File) (err error) {
	c, err := b.start(ctx, false, func(o *cluster.Options) {
		logTo(said)(o)
		o.Listen = func(i int) (string, error) { return net.JoinHostPort(network.Addr(i), "7700"), nil }
		o.Wrap = func(i int, cmd *exec.Cmd) { cmd.Err = netns.Enter(network.Host(i), cmd) }
	})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop(c, folder(c))) }()
	for i := range count {
		t := &trial{b: b, c: c, network: network, fault: f, said: said}
		got, err := t.run(ctx)
		fmt.Fprintf(said, "--- %s, trial %d: %v by %s, %v\n", f.what, before+i+1, got.gap, got.by(), err)
		if err != nil {
			return fmt.Errorf("%s, trial %d: %w", f.what, before+i+1, err)
		}
		b.say("%s %d: %.1f ms, by %s", f.what, before+i+1, milliseconds(got.gap), got.by())
		ids := []string{f.id}
		if f.id == "kill" {
			ids = append(ids, "kill-p50")
		}
		for _, id := range ids {
			if err := b.set.Add(id, milliseconds(got.gap)); err != nil {
				return err
			}
		}
		if f.id == "kill" {
			unseen := 0.0
			if got.evidence == 0 {
				unseen = 1
			}
			if err := b.set.Add("kill-unseen", unseen); err != nil {
				return err
			}
		}
	}
	return nil
}
