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
	"holdfast/internal/poll"
)

// schedulersInside is the value of -netns for the process that compares the schedulers.
const schedulersInside = "schedulers"

// schedulerSlots are the numbers of tasks that each scheduler may run at once. Slurm and Nomad
// refill theirs about once a second, so a few slots alone would understate them.
var schedulerSlots = []int{4, 16, 100}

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
	if err := raiseLoopback(ctx); err != nil {
		return err
	}
	for _, slots := range schedulerSlots {
		if err := b.compareSchedulers(ctx, slots); err != nil {
			return fmt.Errorf("with %d slots: %w", slots, err)
		}
	}
	return nil
}

// raiseLoopback adds a second address, because with only 127.0.0.1, glibc resolves nothing for Slurm.
func raiseLoopback(ctx context.Context) error {
	_, err := program(ctx, "sh", "-ec", "ip link set lo up; ip address add 127.0.0.2/8 dev lo")
	return err
}

// compareSchedulers has the schedulers take turns. Only those with the fewest slots run lone tasks.
func (b *bench) compareSchedulers(ctx context.Context, slots int) (err error) {
	lone, array := 9, 100
	if b.quick {
		lone, array = 2, 8
	}
	if slots != schedulerSlots[0] {
		lone = 0
	}
	peers := []struct {
		id, name string
		start    func(ctx context.Context, slots int) (scheduler, error)
	}{{"holdfast", "holdfast", b.startHoldfastScheduler}, {"slurm", "Slurm", startSlurm}, {"nomad", "Nomad", startNomad}}
	var running []scheduler
	defer func() {
		for _, s := range running {
			err = errors.Join(err, s.close())
		}
	}()
	for _, peer := range peers {
		s, err := peer.start(ctx, slots)
		if err != nil {
			return fmt.Errorf("start %s: %w", peer.name, err)
		}
		running = append(running, s)
		if err := s.echo(ctx, 1); err != nil { // the first task warms the host
			return fmt.Errorf("%s: %w", peer.name, err)
		}
	}
	for round := range lone + b.repeat {
		for i, peer := range peers {
			tasks := 1
			figure := figures.Figure{ID: "lone/" + peer.id, What: "a lone task on " + peer.name, Unit: "ms", Stat: figures.Median}
			if round >= lone {
				tasks = array
				figure.ID = fmt.Sprintf("short-array/%s/%d", peer.id, slots)
				figure.What = fmt.Sprintf("%d tasks on %s with %d slots", array, peer.name, slots)
			}
			if round == 0 || round == lone {
				b.set.Define(figure)
			}
			if err := b.timeEcho(ctx, running[i], figure.ID, tasks); err != nil {
				return fmt.Errorf("%s: %w", peer.name, err)
			}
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

func (b *bench) startHoldfastScheduler(ctx context.Context, slots int) (scheduler, error) {
	c, err := b.start(ctx, true, func(o *cluster.Options) {
		o.Nodes = 1
		o.Env = append(o.Env, fmt.Sprintf("HOLDFAST_CPU_MILLIS=%d", slots*500), fmt.Sprintf("HOLDFAST_MEMORY_BYTES=%d", slots*512<<20))
	})
	return holdfastScheduler{b, c}, err
}

func (h holdfastScheduler) echo(ctx context.Context, tasks int) error {
	c := h.cluster
	if tasks > 1 {
		_, err := h.echoArray(ctx, c, tasks, 0)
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
	cmd.Env = append([]string{"PATH=/usr/bin:/bin:/usr/sbin:/sbin", "HOME=" + p.dir, "LANG=" + tasksLang}, p.env...)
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
