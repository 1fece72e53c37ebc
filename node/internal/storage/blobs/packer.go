package blobs

import (
	"context"
	"slices"
	"sync"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/lib/transfer"
)

// packDelay is how long outputs wait for others. Their batch goes on, so only their readers wait.
// Outside a batch, the caller ends the wait much sooner.
const packDelay = 250 * time.Millisecond

// SaveInPack stores the archive of an attempt's outputs together with others of its step on this
// node. It waits for them until awaited is closed, tries once, and reports whether the archive is
// durable and recorded. Otherwise the caller uses SaveOutputs, which repeats and explains a failure.
func SaveInPack(ctx context.Context, a *attempt.Attempt, archive []byte, awaited <-chan struct{}) bool {
	defer showProgress(a, client.WaitStoring, func() string { return "storing its outputs" })()
	send := func(list []smallOutputs, size int64) []attempt.Ref {
		release, err := a.Turn(ctx, transfer.Storing, size)
		if err != nil {
			return nil
		}
		defer release()
		recorded, err := sendPack.Try(ctx, a, size, list)
		if err != nil {
			a.Host.Log.Debug("could not store a pack, so its outputs go one by one", "task", a.Key.Task, "error", err)
			return nil
		}
		return recorded
	}
	return Feature.Of(a.Host).packer.save(ctx, a.Spec.Shape.Step, smallOutputs{a.Ref(), archive}, awaited, send)
}

// packer gathers a node's small outputs by step. The worker bounds how many attempts wait for it.
type packer struct {
	mu   sync.Mutex
	open map[fsm.StepRef]*openPack
}

type openPack struct {
	list     []smallOutputs
	size     int64
	due      time.Time
	done     chan struct{} // closed once recorded is set
	recorded []attempt.Ref
}

// save adds outputs to their step's pack. Whoever closes the pack sends it for all.
func (p *packer) save(ctx context.Context, step fsm.StepRef, own smallOutputs, awaited <-chan struct{}, send func([]smallOutputs, int64) []attempt.Ref) bool {
	pack, closed := p.add(step, own)
	if !closed {
		select {
		case <-pack.done:
		case <-time.After(time.Until(pack.due)):
		case <-awaited:
		}
		closed = p.close(step, pack)
	}
	if closed {
		if len(pack.list) > 1 { // a pack of one would only add a row
			pack.recorded = send(pack.list, pack.size)
		}
		close(pack.done)
	}
	select {
	case <-pack.done:
		return slices.Contains(pack.recorded, own.Ref)
	case <-ctx.Done():
		return false
	}
}

func (p *packer) add(step fsm.StepRef, own smallOutputs) (pack *openPack, closed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	pack = p.open[step]
	if pack == nil {
		pack = &openPack{due: time.Now().Add(packDelay), done: make(chan struct{})}
	}
	pack.list = append(pack.list, own)
	pack.size += int64(len(own.Data))
	if pack.size >= packBytes || len(pack.list) == packOutputs {
		delete(p.open, step)
		return pack, true
	}
	if p.open == nil {
		p.open = map[fsm.StepRef]*openPack{}
	}
	p.open[step] = pack
	return pack, false
}

// close reports whether the pack was still open.
func (p *packer) close(step fsm.StepRef, pack *openPack) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.open[step] != pack {
		return false
	}
	delete(p.open, step)
	return true
}
