package hostmounts

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/poll"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/worker"
)

// watchEvery is how often the mounts of a running attempt are probed.
const watchEvery = 2 * time.Second

// awaitPace is the same while something waits for them.
var awaitPace = poll.Pace{Min: 100 * time.Millisecond}

// Feature is a node's Prober.
var Feature = feature.DefineEverywhere(func(h *feature.Host) (*Prober, error) {
	p := newProber(h.Outcomes)
	p.expected = &expected{fstab: "/etc/fstab", record: filepath.Join(h.DataDir, recordFile), outcomes: h.Outcomes}
	h.RPC.Handle(methodHasPaths, p.answerHasPaths)
	h.Go(func(ctx context.Context) { p.expected.run(ctx, func() []string { return h.Offer().Files.Paths() }) })
	return p, nil
})

// Hook waits for an attempt's host mounts to respond, postpones it if they are not mounted or only other nodes have
// them, and watches those of one that starts.
func Hook(ctx context.Context, a *attempt.Attempt) error {
	if a.Host == nil || len(a.Spec.Mounts) == 0 {
		return nil
	}
	p := Feature.Of(a.Host)
	mounts := hostMounts()
	if _, err := p.expected.require(hostPaths(a.Spec), mounts); err != nil {
		return err
	}
	for _, granted := range a.Spec.Mounts {
		share := a.Depend(client.WaitMount, granted.Source)
		err := awaitPace.Until(ctx, func() error {
			err := p.checkAll(ctx, mounts, granted)
			if errors.Is(err, errHung) && share.Overdue(0) {
				return poll.Final(share.GiveUp(err.Error()))
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	if err := p.leaveToOthers(ctx, a); err != nil {
		return err
	}
	p.watch(a, mounts)
	explainUnseen(a, mounts)
	return nil
}

// mountError is a failed check of a mount.
type mountError struct {
	source string
	err    error
}

func (e *mountError) Error() string {
	return fmt.Sprintf("the file system of its mount %s %v", e.source, e.err)
}
func (e *mountError) Unwrap() error { return e.err }

func (p *Prober) checkAll(ctx context.Context, mounts []mount, granted ...fsm.Mount) error {
	for _, g := range granted {
		if err := p.check(ctx, mountOf(g.Source, mounts), g.Source); err != nil {
			return &mountError{g.Source, err}
		}
	}
	return nil
}

// watcher is an attempt.Mounts.
type watcher struct {
	check func(context.Context) error
	hung  atomic.Pointer[mountError]
}

func (w *watcher) Hung() string {
	if hung := w.hung.Load(); hung != nil {
		return hung.Error()
	}
	return ""
}

func (w *watcher) Await(ctx context.Context) error {
	// A check is short, and one that was interrupted would name nothing.
	return awaitPace.Until(ctx, func() error { return w.check(context.WithoutCancel(ctx)) })
}

func (w *watcher) run(ctx context.Context) {
	for {
		select {
		case <-time.After(watchEvery):
		case <-ctx.Done():
			return
		}
		var hung *mountError
		if err := w.check(ctx); errors.Is(err, errHung) {
			hung, _ = errors.AsType[*mountError](err)
		}
		w.hung.Store(hung)
	}
}

// watch lets an attempt say that a mount has hung since it started.
func (p *Prober) watch(a *attempt.Attempt, mounts []mount) {
	w := &watcher{check: func(ctx context.Context) error { return p.checkAll(ctx, mounts, a.Spec.Mounts...) }}
	a.Mounts = w
	ctx, cancel := context.WithCancel(context.Background())
	a.Defer(cancel)
	a.Defer(a.Show(func(status *attempt.Status) {
		if hung := w.hung.Load(); hung != nil {
			status.Wait(client.WaitMount, hung.source, hung.Error())
		}
	}))
	a.OnFinish(func(_ context.Context, exit *worker.Exit) {
		succeeded := exit.Reason == fsm.EndExit && exit.Code == 0
		if why := w.Hung(); why != "" && !succeeded {
			exit.Message = strings.TrimPrefix(exit.Message+"; "+why, "; ")
		}
	})
	go w.run(ctx)
}
