package scheduler

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"holdfast/fsm"
)

// The naive leader commits a worker's report, sees that a place is free, and
// commits an assignment for it. Where tasks are short that is two rounds through
// the disks of a majority for each, and the place stands empty in between. So
// reports travel with the loop's next round: the plan counts on the places that
// they free, and the state, which applies them first, checks that as everything
// else. What arrives while a round is on its way shares the next one.

// maxJoined bounds the reports that share a round, in encoded bytes: a round
// must fit into one entry of the log. A longer one goes alone.
const maxJoined = 128 << 10

// joining are the reports that wait for the next round.
type joining struct {
	mu      sync.Mutex // leaf
	open    bool       // rounds follow each other without a pause
	waiting []*ends
	bytes   int
}

// ends is one worker's report.
type ends struct {
	report  fsm.Report
	command []byte
	done    chan outcome // capacity 1
}

type outcome struct {
	result fsm.Result
	err    error
}

// errAlone sends a report on its way without the loop.
var errAlone = errors.New("no round follows soon")

// Settle commits a worker's report, and what the room that it frees is good for.
// It returns the state's answer to the report.
func (l *Loop) Settle(ctx context.Context, report fsm.Report) (fsm.Result, error) {
	command, err := fsm.NewCommand(fsm.CmdReport, fsm.RequestID{}, "", report)
	if err != nil {
		return fsm.Result{}, fmt.Errorf("encode a report of node %s: %w", report.Node, err)
	}
	l.shun(&report)
	e := &ends{report: report, command: command, done: make(chan outcome, 1)}
	if l.joining.add(e) {
		l.Wake()
		select {
		case o := <-e.done:
			if !errors.Is(o.err, errAlone) {
				return o.result, o.err
			}
		case <-ctx.Done():
			return fsm.Result{}, ctx.Err()
		}
	}
	defer l.Wake() // it may have freed room without a change of any task
	results, err := l.cfg.Propose(ctx, [][]byte{command})
	if err == nil && len(results) != 1 {
		err = fmt.Errorf("%d results for one report", len(results))
	}
	if err != nil {
		return fsm.Result{}, fmt.Errorf("propose a report of node %s: %w", report.Node, err)
	}
	return results[0], nil
}

// add says whether the report goes with the next round.
func (j *joining) add(e *ends) bool {
	j.mu.Lock()
	defer j.mu.Unlock()
	if !j.open || j.bytes+len(e.command) > maxJoined {
		return false
	}
	j.waiting = append(j.waiting, e)
	j.bytes += len(e.command)
	return true
}

// now returns those that wait, and lets them wait.
func (j *joining) now() []*ends {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clone(j.waiting)
}

// take returns those that wait, for a round that begins.
func (j *joining) take() []*ends {
	j.mu.Lock()
	defer j.mu.Unlock()
	all := j.waiting
	j.waiting, j.bytes = nil, 0
	return all
}

// begin lets reports join; pause sends them on their own way, until begin.
func (j *joining) begin() {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.open = true
}

func (j *joining) pause() {
	j.mu.Lock()
	j.open = false
	j.mu.Unlock()
	settled(j.take(), nil, errAlone)
}

const (
	// gatherFor bounds how long reports wait for others to share their round, from
	// the beginning of the last one on. A round costs the nodes more processor time
	// than all else that they do for a short task.
	gatherFor = 10 * time.Millisecond
	// One in gatherPart of the attempts that run, or gatherMost, are enough to go:
	// shared by so many a round costs each of them little.
	gatherPart = 3
	gatherMost = 16
)

// tooFewReports says that reports are not yet worth a round, some time after the last one. Only
// where tasks wait for room do reports wait for each other: then it is the number of tasks that
// counts, and not how soon the result of one is known.
func tooFewReports(reports []*ends, view fsm.PlanView, since time.Duration) bool {
	running, busy, ended := 0, 0, 0
	for i := range view.Workers {
		running += view.Workers[i].Running
		busy += min(1, view.Workers[i].Running)
	}
	// A worker sends no report until its last is answered, so nothing more can come.
	if len(reports) >= busy {
		return false
	}
	if len(view.Claims) > 0 { // the report may be that of a victim
		return false
	}
	for _, e := range reports {
		ended += len(e.report.Reports)
	}
	return len(view.Classes) > 0 && since >= 0 && since < gatherFor && ended < min(gatherMost, (running+gatherPart-1)/gatherPart)
}

// gather waits for more reports, or for anything else.
func (l *Loop) gather(ctx context.Context, timer *time.Timer, since time.Duration) {
	timer.Reset(gatherFor - since)
	select {
	case <-ctx.Done():
	case <-l.wake:
	case <-timer.C:
	}
}

// settled passes the outcome of a round on.
func settled(all []*ends, results []fsm.Result, err error) {
	for i, e := range all {
		o := outcome{err: err}
		if err == nil {
			o.result = results[i]
		}
		e.done <- o
	}
}

// foresee returns the tasks whose reservations some reports free. Only successes
// count: the task of another end may come back, and before others.
func (l *Loop) foresee(reports []*ends) (ending []*fsm.TaskView) {
	for _, e := range reports {
		for i := range e.report.Reports {
			r := &e.report.Reports[i]
			if r.Result.Reason != fsm.EndExit || r.Result.ExitCode != 0 || r.Next != 0 {
				continue
			}
			t := l.running(e.report.Node, r)
			if t != nil && t.Shape.BatchSize == 0 && !t.Shape.Gang.Leads() { // the rest of a batch may keep the reservation, and a gang may have failed
				ending = append(ending, t)
			}
		}
	}
	return ending
}

// running returns the task whose attempt a report ends, or nil if that is superseded.
func (l *Loop) running(node fsm.NodeID, r *fsm.AttemptReport) *fsm.TaskView {
	t, ok := l.cfg.State.Task(r.Task)
	if !ok || t.State != fsm.Running || t.Attempt != r.Attempt || t.Node != node {
		return nil
	}
	return t
}
