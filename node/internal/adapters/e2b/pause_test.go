package e2b

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/work/sessions"
	"holdfast/node/internal/work/workspace"
)

const (
	startRoute  = "POST /v1/workspaces/box/start"
	updateRoute = "POST /v1/workspaces/box/update"
)

func (r *rig) start(req *http.Request) any {
	r.setDeadline(bodyOf[client.WorkspaceStart](req).TTL)
	wasRunning := r.box.State == "running"
	r.box.State = "running"
	w := r.box
	w.Unchanged = wasRunning
	return w
}

func (r *rig) update(req *http.Request) any {
	r.setDeadline(bodyOf[client.WorkspaceOptions](req).TTL)
	return r.box
}

func (r *rig) expectTimeout(want time.Duration) {
	r.Helper()
	if r.box.Deadline == nil || r.box.Deadline.Sub(r.service.host.Now()).Round(time.Minute) != want {
		r.Errorf("the deadline is %v, want one in %v", r.box.Deadline, want)
	}
}

func TestConnectWaitsForAnothersResume(t *testing.T) {
	r := newRig(t)
	r.box.State = "stopped"
	r.handle(startRoute, func(req *http.Request) any {
		if r.box.State == "running" {
			return r.start(req)
		}
		r.box.State = "running"
		r.setDeadline(new(client.Duration(time.Hour)))
		return conflict
	})
	r.expect(r.control("POST /sandboxes/box/connect", `{"timeout":600}`), "200 ", `"state":"running"`)
	r.expectTimeout(time.Hour)
}

func TestConnectAfterAnUnseenPauseSetsATimeout(t *testing.T) {
	r := newRig(t)
	r.setDeadline(new(client.Duration(time.Hour)))
	r.handle(updateRoute, r.update)
	r.handle(startRoute, func(req *http.Request) any {
		r.box.State = "stopped"
		r.box.Deadline = nil
		return r.start(req)
	})
	r.expect(r.control("POST /sandboxes/box/connect", `{"timeout":600}`), "200 ")
	r.expectTimeout(10 * time.Minute)
}

func TestConnectReportsASandboxThatDoesNotStart(t *testing.T) {
	r := newRig(t)
	r.box.State = "stopped"
	starts := 0
	r.handle("GET /v1/workspaces/box/wait", func(*http.Request) any { return conflict })
	r.handle(startRoute, func(*http.Request) any {
		starts++
		return client.Workspace{Name: "box", Deadline: new(time.Now())}
	})
	r.expect(r.control("POST /sandboxes/box/connect", ""), "409 ")
	if starts != 1 {
		t.Errorf("it was started %d times", starts)
	}
}

func TestPauseOutlastsItsCaller(t *testing.T) {
	r := newRig(t)
	ctx, hangUp := context.WithCancel(t.Context())
	r.handle(updateRoute, func(req *http.Request) any {
		hangUp()
		return r.update(req)
	})
	r.handle("POST /v1/workspaces/box/stop", func(req *http.Request) any {
		if req.Context().Err() == nil {
			r.box.State = "stopped"
		}
		return r.box
	})
	r.serve("", newRequest(ctx, "POST /sandboxes/box/pause", nil))
	if r.box.State != "stopped" {
		t.Error("the sandbox runs on without a deadline")
	}
}

func TestSetTimeoutDuringAPauseSetsNoDeadline(t *testing.T) {
	r := newRig(t)
	spec, _ := fsm.Marshal(fsm.Spec{Command: []string{"x"}, Workspace: "box", Durable: true})
	submission := fsm.Submission{Shape: fsm.Shape{CPUMillis: 100, MemoryBytes: 64 << 20}, Spec: spec}
	task := r.state.Must(fsm.CmdStartWorkspace, fsm.StartWorkspace{Create: fsm.CreateWorkspace{Name: "box", Owner: "ann", IdleTimeout: time.Hour, Task: submission}}).First
	r.box.Task = task.String()
	r.handle(updateRoute, r.update)
	const route, body = "POST /sandboxes/box/timeout", `{"timeout":600}`
	r.expect(r.control(route, body), "204 ") // as after a start through the workspace API
	r.expectTimeout(10 * time.Minute)

	r.box.Deadline = nil
	r.state.Must(fsm.CmdExplainStop, fsm.ExplainStop{Key: "default/box", Task: task, Reason: fsm.StopRequested, By: "ann"})
	r.expect(r.control(route, body), "404 ", "is paused")
	if r.box.Deadline != nil {
		t.Errorf("it will be deleted at %v", r.box.Deadline)
	}
}

func TestTimeoutsYieldToAConcurrentChange(t *testing.T) {
	for route, want := range map[string]fsm.TTLRule{"timeout": fsm.TTLReplaces, "connect": fsm.TTLExtends} {
		r := newRig(t)
		r.setDeadline(new(client.Duration(time.Minute)))
		var got fsm.TTLRule
		noteRule := func(req *http.Request) any {
			got = sessions.OptionsOf(req.Context()).TTLRule
			return r.box
		}
		r.handle(updateRoute, noteRule)
		r.handle(startRoute, noteRule)
		r.control("POST /sandboxes/box/"+route, `{"timeout":600}`)
		if got != want {
			t.Errorf("%s has the rule %d, want %d", route, got, want)
		}
	}
}

func TestRefusedPauseKeepsTheTimeout(t *testing.T) {
	r := newRig(t)
	r.setDeadline(new(client.Duration(time.Hour)))
	r.handle(updateRoute, r.update)
	r.handle("POST /v1/workspaces/box/stop", func(*http.Request) any { return conflict })
	r.expect(r.control("POST /sandboxes/box/pause", ""), "500 ") // the SDKs take 409 for an earlier success
	r.expectTimeout(time.Hour)
}

