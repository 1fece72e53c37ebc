package sandbox

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"holdfast/sandbox/internal/layout"
	"holdfast/sandbox/internal/linux"
)

// pool keeps inits ready beside the latency path. None of them has had a task.
//
// It holds as many as were asked for within one demandWindow lately, between
// Config.Warm and Config.WarmMax: a burst as large as the last one finds them
// ready, and a machine that runs a task now and then pays for few.
//
// The filler's goroutine starts with the first task, so that RemoveStale and a
// node that runs no tasks have none of it, and ends with Close. While nothing
// is asked for it has no timer to wake it.
type pool struct {
	rt     *Runtime
	inits  chan *initProcess
	kick   chan struct{}
	cancel context.CancelFunc
	done   chan struct{}
	dying  sync.WaitGroup // inits that are disposed of beside the latency path

	// spare holds one more init while tasks have secrets. It has SecretsFolder
	// mounted already, which takes a new root and longer than the rest of a start.
	spare chan *initProcess

	mu     sync.Mutex // leaf
	demand demand
	shape  Limits // of the next inits
}

const (
	// demandWindow is about the time in which the filler makes a few dozen inits
	// beside the tasks that took theirs.
	demandWindow = 100 * time.Millisecond
	// demandDecay is how often the demand is taken down where it fell. An init
	// that waits costs memory, one that is removed cost a start for nothing.
	demandDecay = 2 * time.Second
	// spareDecays of those without a task that has secrets remove the spare init.
	spareDecays = 3
	// refillPause keeps the filler out of the way of the task that just took a
	// init: side by side on two cores they slow each other down by half.
	refillPause = 5 * time.Millisecond
	// fillerBackoff bounds how often a failure is tried again and told.
	fillerBackoff = time.Second
)

// demand follows how many inits are asked for at a time. Its times are given,
// so that it can be tested without a clock.
type demand struct {
	least, most int
	want        int
	begin       time.Time // of the window
	taken       int       // in the window
	peak        int       // of the windows since the last relax
	spare       int       // relaxations until the spare init is no longer wanted
}

// take counts one start and returns how many inits to hold.
func (d *demand) take(now time.Time) int {
	if now.Sub(d.begin) > demandWindow {
		d.begin, d.taken = now, 0
	}
	d.taken++
	d.peak = max(d.peak, d.taken)
	d.want = min(d.most, max(d.least, d.want, d.peak))
	return d.want
}

// relax goes half the way down to what was asked for since the last call, and
// says whether there is a way left.
func (d *demand) relax() bool {
	low := min(d.most, max(d.least, d.peak))
	d.want = low + max(0, d.want-low)/2
	d.peak, d.spare = 0, max(0, d.spare-1)
	return d.raised()
}

// raised says whether more is wanted than an idle pool holds.
func (d *demand) raised() bool { return d.want > d.least || d.spare > 0 }

// newPool starts a filler.
func (r *Runtime) newPool(least, most int) *pool {
	ctx, cancel := context.WithCancel(context.Background()) // outlives any request; ended by close
	p := &pool{rt: r, inits: make(chan *initProcess, most), kick: make(chan struct{}, 1), cancel: cancel, done: make(chan struct{}),
		demand: demand{least: least, most: most, want: least}, shape: defaultShape, spare: make(chan *initProcess, 1)}
	go p.run(ctx)
	return p
}

func (p *pool) run(ctx context.Context) {
	defer close(p.done)
	calm := time.NewTimer(demandDecay)
	defer calm.Stop()
	running := true // calm is
	for made := 0; ; {
		select {
		case <-ctx.Done():
			return
		case <-p.kick:
		case <-calm.C:
			p.mu.Lock()
			running = p.demand.relax()
			p.mu.Unlock()
			if running {
				calm.Reset(demandDecay)
			}
		}
		if d := p.current(); !running && d.raised() {
			running = true
			calm.Reset(demandDecay)
		}
		p.trim()
		made = p.fill(ctx, made)
	}
}

func (p *pool) current() demand {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.demand
}

func (p *pool) wanted() int { return p.current().want }

// trim removes what is beyond the demand.
func (p *pool) trim() {
	if p.current().spare == 0 {
		select {
		case c := <-p.spare:
			c.dispose()
		default:
		}
	}
	for len(p.inits) > p.wanted() {
		select {
		case c := <-p.inits:
			c.dispose()
		default:
			return
		}
	}
}

