package worker_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/fsm"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/framework/worker/protocol"
	"holdfast/node/internal/framework/worker/workertest"
)

// assignStep sends the first attempts of some tasks of one step. With a ticket they are early.
func (l *leader) assignStep(ticket uint64, first, last fsm.TaskID) {
	l.t.Helper()
	spec, err := fsm.Marshal(fsm.Spec{Command: []string{"true"}, Shape: fsm.Shape{CPUMillis: 100, Step: fsm.StepRef{Job: 1}, LostAfter: time.Hour}})
	if err != nil {
		l.t.Fatal(err)
	}
	var assign protocol.Assign
	for id := first; id <= last; id++ {
		assign.Items = append(assign.Items, protocol.Assignment{Key: key(id, 1), Spec: spec, Ticket: ticket})
	}
	l.say(&assign)
	synctest.Wait()
}

// beginArray has task 1 run, and those up to last wait with ticket 7.
func (l *leader) beginArray(last fsm.TaskID) {
	l.accept()
	l.welcome()
	l.assignStep(0, 1, 1)
	l.assignStep(7, 2, last)
}

// wantReport expects a report whose ends are like t1, t1>t2 with a successor, or t1@7 with a ticket.
func (l *leader) wantReport(after time.Duration, want ...string) *protocol.Report {
	l.t.Helper()
	began := time.Now()
	r := l.report(time.Minute)
	var got []string
	for _, e := range r.Reports {
		text := e.Task.String()
		if e.Next != 0 {
			text += ">" + e.Next.String()
		}
		if e.Ticket != 0 {
			text += fmt.Sprint("@", e.Ticket)
		}
		got = append(got, text)
	}
	if took := time.Since(began); !slices.Equal(got, want) || took != after {
		l.t.Fatalf("reported %v after %v, want %v after %v", got, took, want, after)
	}
	return r
}

func (l *leader) answer(r *protocol.Report) {
	l.say(&protocol.Reported{Seq: r.Seq})
	synctest.Wait()
}

// runsMillis gives tasks their milliseconds, from task 1 on. The last applies to all later ones, and a negative one fails.
func runsMillis(millis ...time.Duration) scripts {
	return func(k protocol.Key) workertest.Script {
		runs := millis[min(int(k.Task), len(millis))-1] * time.Millisecond
		script := workertest.Script{Runs: runs.Abs(), Exit: worker.Exit{Reason: fsm.EndExit}}
		if runs < 0 {
			script.Exit.Code = 1
		}
		return script
	}
}

func TestEarlyAttemptsTakeTurnsAndShareReports(t *testing.T) {
	play(t, runsMillis(30), func(t *testing.T, l *leader) {
		l.beginArray(9)
		l.answer(l.wantReport(100*time.Millisecond, "t1>t4", "t2", "t3"))
		l.answer(l.wantReport(80*time.Millisecond, "t4>t7", "t5", "t6")) // it is running out of them
	})
}

func TestEarlyAttemptsGoBackBehindASlowOne(t *testing.T) {
	play(t, runsMillis(10, 5000, 10), func(t *testing.T, l *leader) {
		l.beginArray(5)
		l.answer(l.wantReport(100*time.Millisecond, "t1>t2"))
		returned := l.wantReport(200*time.Millisecond, "t3@7", "t4@7", "t5@7")
		l.assignStep(7, 3, 3)
		l.assignStep(0, 4, 4)
		l.answer(returned)
		l.answer(l.wantReport(10*time.Millisecond, "t4"))
		l.wantReport(4700*time.Millisecond, "t2")
	})
}

func TestEarlyAttemptsDoNotKeepTheirReservationForLong(t *testing.T) {
	play(t, runsMillis(70), func(t *testing.T, l *leader) {
		l.beginArray(20)
		if last := l.results(20)[19]; last.Task != 15 {
			t.Errorf("the last end is that of %s, want t15, which began within a second", last.Task)
		}
	})
}

func TestFailureReturnsEarlyAttempts(t *testing.T) {
	play(t, runsMillis(10, -10, 10), func(t *testing.T, l *leader) {
		l.beginArray(4)
		failure := l.wantReport(20*time.Millisecond, "t1", "t3@7", "t4@7", "t2")
		l.assignStep(8, 5, 5)
		l.answer(failure)
		l.wantReport(0, "t5@8")
	})
}

func TestReportedReservationStartsNoEarlyAttempt(t *testing.T) {
	play(t, runsMillis(10), func(t *testing.T, l *leader) {
		l.accept()
		l.welcome()
		l.assignStep(0, 1, 1)
		freed := l.wantReport(10*time.Millisecond, "t1")
		l.assignStep(7, 2, 2)
		l.answer(freed)
		l.wantReport(100*time.Millisecond, "t2@7")
	})
}

