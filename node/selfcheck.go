package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"holdfast/client"
	"holdfast/node/internal/framework/selfcheck"
	"holdfast/node/internal/lib/selftest"
	"holdfast/node/internal/security/seal"
	"holdfast/sandbox"
)

// The more a probe costs, the rarer it is. An attempt that fails brings it forward.
const (
	diskProbeEvery    = 15 * time.Second
	sandboxProbeEvery = 2 * time.Minute
	volumeProbeEvery  = 5 * time.Minute
	gvisorProbeEvery  = 10 * time.Minute

	diskRetry    = 3 * time.Second
	sandboxRetry = 30 * time.Second
	gvisorRetry  = 5 * time.Minute // on some hosts it never works

	// diskProbeTimeout is longer than any pause of a disk that works.
	diskProbeTimeout = 30 * time.Second
)

var (
	// taskDirectories are the parts of the data directory that attempts write to.
	taskDirectories = []string{".", "outputs", "images", "image-downloads", "blob-cache", "workspaces"}
	// recordDirectories are those without which tasks still run.
	recordDirectories = []string{"audit", "events", "blobs", "snapshots"}
)

// probes are a node's self-checks. Only the checker's goroutine uses the fields.
type probes struct {
	n            *Node
	dataDir      fs.FileInfo // as it was at the start
	hadWritable  bool        // writable images have worked here
	needSnapshot bool        // in place of deleted ones
	keepAgent    sync.Once
	warnOnce     sync.Once
}

func (p *probes) all() []selfcheck.Probe {
	storage := []selfcheck.Probe{
		{Activity: selfcheck.Disk, Try: p.timedDisk, Every: diskProbeEvery, Retry: diskRetry, Timeout: diskProbeTimeout, Vital: true},
		{Activity: selfcheck.Records, Try: p.records, Every: diskProbeEvery, Retry: diskRetry, Timeout: diskProbeTimeout},
	}
	if p.n.doesWithoutSandboxes() {
		return storage
	}
	return append(storage, []selfcheck.Probe{
		{Activity: selfcheck.Sandboxes, Try: p.sandboxes, Every: sandboxProbeEvery, Retry: sandboxRetry, Timeout: proofPatience, Vital: true},
		{Activity: selfcheck.Volumes, Try: p.volumes, Every: volumeProbeEvery, Retry: sandboxRetry, Timeout: proofPatience},
		{Activity: selfcheck.GVisor, Try: p.gvisor, Every: gvisorProbeEvery, Retry: gvisorRetry, Timeout: proofPatience},
	}...)
}

// startSelfChecks closes n.proved once each probe has had its first turn.
func (n *Node) startSelfChecks() error {
	dataDir, err := os.Stat(n.cfg.Data)
	if err != nil {
		return err
	}
	p := &probes{n: n, dataDir: dataDir}
	n.checks = selfcheck.New(n.outcomes, n.log, p.all()...)
	// Beside the rest of the start, which waits for an election anyway; but not
	// while the state is read, which takes all that the processors can give.
	n.work.Go(func() {
		select {
		case <-n.grouped:
			n.checks.Run(n.ctx, func() { close(n.proved) })
		case <-n.ctx.Done():
			close(n.proved)
		}
	})
	n.work.Go(n.announceChanges)
	return nil
}

// announceChanges registers again when a probe or a reload has changed what this node offers.
func (n *Node) announceChanges() {
	for {
		select {
		case <-n.checks.Probed():
		case <-n.ctx.Done():
			return
		}
		announced := n.announced.Load()
		if announced == nil || offersTheSame(*announced, n.description()) {
			continue
		}
		if err := n.register(n.ctx); err != nil && n.ctx.Err() == nil {
			n.log.Warn("could not announce this node's abilities", "error", err)
		}
	}
}

func (p *probes) timedDisk(context.Context) error { return p.n.timeProbe(p.disk) }

