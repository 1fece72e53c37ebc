package manager

import (
	"context"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/statetest"
)

// releaseArrays submits a job with the steps s0, s1, ..., and queues all their tasks.
func (r *rig) releaseArrays(t *testing.T, sizes ...int) *fsm.Job {
	t.Helper()
	var steps []client.StepSpec
	for i, size := range sizes {
		steps = append(steps, step(fmt.Sprint("s", i), func(s *client.StepSpec) { s.Array = fmt.Sprint("1-", size) }))
	}
	j := r.submit(t, steps...)
	for {
		due, _ := r.state.JobsToAdvance()
		if len(due) == 0 {
			return j
		}
		r.state.Must(fsm.CmdAdvanceJob, fsm.JobRef{ID: j.ID})
	}
}

// finish ends the tasks 1, 2, ... with one result each.
func (r *rig) finish(results ...fsm.AttemptResult) {
	r.state.Must(fsm.CmdRegisterNode, fsm.RegisterNode{Node: fsm.Node{
		ID: statetest.NodeID, Addr: "n:1", CPUMillis: 8000, MemoryBytes: 8 << 30, Incarnation: 1, FeatureLevel: fsm.FeatureLevel,
	}})
	for i, result := range results {
		r.finishTask(fsm.TaskID(i+1), result)
	}
}

func (r *rig) finishTask(id fsm.TaskID, result fsm.AttemptResult) {
	r.state.Must(fsm.CmdAssign, fsm.Assign{Assignments: []fsm.Assignment{{Task: id, Attempt: 1, Node: statetest.NodeID}}})
	r.state.Must(fsm.CmdReport, fsm.Report{Node: statetest.NodeID, Incarnation: 1, Reports: []fsm.AttemptReport{{Task: id, Attempt: 1, Result: result}}})
}

// storeLogs gives every task the same two streams.
func (r *rig) storeLogs(stdout, stderr string) fsm.AttemptResult {
	r.OpenLog = func(_ context.Context, _ fsm.TaskID, wantsStderr bool) (io.ReadCloser, error) {
		if wantsStderr {
			return io.NopCloser(strings.NewReader(stderr)), nil
		}
		return io.NopCloser(strings.NewReader(stdout)), nil
	}
	return fsm.AttemptResult{Reason: fsm.EndExit, StdoutBytes: int64(len(stdout)), StderrBytes: int64(len(stderr))}
}

// pages follows the cursors. It returns each page's length, and each task as step/index.
func (r *rig) pages(t *testing.T, j *fsm.Job, q TaskQuery) (lengths []int, tasks []string) {
	t.Helper()
	for range 10 {
		page, err := r.Tasks(t.Context(), r.caller, j, q)
		if err != nil {
			t.Fatal(err)
		}
		lengths = append(lengths, len(page.Tasks))
		for _, task := range page.Tasks {
			tasks = append(tasks, fmt.Sprintf("%s/%d", task.Step, *task.Index))
		}
		if page.Cursor == "" {
			return lengths, tasks
		}
		q.From, err = strconv.Atoi(page.Cursor)
		if err != nil {
			t.Fatal(err)
		}
	}
	t.Fatalf("no last page after %v", lengths)
	return nil, nil
}

func elements(step string, size int) (list []string) {
	for index := 1; index <= size; index++ {
		list = append(list, fmt.Sprintf("%s/%d", step, index))
	}
	return list
}

func TestPagesHaveEveryTaskOnce(t *testing.T) {
	r := newRig(t)
	j := r.releaseArrays(t, pageTasks/2, pageTasks/2+5)
	first := elements("s0", pageTasks/2)
	second := elements("s1", pageTasks/2+5)
	for step, want := range map[string]struct {
		lengths []int
		tasks   []string
	}{
		"":        {[]int{pageTasks, 5}, slices.Concat(first, second)},
		"s0":      {[]int{len(first)}, first},
		"s1":      {[]int{len(second)}, second},
		"unknown": {[]int{0}, nil},
	} {
		lengths, tasks := r.pages(t, j, TaskQuery{Step: step})
		if !slices.Equal(lengths, want.lengths) || !slices.Equal(tasks, want.tasks) {
			t.Errorf("step %q: pages of %v, want %v with each task in order", step, lengths, want.lengths)
		}
	}
}