// fill makes inits until there are enough. It returns how many were ever made.
func (p *pool) fill(ctx context.Context, made int) int {
	for {
		have, want := len(p.inits), p.wanted()
		spare := have >= want && len(p.spare) == 0 && p.current().spare > 0
		if have >= want && !spare || ctx.Err() != nil {
			return made
		}
		if 2*have >= want { // no hurry: let the task that took one get going
			if !linux.Sleep(ctx, refillPause) {
				return made
			}
		}
		made++
		// No ID has an underscore: the names of cold ones cannot meet these.
		c, err := p.rt.newInit(ctx, fmt.Sprintf("warm_%d", made), Spec{Limits: p.nextShape(), Owner: p.rt.networks.settled(), secretsLater: spare})
		if err != nil {
			if ctx.Err() == nil {
				p.rt.log.Warn("no warm sandbox; tasks start cold", "error", err)
				linux.Sleep(ctx, fillerBackoff)
			}
			return made // until the next start
		}
		ready := p.inits
		if spare {
			ready = p.spare
		}
		ready <- c // has room: nobody else sends
	}
}

// defaultShape is what inits are made for before the first task came.
var defaultShape = func() Limits {
	l, err := Limits{}.normalize()
	if err != nil {
		panic(err) // cannot happen: the defaults are valid
	}
	return l
}()

// leastShape is the least memory that an init is made with beforehand: a limit so
// small that its init fails is to fail its task, and not the pool.
const leastShape = 16 << 20

// shapeOf returns the limits to make inits with for more tasks like this one.
// What the node itself watches over, and what warm inits do not have, is not
// among them.
func shapeOf(l Limits) Limits {
	if l.MemoryBytes < leastShape {
		return defaultShape
	}
	return Limits{MemoryBytes: l.MemoryBytes, CPUMillis: l.CPUMillis, MaxCPUMillis: l.MaxCPUMillis, PIDs: l.PIDs, TmpBytes: l.TmpBytes}
}

func (p *pool) nextShape() Limits {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.shape
}

// wake has the filler look whether inits are missing.
func (p *pool) wake() {
	select {
	case p.kick <- struct{}{}:
	default:
	}
}

// suits says whether a warm init can become what the spec asks for. The Landlock
// rules are in force already: a writable folder must lie where they allow
// changes anyway. A rule holds for what is mounted below its folder, too.
func suits(spec Spec) bool {
	if spec.Limits.anyIO() {
		return false // its group may lack the controller
	}
	if spec.Limits.OpenFiles != 0 || spec.Limits.Watches != 0 {
		return false // its init has given up the right to change them
	}
	if spec.Network == NetworkNone {
		return false // lo is up, and cannot be taken down from outside without the rules
	}
	if slices.ContainsFunc(spec.Attachments, Attachment.Writable) {
		return false // its Landlock rules are in force
	}
	for _, m := range spec.Mounts {
		if m.HostUser != (User{}) {
			return false // its init has another user already
		}
		if m.Writable && !layout.InScratch(m.Target) {
			return false
		}
	}
	return spec.Scratch == nil || layout.InScratch(spec.Scratch.Target)
}

// take returns a warm init that suits the spec, or nil. Its caller wakes the
// filler when the task is on its way.
func (p *pool) take(spec Spec) *initProcess {
	if !suits(spec) {
		return nil
	}
	p.mu.Lock()
	p.demand.take(time.Now())
	p.shape = shapeOf(spec.Limits) // tasks come in kinds: the next is most often like the last
	// Other mounts may need yet another root, which would lack SecretsFolder.
	spare := len(spec.Secrets) > 0 && len(spec.Mounts)+len(spec.Attachments) == 0 && spec.Scratch == nil && spec.RootFS == "" && !spec.hasOwnCAs()
	if spare {
		p.demand.spare = spareDecays
	}
	p.mu.Unlock()
	if spare {
		if c := p.takeFrom(p.spare, spec.Owner); c != nil {
			return c
		}
	}
	return p.takeFrom(p.inits, spec.Owner)
}

func (p *pool) takeFrom(ready chan *initProcess, owner string) *initProcess {
	for {
		select {
		case c := <-ready:
			if c.waits() && (c.owner == "" || c.owner == owner) {
				return c
			}
			p.dying.Go(c.dispose) // something killed it, or it has the network of another owner
		default:
			return nil
		}
	}
}

// Stats counts the starts of tasks, and the sandboxes that are ready.
type Stats struct{ Warm, Cold, Reused, Ready uint64 }

// Stats says how the pool does.
func (r *Runtime) Stats() Stats {
	r.mu.Lock()
	p := r.pool
	r.mu.Unlock()
	s := Stats{Warm: r.warmStarts.Load(), Cold: r.coldStarts.Load(), Reused: r.reusedStarts.Load()}
	if p != nil {
		s.Ready = uint64(len(p.inits) + len(p.spare))
	}
	return s
}

// close ends the filler and removes the inits.
func (p *pool) close() {
	p.cancel()
	<-p.done
	for _, ready := range []chan *initProcess{p.inits, p.spare} {
		close(ready)
		for c := range ready {
			c.dispose()
		}
	}
	p.dying.Wait()
}