func TestOnlyAUseResumesASandbox(t *testing.T) {
	r := newRig(t)
	r.box.State = "stopped"
	r.handle(startRoute, r.start)
	r.handle("GET /v1/workspaces/box/files/stat", func(*http.Request) any { return client.WorkspaceEntry{} })
	r.expect(r.inside("POST "+filesystemService+"Stat", ""), "unavailable", "it is paused")

	(*r.box.Labels)[labelResume] = "true"
	for _, route := range []string{"GET /health", "POST " + filesystemService + "GetWatcherEvents", "POST " + filesystemService + "RemoveWatcher"} {
		r.expect(r.inside(route, ""), "it is paused")
	}
	if slices.Contains(r.calls, startRoute) {
		t.Error("an observer started it")
	}
	r.expect(r.inside("POST "+filesystemService+"Stat", ""), "200 ")
	r.expectTimeout(defaultTimeout)
}

func TestAutoResumeKeepsTheTimeout(t *testing.T) {
	for seconds, want := range map[int64]time.Duration{1800: 30 * time.Minute, 10: defaultTimeout} {
		n := newSandbox{Timeout: &seconds}
		n.AutoResume.Enabled = true
		req := client.WorkspaceRequest{Spec: &client.TaskSpec{}}
		if err := n.apply(&req); err != nil {
			t.Fatal(err)
		}
		r := newRig(t)
		r.box.State = "stopped"
		r.box.Labels = req.Labels
		r.handle(startRoute, r.start)
		r.handle("GET /v1/workspaces/box/files/stat", func(*http.Request) any { return client.WorkspaceEntry{} })
		r.expect(r.inside("POST "+filesystemService+"Stat", ""), "200 ")
		r.expectTimeout(want)
		labels := []fsm.Label{{Key: labelResume, Value: (*req.Labels)[labelResume]}, {Key: labelTemplate}}
		if got := workspace.LifecycleOf(labels).Timeout; got != want {
			t.Errorf("a request to a port resumes it for %v, want %v", got, want)
		}
	}
}

func TestCallThatAPauseOvertakesSaysSo(t *testing.T) {
	r := newRig(t)
	r.handle("GET /v1/workspaces/box/files", func(req *http.Request) any {
		r.box.State = "stopped"
		if sessions.MayStart(req.Context(), sessions.Request{Op: sessions.OpRead}, time.Time{}, time.Now()) {
			t.Error("the call would wake the sandbox")
		}
		return conflict
	})
	r.expect(r.inside("GET /files?path=a", ""), "502 ", "was not found running: it is paused")
}

func TestForksCopyOneInstant(t *testing.T) {
	r := newRig(t)
	now := r.service.host.Now()
	saves := []client.WorkspaceSave{
		{Name: forkSavePrefix + "left", Owner: "ann", CreatedAt: now.Add(-2 * forkSaveLife)},
		{Name: forkSavePrefix + "in-use", Owner: "ann", CreatedAt: now},
		{Name: forkSavePrefix + "others", Owner: "bob"},
		{Name: "snapshot", Owner: "ann"},
	}
	var made, from []string
	r.handle("POST /v1/workspaces/box/saves", func(req *http.Request) any {
		save := client.WorkspaceSave{Name: bodyOf[client.WorkspaceSaveRequest](req).Name, CreatedAt: now}
		saves = append(saves, save)
		made = append(made, save.Name)
		return save
	})
	r.handle("POST /v1/workspaces", func(req *http.Request) any {
		body := bodyOf[client.WorkspaceRequest](req)
		from = append(from, body.FromSave)
		if body.Labels == nil || (*body.Labels)[labelDir] != home || *body.TTL != client.Duration(time.Minute) {
			t.Errorf("a fork lacks the labels or the timeout: %+v", body)
		}
		if len(from) == 2 {
			return conflict
		}
		return client.Workspace{Name: body.Name}
	})
	r.handle("GET /v1/workspace-saves", func(*http.Request) any { return client.WorkspaceSaveList{Saves: saves} })
	r.handle("DELETE /v1/workspace-saves/{name}", func(req *http.Request) any {
		saves = slices.DeleteFunc(saves, func(s client.WorkspaceSave) bool { return s.Name == req.PathValue("name") })
		return empty{}
	})
	got := r.control("POST /sandboxes/box/fork", `{"count":3,"timeout":60}`)
	if strings.Count(got, `"sandboxID"`) != 2 || strings.Count(got, `"code":409`) != 1 {
		t.Errorf("got %s", got)
	}
	if len(made) != 1 || !slices.Equal(from, slices.Repeat(made, 3)) {
		t.Errorf("it made the saves %q, and forks of %q", made, from)
	}
	if len(saves) != 3 || saves[0].Name != forkSavePrefix+"in-use" || saves[2].Name != "snapshot" {
		t.Errorf("the saves are %+v", saves)
	}
}

func TestPauseLetsANewCommandBegin(t *testing.T) {
	r := newRig(t)
	started := time.Now()
	r.handle("GET /v1/workspaces/box/processes", func(*http.Request) any {
		return object{"processes": []client.Process{{StartedAt: r.service.host.Now().Add(time.Hour)}}} // its node's clock is ahead
	})
	r.handle(updateRoute, r.update)
	r.handle("POST /v1/workspaces/box/stop", func(*http.Request) any {
		if waited := time.Since(started); waited < shellStart {
			t.Errorf("it was stopped after %s", waited)
		}
		return r.box
	})
	r.expect(r.control("POST /sandboxes/box/pause", "{}"), "204 ")
}
