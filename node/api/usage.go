package api

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/sessions"
)

func init() {
	addRoutes(func(s *server) {
		register(s, operation{
			id: "get-usage", access: forViewer, namespaced: true, method: http.MethodGet, path: "/v1/usage", tag: "nodes",
			summary:     "Measure the CPU and memory of a node's running tasks",
			description: "Measures the tasks of the request's namespace. Nothing is stored: two responses give the rate of CPU use.",
			problems:    []string{client.CodeNotFound, client.CodeUnavailable},
		}, s.getUsage)
	})
}

type usageInput struct {
	Node string `query:"node" maxLength:"128" doc:"The node's ID"`
	Task string `query:"task" doc:"Only this task"`
}

type liveUsage struct {
	Task        string    `json:"task"`
	Attempt     uint32    `json:"attempt"`
	Name        string    `json:"name,omitempty"`
	At          time.Time `json:"at" doc:"By the node's clock"`
	CPUSeconds  float64   `json:"cpu_seconds" doc:"Since the attempt started"`
	MemoryBytes int64     `json:"memory_bytes" doc:"Without the page cache"`

	CPULimitMillis   int   `json:"cpu_limit_millis"`
	MemoryLimitBytes int64 `json:"memory_limit_bytes"`
}

type liveUsageList struct {
	Tasks []liveUsage `json:"tasks"`
}

func (s *server) getUsage(ctx context.Context, c *call, in *usageInput) (_ *reply[liveUsageList], err error) {
	var only fsm.TaskID
	if in.Task != "" {
		if only, err = fsm.ParseTaskID(in.Task); err != nil {
			return nil, invalidAt("query.task", "%s", err)
		}
	}
	node := fsm.NodeID(in.Node)
	if n, ok := s.host.State.Node(node); !ok || n.Removed {
		return nil, newProblem(client.CodeNotFound, "no node has the ID %q: see holdfast nodes", in.Node)
	}
	loads, err := sessions.Feature.Of(s.host).Loads(ctx, node, only)
	if err != nil {
		return nil, newProblem(client.CodeUnavailable, "the node does not report its usage: it is unreachable, or needs an upgrade")
	}
	slices.SortFunc(loads, func(a, b sessions.Load) int { return cmp.Compare(a.Ref.Task, b.Ref.Task) })
	list := liveUsageList{Tasks: []liveUsage{}}
	for _, l := range loads {
		var spec fsm.Spec
		task, ok := s.host.State.Task(l.Ref.Task)
		if !ok || namespaceOf(task) != c.Namespace || task.Node != node || task.Attempt != l.Ref.Attempt || fsm.Unmarshal(task.SpecBytes, &spec) != nil {
			continue
		}
		limits := specOf(&spec).Resources
		list.Tasks = append(list.Tasks, liveUsage{
			Task: task.ID.String(), Attempt: task.Attempt, Name: spec.Name, At: time.Unix(0, l.At).UTC(),
			CPUSeconds: l.CPU.Seconds(), MemoryBytes: l.MemoryBytes, CPULimitMillis: limits.CPUMillis, MemoryLimitBytes: limits.MemoryBytes,
		})
	}
	return &reply[liveUsageList]{Body: list}, nil
}