func (p *probes) disk() error {
	data := p.n.cfg.Data
	current, err := os.Stat(data)
	if err != nil {
		return err
	}
	if !os.SameFile(current, p.dataDir) {
		return fmt.Errorf("%s was unmounted or replaced: put it back, or restart the node", data)
	}
	return p.unlessFull(selfcheck.TryWriting(data, taskDirectories...))
}

// unlessFull drops the error of a disk that is known to be full. That is a problem of its
// own, in which the node must go on saving and evicting what it holds.
func (p *probes) unlessFull(err error) error {
	if !errors.Is(err, syscall.ENOSPC) {
		return err
	}
	if usage, _ := p.n.disk.Measure(); usage.Full {
		return nil
	}
	return err
}

func (p *probes) records(ctx context.Context) error {
	return errors.Join(
		p.n.folder.checkKeys(),
		p.unlessFull(p.replaceDeletedSnapshots(ctx)),
		p.unlessFull(selfcheck.TryWriting(p.n.cfg.Data, recordDirectories...)),
		p.unlessFull(p.n.audit.Err()),
	)
}

// checkKeys looks for the files that a running node no longer reads, but needs to start again.
func (f folder) checkKeys() error {
	needed := []string{f.nodeCert(), f.caCert()}
	state, _, err := seal.Status(string(f))
	if state == client.SealUnsealed {
		needed = append(needed, f.nodeKey(), f.storeKey())
	}
	for _, name := range needed {
		_, missing := os.Stat(name)
		err = errors.Join(err, missing)
	}
	return err
}

// replaceDeletedSnapshots keeps a server able to restart: its log begins after a snapshot.
func (p *probes) replaceDeletedSnapshots(ctx context.Context) error {
	if p.n.workerOnly() {
		return nil
	}
	err := os.Mkdir(p.n.folder.path("snapshots"), 0o700)
	if err == nil {
		p.n.log.Warn("the directory of snapshots was deleted: taking a new one")
		p.needSnapshot = true
	} else if !errors.Is(err, fs.ErrExist) {
		return err
	}
	if !p.needSnapshot {
		return nil
	}
	err = p.n.group.Snapshot(ctx)
	p.needSnapshot = err != nil
	return err
}

// sandboxes tries to get out of a sandbox until that test has finished once. From then on
// it only starts one.
func (p *probes) sandboxes(ctx context.Context) error {
	n := p.n
	if err := n.sandbox.Check(); err != nil {
		return err
	}
	if n.isolates.Load() {
		return n.sandbox.TryStart(ctx)
	}
	err := selftest.Process.Run(fmt.Sprintf("%#v", n.cfg.Sandbox), func() error {
		_, err := n.sandbox.Prove(ctx)
		return err
	})
	n.isolates.Store(err == nil)
	return err
}

func (p *probes) volumes(ctx context.Context) error {
	missing := p.n.sandbox.TryVolumes(ctx, p.n.cfg.Data)
	if len(missing) == 0 {
		p.hadWritable = true
		return nil
	}
	hasDisk := !slices.ContainsFunc(missing, func(a sandbox.Ability) bool { return a.Name == sandbox.AbilityDisk })
	unsupported := hasDisk && !p.hadWritable // as on an older kernel
	if unsupported || p.n.offer.Load().capacity.CPUMillis <= 0 {
		p.warnOnce.Do(func() {
			a := missing[0]
			p.n.log.Warn("this node gets no tasks or workspaces that need a feature which it lacks", "feature", a.Name, "reason", a.Detail, "remedy", a.Remedy)
		})
		return nil
	}
	return errors.New(missing[0].Detail)
}

func (p *probes) gvisor(ctx context.Context) error {
	p.keepAgent.Do(p.n.keepEarlierAgent)
	if a := p.n.gvisor.Try(ctx, p.n.cfg.Data); !a.Available && a.Need != sandbox.NeedNote {
		return errors.New(a.Detail)
	}
	return nil
}
