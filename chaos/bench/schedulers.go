package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"

	"holdfast/chaos/bench/figures"
	"holdfast/chaos/cluster"
	"holdfast/chaos/proc"
	"holdfast/client/poll"
)

// schedulersInside is the value of -netns for the process that compares the schedulers.
const schedulersInside = "schedulers"

// schedulerSlots is how many tasks each scheduler may run at once.
const schedulerSlots = 4

// scheduler is one node that runs "/bin/echo x".
type scheduler interface {
	// echo submits tasks with the scheduler's command line, and returns when all have succeeded.
	echo(ctx context.Context, tasks int) error
	close() error
}

// runSchedulers uses a network namespace with only a loopback, because Nomad looks
// for clouds and for Consul unless it is told not to.
func runSchedulers(ctx context.Context, b *bench) error {
	return b.inChild(ctx, schedulersInside, schedulersInside, func(cmd *exec.Cmd) error {
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
		return nil
	})
}

func (b *bench) measureSchedulers(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 12*time.Minute)
	defer cancel()
	// With no address but 127.0.0.1, glibc resolves nothing for Slurm.
	if _, err := program(ctx, "sh", "-ec", "ip link set lo up; ip address add 127.0.0.2/8 dev lo"); err != nil {
		return err
	}
	lone, array := 9, 100
	if b.quick {
		lone, array = 2, 8
	}
	for _, s := range []struct {
		id, name string
		start    func(context.Context) (scheduler, error)
	}{{"holdfast", "holdfast", b.startHoldfastScheduler}, {"slurm", "Slurm", startSlurm}, {"nomad", "Nomad", startNomad}} {
		loneID, arrayID := "lone/"+s.id, "short-array/"+s.id
		b.set.Define(
			figures.Figure{ID: loneID, What: "a lone task on " + s.name, Unit: "ms", Stat: figures.Median},
			figures.Figure{ID: arrayID, What: fmt.Sprintf("%d tasks on %s", array, s.name), Unit: "ms", Stat: figures.Median},
		)
		running, err := s.start(ctx)
		if err != nil {
			return fmt.Errorf("start %s: %w", s.name, err)
		}
		err = running.echo(ctx, 1) // the first task warms the host
		for i := 0; i < lone && err == nil; i++ {
			err = b.timeEcho(ctx, running, loneID, 1)
		}
		for i := 0; i < b.repeat && err == nil; i++ {
			err = b.timeEcho(ctx, running, arrayID, array)
		}
		if err := errors.Join(err, running.close()); err != nil {
			return fmt.Errorf("%s: %w", s.name, err)
		}
	}
	return nil
}

func (b *bench) timeEcho(ctx context.Context, s scheduler, figure string, tasks int) error {
	begun := time.Now()
	if err := s.echo(ctx, tasks); err != nil {
		return err
	}
	return b.set.Add(figure, time.Since(begun).Seconds()*1000)
}

type holdfastScheduler struct {
	*bench
	cluster *cluster.Cluster
}

func (b *bench) startHoldfastScheduler(ctx context.Context) (scheduler, error) {
	c, err := b.start(ctx, true, func(o *cluster.Options) {
		o.Nodes = 1
		o.Env = append(o.Env, fmt.Sprintf("HOLDFAST_CPU_MILLIS=%d", schedulerSlots*500))
	})
	return holdfastScheduler{b, c}, err
}

func (h holdfastScheduler) echo(ctx context.Context, tasks int) error {
	c := h.cluster
	if tasks > 1 {
		_, err := h.echoArray(ctx, c, tasks, 1)
		return err
	}
	_, err := timeEchoes(ctx, 1, "env", "HOLDFAST_TOKEN="+c.AdminToken, h.binary, "run", "--addr", c.Nodes[0].Addr, "--ca-pin", c.CAPin, "--", "/bin/echo", "x")
	return err
}

func (h holdfastScheduler) close() error { return stop(h.cluster, folder(h.cluster)) }

// peerUser runs the other schedulers, so that they can change nothing on the host.
const peerUser = 65534

// peerPace is how often a peer is asked whether its tasks are done.
var peerPace = poll.Pace{Min: 5 * time.Millisecond, Max: 50 * time.Millisecond}

// peerNode is the directory and the daemons of another scheduler.
type peerNode struct {
	dir     string
	env     []string
	daemons []*proc.Process
}

func newPeerNode() (*peerNode, error) {
	dir, err := os.MkdirTemp("", "hfpeer-")
	if err != nil {
		return nil, err
	}
	return &peerNode{dir: dir}, os.Chown(dir, peerUser, peerUser)
}

func (p *peerNode) command(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = p.dir
	cmd.Env = append([]string{"PATH=/usr/bin:/bin:/usr/sbin:/sbin", "HOME=" + p.dir}, p.env...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: peerUser, Gid: peerUser}}
	return cmd
}

func (p *peerNode) run(ctx context.Context, name string, args ...string) (string, error) {
	out, err := p.command(ctx, name, args...).CombinedOutput()
	if err != nil {
		return "", fmt.Errorf("%s: %w\n%s", name, err, out)
	}
	return string(out), nil
}

func (p *peerNode) serve(name string, args ...string) error {
	daemon, err := proc.Start(p.command(context.Background(), name, args...))
	if err == nil {
		p.daemons = append(p.daemons, daemon)
	}
	return err
}

// awaitReady adds the daemons' logs to its error.
func (p *peerNode) awaitReady(ctx context.Context, ready func() error) error {
	ctx, cancel := context.WithTimeout(ctx, 40*time.Second)
	defer cancel()
	err := peerPace.For(ctx, "its node", ready)
	if err == nil {
		return nil
	}
	for _, daemon := range p.daemons {
		err = fmt.Errorf("%w\n%s", err, daemon.Output())
	}
	return err
}

func (p *peerNode) close() error {
	var err error
	for _, daemon := range p.daemons {
		err = errors.Join(err, daemon.Kill())
	}
	return errors.Join(err, os.RemoveAll(p.dir))
}
