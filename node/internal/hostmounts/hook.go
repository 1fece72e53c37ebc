package hostmounts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"holdfast/client/poll"
	"holdfast/fsm"
	"holdfast/node/internal/attempt"
	"holdfast/node/internal/feature"
	"holdfast/node/worker"
)

const (
	// watchEvery is how often the mounts of a running attempt are probed.
	watchEvery = 2 * time.Second
	// awaitEvery is the same while something waits for them.
	awaitEvery = 100 * time.Millisecond
)

// Feature is a node's Prober.
var Feature = feature.DefineEverywhere(func(h *feature.Host) (*Prober, error) { return newProber(h.Outcomes), nil })

// Hook postpones an attempt whose host mounts do not respond, and watches those of one that starts.
func Hook(ctx context.Context, a *attempt.Attempt) error {
	if a.Host == nil || len(a.Spec.Mounts) == 0 {
		return nil
	}
	p := Feature.Of(a.Host)
	mounts := hostMounts()
	err := p.checkAll(ctx, mounts, a.Spec.Mounts)
	if errors.Is(err, errHung) {
		return a.Postpone(ctx, err)
	}
	if err == nil {
		p.watch(a, mounts)
	}
	return err
}

func (p *Prober) checkAll(ctx context.Context, mounts []mount, granted []fsm.Mount) error {
	for _, g := range granted {
		if err := p.check(ctx, mountOf(g.Source, mounts), g.Source); err != nil {
			return fmt.Errorf("the file system of its mount %s %w", g.Source, err)
		}
	}
	return nil
}

// watcher is an attempt.Mounts.
type watcher struct {
	check func(context.Context) error
	hung  atomic.Value // a string
}

func (w *watcher) Hung() string {
	why, _ := w.hung.Load().(string)
	return why
}

func (w *watcher) Await(ctx context.Context) error {
	// A check is short, and one that was interrupted would name nothing.
	return poll.Pace{Min: awaitEvery}.Until(ctx, func() error { return w.check(context.WithoutCancel(ctx)) })
}

func (w *watcher) run(ctx context.Context) {
	for {
		select {
		case <-time.After(watchEvery):
		case <-ctx.Done():
			return
		}
		why := ""
		if err := w.check(ctx); errors.Is(err, errHung) {
			why = err.Error()
		}
		w.hung.Store(why)
	}
}

// watch lets an attempt say that a mount has hung since it started.
func (p *Prober) watch(a *attempt.Attempt, mounts []mount) {
	w := &watcher{check: func(ctx context.Context) error { return p.checkAll(ctx, mounts, a.Spec.Mounts) }}
	a.Mounts = w
	ctx, cancel := context.WithCancel(context.Background())
	a.Defer(cancel)
	a.Defer(a.Show(func(status *attempt.Status) { status.Waiting = cmp.Or(w.Hung(), status.Waiting) }))
	a.OnFinish(func(_ context.Context, exit *worker.Exit) {
		succeeded := exit.Reason == fsm.EndExit && exit.Code == 0
		if why := w.Hung(); why != "" && !succeeded {
			exit.Message = strings.TrimPrefix(exit.Message+"; "+why, "; ")
		}
	})
	go w.run(ctx)
}
