package slurmjob

import (
	"context"
	"errors"
	"fmt"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/fsm"
	"holdfast/internal/slurm/stepd"
	"holdfast/node/internal/lib/rpc"
)

// stepLog stands for the servers.
type stepLog struct {
	failures chan error // each fails one call
	calls    int
	summary  fsm.SrunSummary
	steps    []fsm.SrunStep
}

// startRecorder returns the supervisor's output, and a function that ends the attempt and waits for the recorder.
func startRecorder(t *testing.T, log *stepLog) (output io.Writer, end func()) {
	r := newStepRecorder(func(_ context.Context, c fsm.RecordSrunSteps) error {
		log.calls++
		if len(log.failures) > 0 {
			return <-log.failures
		}
		if len(c.Steps) > fsm.MaxSrunSteps {
			t.Errorf("a command has %d steps", len(c.Steps))
		}
		log.summary = c.Summary
		for _, step := range c.Steps {
			log.steps = fsm.MergeSrunStep(log.steps, step)
		}
		return nil
	})
	done := make(chan error)
	go func() { done <- r.run(t.Context()) }()
	return &noteReader{log: io.Discard, step: r.take}, func() {
		r.end()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}

func noteStep(w io.Writer, format string, args ...any) {
	fmt.Fprintf(w, stepd.NoteStep+format+"\n", args...)
}

func TestStepsOutlastAnOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &stepLog{failures: make(chan error, 100)}
		for range cap(log.failures) {
			log.failures <- errors.New("no leader is known")
		}
		output, end := startRecorder(t, log)
		noteStep(output, `{"number":0,"name":"fit"}`)
		time.Sleep(time.Minute)
		noteStep(output, `{"number":0,"name":"fit","ended":true,"status":11}`)
		noteStep(output, `{"number":1,"ended":true,"status":15,"with_job":true}`)
		noteStep(output, `{"number":2}`)
		end()
		if log.summary != (fsm.SrunSummary{Count: 3, Derived: 11}) || len(log.steps) != 3 {
			t.Fatalf("got %+v with %+v", log.summary, log.steps)
		}
		if first, last := log.steps[0], log.steps[2]; time.Duration(first.EndedAt-first.StartedAt) != time.Minute || last.Exit != killedExit {
			t.Errorf("got %+v", log.steps)
		}
	})
}

func TestReplacedAttemptStopsRecording(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := &stepLog{failures: make(chan error, 1)}
		log.failures <- rpc.Errorf(rpc.CodeForbidden, "another attempt runs")
		output, end := startRecorder(t, log)
		noteStep(output, `{"number":0}`)
		end()
		if log.calls != 1 {
			t.Errorf("it made %d calls", log.calls)
		}
	})
}

// guards P10
func TestFloodOfStepsIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		log := new(stepLog)
		output, end := startRecorder(t, log)
		const count = 3 * fsm.MaxSrunSteps
		for number := range count {
			noteStep(output, `{"number":%d}`, number)
			time.Sleep(stepPause / count)
		}
		for _, invalid := range []string{`{"number":4294967295}`, `{"number":-1}`, `{"number":9000`, fmt.Sprintf(`{"number":9000,"name":"%065d"}`, 0)} {
			noteStep(output, "%s", invalid)
		}
		end()
		if log.calls > 3 || log.summary.Count != count {
			t.Errorf("it made %d calls, and counts %d steps", log.calls, log.summary.Count)
		}
	})
}