func TestLogsEndAPageEarly(t *testing.T) {
	const fit = pageTextBytes/maxInlineLogBytes + 1
	r := newRig(t)
	j := r.releaseArrays(t, 1, fit+1)
	result := r.storeLogs(strings.Repeat("x", maxInlineLogBytes), "")
	r.finish(slices.Repeat([]fsm.AttemptResult{result}, 1+fit+1)...)
	lengths, tasks := r.pages(t, j, TaskQuery{Step: "s1", Logs: true})
	if !slices.Equal(lengths, []int{fit, 1}) || !slices.Equal(tasks, elements("s1", fit+1)) {
		t.Errorf("pages of %v with %v", lengths, tasks)
	}
}

func TestSilentNodeDelaysAPageOnce(t *testing.T) {
	r := newRig(t)
	j := r.releaseArrays(t, 2)
	result := r.storeLogs("out", "")
	r.finish(result, result)
	r.OpenLog = func(ctx context.Context, _ fsm.TaskID, _ bool) (io.ReadCloser, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		lengths, _ := r.pages(t, j, TaskQuery{Logs: true})
		if took := time.Since(began); !slices.Equal(lengths, []int{1, 1}) || took != 2*pageTime {
			t.Errorf("pages of %v in %v", lengths, took)
		}
	})
}

func TestOnlyShortTextIsInlined(t *testing.T) {
	for name, c := range map[string]struct {
		stored         string
		query          TaskQuery
		stdout, stderr *string
	}{
		"not asked for": {"out", TaskQuery{}, nil, nil},
		"empty":         {"", TaskQuery{}, new(""), nil},
		"text":          {"out", TaskQuery{Logs: true}, new("out"), nil},
		"stderr":        {"out", TaskQuery{Logs: true, Stderr: true}, nil, new("err")},
		"binary":        {"\xff", TaskQuery{Logs: true}, nil, nil},
		"long":          {strings.Repeat("x", maxInlineLogBytes+1), TaskQuery{Logs: true}, nil, nil},
	} {
		r := newRig(t)
		j := r.releaseArrays(t, 1)
		r.finish(r.storeLogs(c.stored, "err"))
		page, err := r.Tasks(t.Context(), r.caller, j, c.query)
		if err != nil {
			t.Fatal(err)
		}
		task := page.Tasks[0]
		if !reflect.DeepEqual(task.Stdout, c.stdout) || !reflect.DeepEqual(task.Stderr, c.stderr) {
			t.Errorf("%s: got %+v", name, task)
		}
	}
}

func TestCallerWithoutAccessToTasksSeesOnlyStates(t *testing.T) {
	r := newRig(t)
	j := r.releaseArrays(t, 1)
	result := r.storeLogs("out", "err")
	result.ExitCode = 3
	result.Message = "private"
	r.finish(result)
	bare := client.JobTask{ID: "t1", Step: "s0", Index: new(int64(1)), State: "failed"}
	whole := bare
	whole.Node = statetest.NodeID
	whole.Attempt = 1
	whole.Reason = "exit"
	whole.ExitCode = 3
	whole.Message = "private"
	whole.Stdout = new("out")
	for user, want := range map[string]client.JobTask{"ann": whole, "bob": bare} {
		page, err := r.Tasks(t.Context(), r.signIn(t, user), j, TaskQuery{Logs: true})
		if err != nil || !reflect.DeepEqual(page.Tasks, []client.JobTask{want}) {
			t.Errorf("%s: got %+v, %v; want %+v", user, page.Tasks, err, want)
		}
	}
}

func TestUnreadableArchiveFailsOnlyAPageWithLogs(t *testing.T) {
	r := newRig(t)
	j := r.releaseArrays(t, 1)
	r.finish(r.storeLogs("out", ""))
	unreadable := errors.New("no server has the segment")
	r.FindTask = func(context.Context, string, fsm.TaskID) (*fsm.TaskView, error) { return nil, unreadable }
	page, err := r.Tasks(t.Context(), r.caller, j, TaskQuery{})
	if err != nil || page.Tasks[0].State != "succeeded" {
		t.Errorf("without logs: %+v, %v", page, err)
	}
	_, err = r.Tasks(t.Context(), r.caller, j, TaskQuery{Logs: true})
	if !errors.Is(err, unreadable) {
		t.Errorf("with logs: %v", err)
	}
}
