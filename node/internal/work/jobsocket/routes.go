package jobsocket

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"slices"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/problem"
)

// gate stands before the API, which still authorizes each request by the owner's roles.
type gate struct {
	state *fsm.State
	pipe  *pipeline.Pipeline
	api   API
}

type check func(*http.Request) *problem.Error

// routes has none that streams or waits, or that reads output.
func (g gate) routes() *http.ServeMux {
	open := func(*http.Request) *problem.Error { return nil }
	mux := http.NewServeMux()
	for pattern, allows := range map[string]check{
		"GET /v1/partitions":              open,
		"GET /v1/job-records":             selectsSlurmJobs,
		"GET /v1/tasks/{id}":              g.namesSlurmTask,
		"GET /v1/jobs/{id}":               g.namesSlurmJob,
		"POST /v1/jobs":                   open, // see Adopt
		"PATCH /v1/jobs/{id}":             g.namesSlurmJob,
		"POST /v1/jobs/{id}/cancel":       g.namesSlurmJob,
		"POST /v1/jobs/{id}/cancel-tasks": g.namesSlurmJob,
		"POST /v1/tasks/kill":             g.killsSlurmJobs,
		"/":                               func(*http.Request) *problem.Error { return beyondSocket() },
	} {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			if p := allows(r); p != nil {
				g.denied(r, p)
				p.Write(w)
				return
			}
			g.api.ServeHTTP(w, r)
		})
	}
	return mux
}

// denied audits a refusal that the API does not see.
func (g gate) denied(r *http.Request, p *problem.Error) {
	if p.Status != http.StatusForbidden {
		return
	}
	task := taskOf(r.Context())
	c := &pipeline.Caller{Credential: pipeline.Credential{Source: r.RemoteAddr}, Principal: task.Owner, Task: callingTask(task), ObjectNamespace: task.Namespace()}
	g.pipe.Denied(c, "job-socket", r.Method+" "+r.URL.Path, client.CodeForbidden)
}

func beyondSocket() *problem.Error {
	return problem.New(client.CodeForbidden, "a job can only list and submit Slurm jobs, and hold, release or cancel its owner's: do this from a login machine")
}

func unknown(id string) *problem.Error {
	return problem.New(client.CodeNotFound, "%.24s is unknown, or is not of a Slurm job", id)
}

func selectsSlurmJobs(r *http.Request) *problem.Error {
	if !slices.Equal(r.URL.Query()["label"], []string{fsm.SlurmLabel}) {
		return beyondSocket()
	}
	return nil
}

func (g gate) namesSlurmTask(r *http.Request) *problem.Error {
	id, _ := fsm.ParseTaskID(r.PathValue("id")) // no task has the ID 0
	task, err := g.api.TaskIn(r.Context(), taskOf(r.Context()).Namespace(), id)
	if err == nil && (task == nil || !task.Shape.IsSlurm()) {
		return unknown(r.PathValue("id"))
	}
	return problem.From(err)
}

func (g gate) namesSlurmJob(r *http.Request) *problem.Error { return g.checkJob(r, r.PathValue("id")) }

// checkJob lets a task change only its owner's jobs, even if that is an operator.
func (g gate) checkJob(r *http.Request, name string) *problem.Error {
	task := taskOf(r.Context())
	id, _ := fsm.ParseJobID(name) // no job has the ID 0
	j, found := fsm.Jobs.Get(g.state, id.Key())
	switch {
	case !found || j.Plan.Namespace != task.Namespace():
		return unknown(name)
	case len(j.Plan.Steps) != 1 || !j.Plan.Steps[0].Template().Shape.IsSlurm():
		return unknown(name)
	case r.Method != http.MethodGet && j.Owner != task.Owner:
		return beyondSocket()
	}
	return nil
}

// killsSlurmJobs encodes the body again, so that the API cannot read it in another way.
func (g gate) killsSlurmJobs(r *http.Request) *problem.Error {
	var kill client.KillRequest
	if err := json.NewDecoder(r.Body).Decode(&kill); err != nil || len(kill.IDs) != 1 {
		return problem.InvalidAt("body.ids", "want the ID of one job")
	}
	body, _ := json.Marshal(kill) // strings always encode
	r.Body, r.ContentLength = io.NopCloser(bytes.NewReader(body)), int64(len(body))
	return g.checkJob(r, kill.IDs[0])
}
