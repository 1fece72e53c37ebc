package api

import (
	"context"
	"slices"
	"strings"
	"testing"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/poll"
)

func TestSubmitGetListWait(t *testing.T) {
	h := newHarness(t, nil)
	for _, hc := range []struct {
		name string
		do   func(method, path, token, body string, headers ...string) answer
	}{
		{"http2", h.do},
		{"http1", func(m, p, tok, b string, hs ...string) answer {
			return h.doWith(h.http1, h.server.URL, m, p, tok, b, hs...)
		}},
	} {
		a := hc.do("POST", "/v1/tasks", "ann:submitter", `{"name":"hello","command":["echo","hi"],"labels":{"b":"2","a":"1"}}`)
		var task client.Task
		a.into(t, 201, &task)
		if task.State != "queued" || task.Owner != "token:ann" || task.Name != "hello" || task.Index == 0 {
			t.Fatalf("%s: submitted as %+v", hc.name, task)
		}
		if a.header.Get("Location") != "/v1/tasks/"+task.ID || a.header.Get("Holdfast-Index") == "" {
			t.Errorf("%s: headers %v", hc.name, a.header)
		}
		var got client.Task
		a = hc.do("GET", "/v1/tasks/"+task.ID, "bob:viewer", "")
		a.into(t, 200, &got)
		if got.Spec == nil || got.Spec.Resources.MemoryBytes != 512<<20 || got.Spec.Labels["a"] != "1" || *got.Spec.Priority != 50 {
			t.Errorf("%s: got %+v", hc.name, got.Spec)
		}
		if a.header.Get("Holdfast-Index") == "" || a.header.Get("Holdfast-Age") != "" {
			t.Errorf("%s: headers of a linearizable read: %v", hc.name, a.header)
		}
		var list client.TaskList
		hc.do("GET", "/v1/tasks?state=queued&label=a%3D1&order=newest&limit=1", "bob:viewer", "").into(t, 200, &list)
		if len(list.Tasks) != 1 || list.Tasks[0].ID != task.ID || list.Tasks[0].Spec != nil || list.Index == 0 {
			t.Errorf("%s: listed %+v", hc.name, list)
		}

		hc.do("GET", "/v1/tasks/"+task.ID+"/wait?timeout=1ms", "bob:viewer", "").into(t, 200, &got)
		if got.State != "queued" {
			t.Errorf("%s: a wait that was over gave %s", hc.name, got.State)
		}
		done := make(chan answer, 1)
		go func() {
			defer close(done) // also if do fails the test
			done <- hc.do("GET", "/v1/tasks/"+task.ID+"/wait?timeout=1m", "bob:viewer", "")
		}()
		id, err := fsm.ParseTaskID(task.ID)
		if err != nil {
			t.Fatal(err)
		}
		poll.True(t, "the wait", func() bool { return h.backend.watching(id) == 1 })
		h.backend.run(t, id, fsm.AttemptResult{Reason: fsm.EndExit, ExitCode: 3, Tail: []byte("x\xff"), Weaker: []string{"landlock"}})
		(<-done).into(t, 200, &got)
		if got.State != "failed" || got.Result == nil || *got.Result.ExitCode != 3 || got.Result.Tail != "x\uFFFD" || !slices.Equal(got.Result.Weaker, []string{"landlock"}) {
			t.Errorf("%s: waited for %+v, result %+v", hc.name, got, got.Result)
		}
		if n := h.backend.watching(id); n != 0 {
			t.Errorf("%s: %d watches are left", hc.name, n)
		}
	}
	audit := strings.Join(h.audit.all(), "\n")
	if audit != "token:ann submit-task t1 ok\ntoken:ann submit-task t2 ok" {
		t.Errorf("audit:\n%s", audit)
	}
}

func TestTaskSaysWhyItWaits(t *testing.T) {
	h := newHarness(t, nil)
	h.do("POST", "/v1/tasks", "ann:submitter", echo)
	var task client.Task
	h.do("GET", "/v1/tasks/t1", "ann:viewer", "").into(t, 200, &task)
	if !strings.HasPrefix(task.Waiting, "1 of 1 nodes fit") {
		t.Errorf("%q", task.Waiting)
	}
}

// What a client has seen it never sees undone: a read tells the index of what it
// shows, not that of a moment before.
func TestIndexCoversWhatIsShown(t *testing.T) {
	h := newHarness(t, nil)
	c, err := client.New(client.Config{UnixSocket: h.unixSocket(), Token: "ann:admin"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(c.Close)
	for _, list := range []bool{false, true} {
		task, err := c.Submit(t.Context(), client.TaskSpec{Command: []string{"echo"}})
		if err != nil {
			t.Fatal(err)
		}
		id, err := fsm.ParseTaskID(task.ID)
		if err != nil {
			t.Fatal(err)
		}
		// Another command is applied between the barrier and the read.
		h.backend.mu.Lock()
		h.backend.barrier = func(context.Context, ReadOptions) (ReadInfo, error) {
			info := ReadInfo{Index: h.backend.state.Index()}
			h.backend.run(t, id, fsm.AttemptResult{Reason: fsm.EndExit})
			return info, nil
		}
		h.backend.mu.Unlock()
		seen := task
		if list {
			l, err := c.ListPage(t.Context(), client.ListFilter{Newest: true}, client.Stale(0))
			if err != nil {
				t.Fatal(err)
			}
			seen = &l.Tasks[0]
		} else if seen, err = c.Get(t.Context(), task.ID, client.Stale(0)); err != nil {
			t.Fatal(err)
		}
		if seen.State != "succeeded" || c.LastIndex() < seen.Index {
			t.Errorf("list %v: it is %s as of index %d, and the next stale read asks for %d", list, seen.State, seen.Index, c.LastIndex())
		}
		h.backend.mu.Lock()
		h.backend.barrier = nil
		h.backend.mu.Unlock()
	}
}

// guards P8: who waits for a task's end gets nothing once his token is revoked.
func TestWaitDoesNotOutliveItsToken(t *testing.T) {
	auth := &revocable{}
	h := newHarness(t, func(c *setup) { c.Authenticator = auth })
	h.do("POST", "/v1/tasks", "ann:submitter", echo)
	got := make(chan answer, 1)
	go func() { got <- h.do("GET", "/v1/tasks/t1/wait?timeout=30s", "ann:submitter", "") }()
	poll.True(t, "a watcher", func() bool { return h.backend.watching(1) > 0 })
	auth.set()
	h.backend.run(t, 1, fsm.AttemptResult{Reason: fsm.EndExit, Tail: []byte("what came after")})
	if a := <-got; a.status == 200 || strings.Contains(string(a.body), "what came after") {
		t.Errorf("%d %s", a.status, a.body)
	}
}