// An update of its job can give a task other limits than its siblings have.
func TestEarlyAttemptTakesNoSmallerReservation(t *testing.T) {
	larger, err := fsm.Marshal(fsm.Spec{Command: []string{"true"}, Shape: fsm.Shape{CPUMillis: 200, Step: fsm.StepRef{Job: 1}}})
	if err != nil {
		t.Fatal(err)
	}
	play(t, runsMillis(10), func(t *testing.T, l *leader) {
		l.accept()
		l.welcome()
		l.assignStep(0, 1, 1)
		l.say(&protocol.Assign{Items: []protocol.Assignment{{Key: key(2, 1), Spec: larger, Ticket: 7}}})
		l.answer(l.wantReport(10*time.Millisecond, "t1"))
		l.wantReport(90*time.Millisecond, "t2@7")
	})
}

func TestNextSessionHearsOfTheSameSuccessor(t *testing.T) {
	play(t, runsMillis(10, 150, 5000), func(t *testing.T, l *leader) {
		l.beginArray(5)
		l.wantReport(100*time.Millisecond, "t1>t2")
		time.Sleep(350 * time.Millisecond)
		l.w.LeaderChanged()
		hello := l.accept()
		if !slices.Equal(hello.Early, []protocol.Key{key(3, 1)}) || len(hello.Attempts) != 3 {
			t.Fatalf("the worker holds %v, of which %v are early", hello.Attempts, hello.Early)
		}
		l.welcome()
		l.wantReport(0, "t1>t2", "t2>t3", "t4@7", "t5@7")
	})
}

func TestEarlyAttemptHasNoExtensionUntilItIsConfirmed(t *testing.T) {
	for _, confirmed := range []bool{false, true} {
		play(t, runsMillis(10, 3_600_000), func(t *testing.T, l *leader) {
			l.beginArray(2)
			l.answer(l.wantReport(10*time.Millisecond, "t1>t2"))
			if confirmed {
				l.assignStep(0, 2, 2)
			}
			l.say(&protocol.Renewed{Seq: (<-l.in).(*protocol.Renew).Seq})
			time.Sleep(2 * simLease)
			if runs := l.exec.Book.IsLive(key(2, 1)); runs != confirmed {
				t.Errorf("confirmed is %t, and without a lease it runs: %t", confirmed, runs)
			}
		})
	}
}

func TestEarlyAttemptStartsWhileOutputsAreStored(t *testing.T) {
	script := func(protocol.Key) workertest.Script {
		s := delivers(func(context.Context, *worker.Exit, <-chan struct{}) { time.Sleep(70 * time.Millisecond) })
		s.Runs = 30 * time.Millisecond
		return s
	}
	play(t, script, func(t *testing.T, l *leader) {
		l.beginArray(9)
		l.answer(l.wantReport(105*time.Millisecond, "t1>t4")) // it waits 5 ms for its siblings
		l.wantReport(30*time.Millisecond, "t2")
		time.Sleep(time.Minute) // until the deliveries have ended
	})
}

type persisted struct {
	workertest.Outputs
	tasks chan fsm.TaskID
}

func (p persisted) Persist(task fsm.TaskID, _ uint32) { p.tasks <- task }

func TestOutputIsPersistedUnlessASuccessCounts(t *testing.T) {
	outputs := persisted{tasks: make(chan fsm.TaskID, 10)}
	build := func(cfg worker.Config, e *workertest.Executor) *worker.Worker {
		cfg.Executor, cfg.Outputs = e, outputs
		return worker.New(cfg)
	}
	playWorker(t, build, runsMillis(10, 10, 10, -10), func(t *testing.T, l *leader) {
		l.accept()
		l.welcome()
		for id := fsm.TaskID(1); id <= 4; id++ {
			l.assignStep(0, id, id)
			r := l.report(time.Minute)
			if id == 2 {
				l.say(&protocol.Revoke{Items: []protocol.Revocation{{Key: key(2, 1)}}})
			}
			l.answer(r)
		}
		l.say(&protocol.Revoke{Items: []protocol.Revocation{{Key: key(3, 1)}}})
		synctest.Wait()
	})
	close(outputs.tasks)
	var got []fsm.TaskID
	for id := range outputs.tasks {
		got = append(got, id)
	}
	if !slices.Equal(got, []fsm.TaskID{2, 4, 3}) {
		t.Errorf("persisted %v, want the cancelled and the failed ones", got)
	}
}
