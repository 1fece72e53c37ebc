package diskwatch

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/jpillora/backoff"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/units"
	"holdfast/node/internal/lib/diskspace"
)

const (
	diskPoll    = 2 * time.Second
	diskMinGap  = 100 * time.Millisecond // between two measurements, however many writes are refused
	diskResend  = time.Minute            // without a change, for a new leader
	diskRealert = time.Hour
)

// Reporter measures a node's disk.
type Reporter struct {
	Node   fsm.NodeID
	Budget *diskspace.Budget
	// Memory returns what the node offers, and the part of it that other programs use.
	Memory func() (offered, taken int64)
	Send   func(context.Context, fsm.NodeDisk) error // to the leader's Recorder
}

// Run keeps caches out of the space that the node needs, and tells the leader
// what is left of the disk and of the host's memory.
func (r *Reporter) Run(ctx context.Context) {
	var told fsm.NodeDisk
	var resendAt time.Time
	retries := backoff.Backoff{Min: diskMinGap, Max: diskResend}
	for {
		pause := diskPoll
		if u, ok := r.Budget.Measure(); ok {
			d := fsm.NodeDisk{Node: r.Node, TotalBytes: u.TotalBytes, FreeBytes: u.FreeBytes, TaskBytes: u.TaskBytes, Low: u.Low, Full: u.Full}
			offered, taken := r.Memory()
			d.TakenMemoryBytes = takenToReport(told.TakenMemoryBytes, taken, offered)
			changed := diskChanged(told, d)
			if changed {
				retries.Reset()
			}
			if changed || time.Now().After(resendAt) {
				resend := diskResend
				if err := r.Send(ctx, d); err != nil {
					resend = retries.Duration()
				}
				told = d
				resendAt = time.Now().Add(resend)
				pause = min(pause, resend)
			}
		}
		select {
		case <-time.After(pause):
		case <-r.Budget.Refused():
			time.Sleep(diskMinGap)
		case <-ctx.Done():
			return
		}
	}
}

// diskChanged reports whether a difference is worth a Raft entry.
func diskChanged(a, b fsm.NodeDisk) bool {
	far := func(x, y int64) bool { return max(x-y, y-x) > max(4<<20, min(x, y)/20) }
	return a.Node != b.Node || a.Low != b.Low || a.Full != b.Full || a.TakenMemoryBytes != b.TakenMemoryBytes ||
		far(a.TaskBytes, b.TaskBytes) || far(a.FreeBytes, b.FreeBytes)
}

// Recorder is the leader's part.
type Recorder struct {
	State  *fsm.State
	Commit func(ctx context.Context, kind fsm.CommandType, body any) error
	Emit   func(client.Event)
	Now    func() time.Time

	alerts diskAlerts
}

// Record commits a report if it is news, and raises the event of a low disk.
func (r *Recorder) Record(ctx context.Context, d fsm.NodeDisk) error {
	if d.Low && r.alerts.due(d, r.Now()) {
		v, _ := r.State.Node(d.Node)
		detail := fmt.Sprintf("%s of %s free", units.FormatSize(d.FreeBytes), units.FormatSize(d.TotalBytes))
		if d.Full {
			detail = "the disk is full"
		}
		r.Emit(client.Event{
			Type: "disk.low", Severity: client.SeverityWarning, Principal: "node:" + string(d.Node), Target: cmp.Or(v.Name, string(d.Node)), Detail: detail,
		})
	}
	if old, _ := fsm.NodeDisks.Get(r.State, string(d.Node)); !diskChanged(old, d) {
		return nil
	}
	return r.Commit(ctx, fsm.CmdSetNodeDisk, d)
}

// diskAlerts limits the events about a node to one for a low and one for a full disk
// in each diskRealert.
type diskAlerts struct {
	mu   sync.Mutex
	last map[fsm.NodeDisk]time.Time // by Node and Full
}

func (a *diskAlerts) due(d fsm.NodeDisk, now time.Time) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	key := fsm.NodeDisk{Node: d.Node, Full: d.Full}
	if now.Sub(a.last[key]) < diskRealert {
		return false
	}
	if a.last == nil {
		a.last = map[fsm.NodeDisk]time.Time{}
	}
	a.last[key] = now
	return true
}

// takenToReport moves in steps of a sixteenth of the offer, because each change is a Raft entry.
func takenToReport(reported, taken, offer int64) int64 {
	step := max(offer/16, 1)
	if max(taken-reported, reported-taken) < step*2/3 {
		return reported
	}
	return (taken + step/2) / step * step
}
