package hostmounts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/attempt"
	"holdfast/node/internal/feature"
	"holdfast/node/worker"
)

// watchEvery is how often the mounts of a running attempt are probed.
const watchEvery = 2 * time.Second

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

// watch lets an attempt say that a mount has hung since it started.
func (p *Prober) watch(a *attempt.Attempt, mounts []mount) {
	var hung atomic.Pointer[string]
	hung.Store(new(""))
	ctx, cancel := context.WithCancel(context.Background())
	a.Defer(cancel)
	a.Defer(a.Show(func(status *attempt.Status) { status.Waiting = cmp.Or(*hung.Load(), status.Waiting) }))
	a.OnFinish(func(_ context.Context, exit *worker.Exit) {
		succeeded := exit.Reason == fsm.EndExit && exit.Code == 0
		if why := *hung.Load(); why != "" && !succeeded {
			exit.Message = strings.TrimPrefix(exit.Message+"; "+why, "; ")
		}
	})
	go func() {
		for {
			select {
			case <-time.After(watchEvery):
			case <-ctx.Done():
				return
			}
			why := ""
			if err := p.checkAll(ctx, mounts, a.Spec.Mounts); errors.Is(err, errHung) {
				why = err.Error()
			}
			hung.Store(&why)
		}
	}()
}
