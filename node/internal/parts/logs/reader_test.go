package logs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"testing"

	"github.com/hashicorp/go-hclog"

	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/api"
	"holdfast/node/internal/framework/worker/outputs"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/lib/share"
	"holdfast/transport"
)

func apply(t *testing.T, state *fsm.State, kind fsm.CommandType, body any) {
	t.Helper()
	command, err := fsm.NewCommand(kind, fsm.RequestID{}, "test", body)
	if err != nil {
		t.Error(err)
		return
	}
	index := state.Index() + 1
	applied, err := state.Apply(index, fsm.EncodeBatch(int64(index), [][]byte{command}))
	if err != nil || applied.Results[0].Code != fsm.OK {
		t.Errorf("%s: %+v, %v", kind, applied.Results, err)
	}
}

// lagging is the Raft group of a server that gets the next entry only when somebody waits for it.
type lagging struct {
	state *fsm.State
	next  func()
}

func (g lagging) WaitApplied(_ context.Context, index uint64) error {
	if g.state.Index() < index {
		g.next()
	}
	return nil
}

// A follower of a task that waits, as for a preemption, asks its node at the very moment of its assignment.
func TestNodeOfAnAttemptFirstLearnsOfItsAssignment(t *testing.T) {
	shape := fsm.Shape{CPUMillis: 1}
	spec, err := fsm.Marshal(fsm.Spec{Command: []string{"true"}, Shape: shape})
	if err != nil {
		t.Fatal(err)
	}
	newReader := func(node string) *Reader {
		store, err := outputs.Open(outputs.Config{Dir: t.TempDir()})
		if err != nil {
			t.Fatal(err)
		}
		state := fsm.New(fsm.Limits{})
		apply(t, state, fsm.CmdInitCluster, fsm.InitCluster{ClusterID: "c", CACert: []byte{1}, CAKey: []byte{1}, First: "n"})
		apply(t, state, fsm.CmdRegisterNode, fsm.RegisterNode{Node: fsm.Node{ID: "n", Addr: "a:1", CPUMillis: 2, Incarnation: 1}})
		apply(t, state, fsm.CmdSubmit, fsm.Submit{Tasks: []fsm.Submission{{Shape: shape, Spec: spec}}})
		return &Reader{Disk: Disk{Node: node, Outputs: store}, State: state, Log: hclog.NewNullLogger()}
	}
	assign := func(l *Reader) {
		apply(t, l.State, fsm.CmdAssign, fsm.Assign{Assignments: []fsm.Assignment{{Task: 1, Attempt: 1, Node: "n"}}})
	}
	asker, holder := newReader("other"), newReader("n")
	holder.Progress = lagging{holder.State, func() { assign(holder) }}
	methods := rpc.NewServer(holder.Log)
	holder.Serve(methods)
	var serving sync.WaitGroup
	defer serving.Wait()
	asker.Bulk = &rpc.Client{Open: func(context.Context, string) (net.Conn, error) {
		ours, theirs := net.Pipe()
		serving.Go(func() { methods.ServeStream(t.Context(), "other", theirs) })
		return ours, nil
	}}

	assign(asker)
	r, info, err := asker.remoteOutput(t.Context(), "n", api.OutputRequest{Task: 1, Attempt: 1})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	if info.Ended {
		t.Errorf("%+v", info)
	}
	if _, _, err := asker.remoteOutput(t.Context(), "n", api.OutputRequest{Task: 2, Attempt: 1}); !errors.Is(err, api.ErrNotFound) {
		t.Errorf("an attempt that was never assigned: %v", err)
	}
}

