package taskapi

import (
	"cmp"
	"context"
	"net/http"
	"slices"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/api/internal/core"
	"holdfast/node/internal/display"
	"holdfast/node/internal/problem"
	"holdfast/node/internal/sessions"
	"holdfast/node/internal/taskspec"
)

func (s *Routes) registerUsage(server *core.Server) {
	core.Register(server, core.Operation{
		ID: "get-usage", Access: core.ForViewer, Namespaced: true, Method: http.MethodGet, Path: "/v1/usage", Tag: "nodes",
		Summary:     "Measure the CPU and memory of a node's running tasks",
		Description: "Measures the tasks of the request's namespace. Nothing is stored: two responses give the rate of CPU use.",
		Problems:    []string{client.CodeNotFound, client.CodeUnavailable},
	}, s.getUsage)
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

func (s *Routes) getUsage(ctx context.Context, c *core.Call, in *usageInput) (_ *core.Reply[liveUsageList], err error) {
	var only fsm.TaskID
	if in.Task != "" {
		if only, err = fsm.ParseTaskID(in.Task); err != nil {
			return nil, problem.InvalidAt("query.task", "%s", err)
		}
	}
	node := fsm.NodeID(in.Node)
	if n, ok := s.state.Node(node); !ok || n.Removed {
		return nil, problem.New(client.CodeNotFound, "no node has the ID %q: see holdfast nodes", in.Node)
	}
	loads, err := s.sessions.Loads(ctx, node, only)
	if err != nil {
		return nil, problem.New(client.CodeUnavailable, "the node does not report its usage: it is unreachable, or needs an upgrade")
	}
	slices.SortFunc(loads, func(a, b sessions.Load) int { return cmp.Compare(a.Ref.Task, b.Ref.Task) })
	list := liveUsageList{Tasks: []liveUsage{}}
	for _, l := range loads {
		var spec fsm.Spec
		task, ok := s.state.Task(l.Ref.Task)
		if !ok || display.NamespaceOf(task) != c.Namespace || task.Node != node || task.Attempt != l.Ref.Attempt || fsm.Unmarshal(task.SpecBytes, &spec) != nil {
			continue
		}
		limits := taskspec.Show(&spec).Resources
		list.Tasks = append(list.Tasks, liveUsage{
			Task: task.ID.String(), Attempt: task.Attempt, Name: spec.Name, At: time.Unix(0, l.At).UTC(),
			CPUSeconds: l.CPU.Seconds(), MemoryBytes: l.MemoryBytes, CPULimitMillis: max(limits.CPUMillis, limits.MaxCPUMillis), MemoryLimitBytes: limits.MemoryBytes,
		})
	}
	return &core.Reply[liveUsageList]{Body: list}, nil
}
