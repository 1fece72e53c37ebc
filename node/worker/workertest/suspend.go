package workertest

import (
	"context"
	"io"
	"sync"
	"time"

	"holdfast/fsm"
	"holdfast/node/worker"
)

// Suspender is an Executor that freezes each script at its own deadline. A frozen one is not live in the Book.
type Suspender struct{ *Executor }

// NewDeadline implements worker.Suspender.
func (Suspender) NewDeadline(*fsm.Spec) worker.Deadline { return &deadline{} }

// Start begins a script.
func (s Suspender) Start(ctx context.Context, run worker.Run, stdout, stderr io.Writer) (worker.Sandbox, error) {
	sandbox, err := s.Executor.Start(ctx, run, stdout, stderr)
	if err != nil {
		return nil, err
	}
	d := run.Deadline.(*deadline)
	d.mu.Lock()
	d.process = sandbox.(*process)
	d.mu.Unlock()
	d.enforce()
	return sandbox, nil
}

type deadline struct {
	mu      sync.Mutex
	until   time.Time
	timer   *time.Timer
	process *process
}

func (*deadline) Suspends() bool { return true }

func (d *deadline) Set(until time.Time) {
	d.mu.Lock()
	d.until = until
	if d.timer != nil {
		d.timer.Stop()
	}
	d.timer = time.AfterFunc(time.Until(until), d.enforce)
	d.mu.Unlock()
	d.enforce()
}

func (d *deadline) enforce() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.process != nil {
		d.process.setFrozen(!time.Now().Before(d.until))
	}
}

func (p *process) setFrozen(frozen bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.over || frozen == !p.frozenAt.IsZero() {
		return
	}
	if frozen {
		p.frozenAt = time.Now()
		p.book.end(p.key)
		if !p.killed {
			p.timer.Stop()
		}
		return
	}
	p.endsAt = p.endsAt.Add(time.Since(p.frozenAt))
	p.frozenAt = time.Time{}
	p.book.resume(p.key)
	p.timer.Reset(time.Until(p.endsAt))
}
