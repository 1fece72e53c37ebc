package workload

import (
	"context"
	"fmt"
	"slices"
	"time"

	"holdfast/chaos/history"
	"holdfast/client"
)

// sweepPage is how many tasks one page of the sweep has.
const sweepPage = 500

// sweeper reads every task back with strong lists, page after page as the tasks
// come. A page is read again in every sweep until one begins after all calls about
// its tasks have ended: only what is read after its acknowledgement tells that it is
// not lost, and by the end of a long run the cluster has forgotten it. For the same
// reason a page is read until its tasks have ended. It belongs to one goroutine at a
// time.
type sweeper struct {
	l *Load
	s *session
	// read is where the pages end whose calls have all ended, and young are the
	// ends of the whole pages after it.
	read  mark
	young []mark
	// busy are the beginnings of the pages before read that have a task whose end was
	// not seen yet. They are read one by one, as a long task must not keep all later
	// pages young.
	busy []mark
}

// mark is where a page ends; the zero one is before the first.
type mark struct {
	cursor string
	number uint64    // of the page's last task
	since  time.Time // when the page was first found whole
	ended  bool      // whether all of its tasks had ended then
}

func newSweeper(l *Load) (*sweeper, error) {
	s, err := l.newSession(sweeperProcess, l.from(len(l.cfg.Nodes)-1), maxTries, 5*time.Second, 20*time.Second)
	if err != nil {
		return nil, err
	}
	return &sweeper{l: l, s: s}, nil
}

func (w *sweeper) run(ctx context.Context) {
	calls := context.WithoutCancel(ctx)
	every(ctx, w.l.cfg.SweepEvery, func() { w.sweep(ctx, calls) })
}

// sweep reads on until ctx ends or a page is not whole; calls is for the reads.
func (w *sweeper) sweep(ctx, calls context.Context) {
	began := time.Now()
	w.busy = slices.DeleteFunc(w.busy, func(after mark) bool {
		if ctx.Err() != nil {
			return false
		}
		end, _ := w.page(calls, after)
		return end.ended
	})
	at := w.read
	for i := 0; ctx.Err() == nil; i++ {
		end, whole := w.page(calls, at)
		if !whole {
			return
		}
		if i == len(w.young) {
			w.young = append(w.young, end)
		}
		if at = w.young[i]; began.Sub(at.since) > w.l.cfg.Give {
			if !end.ended {
				w.busy = append(w.busy, w.read)
			}
			w.read, w.young = at, w.young[1:]
			i--
		}
	}
}

// page reads the page after one and tells where it ends, if it is whole.
func (w *sweeper) page(ctx context.Context, after mark) (mark, bool) {
	f := client.ListFilter{Limit: sweepPage, Cursor: after.cursor}
	list, number := w.s.page(ctx, f, w.l.cfg.Nodes[0].Name, after.number, true)
	if list == nil || list.Cursor == "" {
		return mark{}, false
	}
	ended := !slices.ContainsFunc(list.Tasks, func(t client.Task) bool { return !t.Terminal() })
	return mark{list.Cursor, number, time.Now(), ended}, true
}

// Settle is Ended, and then Compare.
func (l *Load) Settle(ctx context.Context) error {
	if err := l.Ended(ctx); err != nil {
		return err
	}
	return l.Compare(ctx)
}

// Ended waits until every task of the run has ended, and reads all of them back.
// The load must be over. What did not come about is an error, and in the history.
func (l *Load) Ended(ctx context.Context) error {
	if err := l.sweep.settle(ctx); err != nil {
		return fmt.Errorf("settle: %w", err)
	}
	return nil
}

// sharedPatience bounds the wait for equal states where others write as well: their
// writes may never pause, and each look takes the nodes' time.
const sharedPatience = 10 * time.Second

// Compare asks every node for the hash of its state until all have told it at the
// same index, which may never come about where others write as well.
func (l *Load) Compare(ctx context.Context) error {
	if l.cfg.Shared {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, sharedPatience)
		defer cancel()
	}
	if err := l.agree(ctx); err != nil {
		return fmt.Errorf("settle: %w", err)
	}
	return nil
}

func (w *sweeper) settle(ctx context.Context) error {
	var err error
	for err == nil {
		left := w.left(ctx)
		if left == 0 {
			break
		}
		err = pause(ctx, 200*time.Millisecond, fmt.Sprintf("%d tasks and more have not ended", left))
	}
	// All that the cluster remembers, whatever has ended.
	w.read, w.young, w.busy = mark{}, nil, nil
	calls := context.WithoutCancel(ctx)
	w.sweep(calls, calls)
	return err
}

// left is how many tasks of the first page of those that have not ended there
// are; -1 is not known.
func (w *sweeper) left(ctx context.Context) int {
	f := client.ListFilter{States: []string{"queued", "running"}, Limit: 50}
	list, _ := w.s.page(ctx, f, w.l.cfg.Nodes[0].Name, 0, false)
	if list == nil {
		return -1
	}
	return len(list.Tasks)
}

// agree has every node tell the hash of its state at one index.
func (l *Load) agree(ctx context.Context) error {
	samplers := make([]*sampler, len(l.cfg.Nodes))
	for i := range samplers {
		var err error
		if samplers[i], err = l.newSampler(i); err != nil {
			return err
		}
		defer samplers[i].close()
	}
	for {
		told := map[uint64]int{}
		for _, s := range samplers {
			if index, ok := s.hash(ctx); ok {
				told[index]++
			}
		}
		for _, n := range told {
			if n == len(samplers) {
				return l.rest(ctx, samplers)
			}
		}
		if err := pause(ctx, 200*time.Millisecond, "the nodes do not tell the hash of their states at one index"); err != nil {
			return err
		}
	}
}

// A node keeps for a moment what the next task would need. So its host is looked
// at several times; the least that it held is what it cannot let go of.
const (
	restLooks = 8
	restPause = 500 * time.Millisecond
)

func (l *Load) rest(ctx context.Context, samplers []*sampler) error {
	if l.cfg.Host == nil {
		return nil // nobody can look
	}
	for range restLooks + int(l.cfg.ExtraRest/restPause) {
		if err := pause(ctx, restPause, "the nodes' hosts were not looked at to the end"); err != nil {
			return err
		}
		for _, s := range samplers {
			s.host(ctx)
		}
	}
	return nil
}

// pause waits a moment, or says what it waited for when ctx ends.
func pause(ctx context.Context, d time.Duration, what string) error {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%s: %w", what, context.Cause(ctx))
	}
}

// Phase enters a phase in the history.
func (l *Load) Phase(p history.Phase) { l.cfg.Writer.Add(history.Event{Kind: history.Enter, Phase: p}) }