// A task's result is that of its last attempt that ended. One that was cancelled while
// it ran has none, and is not described by the one before.
func TestOutputOfACancelledAttempt(t *testing.T) {
	store, err := outputs.Open(outputs.Config{Dir: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	l := &Reader{Disk: Disk{Node: "n", Outputs: store}, State: fsm.New(fsm.Limits{})}
	do := func(kind fsm.CommandType, body any) { apply(t, l.State, kind, body) }
	shape := fsm.Shape{CPUMillis: 1, RetryLimit: 1}
	spec, err := fsm.Marshal(fsm.Spec{Command: []string{"true"}, Shape: shape})
	if err != nil {
		t.Fatal(err)
	}
	do(fsm.CmdInitCluster, fsm.InitCluster{ClusterID: "c", CACert: []byte{1}, CAKey: []byte{1}, First: "n"})
	do(fsm.CmdRegisterNode, fsm.RegisterNode{Node: fsm.Node{ID: "n", Addr: "a:1", CPUMillis: 2, Incarnation: 1}})
	do(fsm.CmdSubmit, fsm.Submit{Tasks: []fsm.Submission{{Shape: shape, Spec: spec}, {Shape: shape, Spec: spec}}})
	failed := fsm.AttemptResult{Reason: fsm.EndExit, ExitCode: 1, StdoutBytes: 5}
	for task := fsm.TaskID(1); task <= 2; task++ {
		do(fsm.CmdAssign, fsm.Assign{Assignments: []fsm.Assignment{{Task: task, Attempt: 1, Node: "n"}}})
		do(fsm.CmdReport, fsm.Report{Node: "n", Incarnation: 1, Reports: []fsm.AttemptReport{{Task: task, Attempt: 1, Result: failed}}})
	}
	do(fsm.CmdAssign, fsm.Assign{Assignments: []fsm.Assignment{{Task: 1, Attempt: 2, Node: "n"}}})
	do(fsm.CmdCancel, fsm.Cancel{Tasks: []fsm.TaskID{1, 2}})

	r, info, err := l.localOutput(t.Context(), api.OutputRequest{Task: 1, Attempt: 2})
	if err != nil {
		t.Fatalf("the output of a silent attempt: %v", err)
	}
	if b, err := io.ReadAll(r); len(b) > 0 || err != nil || info != (api.OutputInfo{Attempt: 2}) {
		t.Errorf("%q, %v, %+v", b, err, info)
	}
	// The other was cancelled while it waited for its second attempt.
	if info := l.outputInfo(api.OutputRequest{Task: 2, Attempt: 1}); !info.Ended || info.Total != 5 {
		t.Errorf("of an attempt that ended: %+v", info)
	}
}

// A node that sends as many outputs as it may is busy, and not gone.
func TestBusyNodeIsNotSilent(t *testing.T) {
	if err := outputRefused("n2", fmt.Errorf("rpc: %w", transport.ErrBusy)); !errors.Is(err, api.ErrOverloaded) {
		t.Error(err)
	}
	if err := outputRefused("n2", errors.New("timeout")); !errors.Is(err, api.ErrWorkerSilent) {
		t.Error(err)
	}
}

func TestOutputOfARunningAttemptHasItsSizeSoFar(t *testing.T) {
	store, err := outputs.Open(outputs.Config{Dir: t.TempDir(), Key: make([]byte, 32)})
	if err != nil {
		t.Fatal(err)
	}
	l := &Reader{Disk: Disk{Node: "n", Outputs: store}, State: fsm.New(fsm.Limits{})}
	output, err := store.Create(1, 1, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer output.Finish()
	for _, c := range []struct {
		to     io.Writer
		stderr bool
		total  int64
	}{{output.Stdout(), false, 5}, {output.Stdout(), false, 10}, {output.Stderr(), true, 5}} {
		if _, err := io.WriteString(c.to, "12345"); err != nil {
			t.Fatal(err)
		}
		r, info, err := l.localOutput(t.Context(), api.OutputRequest{Task: 1, Attempt: 1, Stderr: c.stderr, Offset: 2})
		if err != nil {
			t.Fatal(err)
		}
		_ = r.Close()
		if info != (api.OutputInfo{Attempt: 1, Total: c.total}) {
			t.Errorf("%+v, want a total of %d", info, c.total)
		}
	}
}

func TestReadersAreChargedToTheirTenant(t *testing.T) {
	for name, c := range map[string]struct {
		q           api.OutputRequest
		total, want int64
	}{
		"a short log":        {api.OutputRequest{Attempt: 2}, 100, 0},
		"a longer one":       {api.OutputRequest{Attempt: 2}, 1 << 20, 1 << 20},
		"many chunks":        {api.OutputRequest{Attempt: 2}, 1 << 30, blob.MaxChunkBytes},
		"an earlier attempt": {api.OutputRequest{Attempt: 1}, 0, blob.MaxChunkBytes},
		"a directory":        {api.OutputRequest{Attempt: 2, Files: true}, 0, blob.MaxChunkBytes},
	} {
		pool := share.NewPool("buffers", 1<<30)
		err := chargeReader(share.WithAccount(t.Context(), pool.NewAccount("lab")), c.q, 2, c.total)
		if err != nil || pool.Used() != c.want {
			t.Errorf("%s: %d bytes, want %d; %v", name, pool.Used(), c.want, err)
		}
	}
}
