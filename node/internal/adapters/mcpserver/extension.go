package mcpserver

import (
	"cmp"
	"context"
	"encoding/json"
	"reflect"
	"time"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
	"github.com/modelcontextprotocol/go-sdk/mcp"

	"holdfast/client"
)

const (
	tasksExtension = "io.modelcontextprotocol/tasks"
	// pollInterval keeps a user who polls three tasks under the general rate limit.
	pollInterval = 2 * time.Second
)

var (
	taskMethods = []string{"tasks/get", "tasks/cancel", "tasks/update"}

	errNeedsTasks = &jsonrpc.Error{
		Code: mcp.CodeMissingRequiredClientCapabilities, Message: "declare the extension " + tasksExtension,
		Data: json.RawMessage(`{"requiredCapabilities":{"extensions":{"` + tasksExtension + `":{}}}}`),
	}
)

// hasTasks reports whether a request declares the extension.
func hasTasks(meta mcp.Meta) bool {
	capabilities, _ := meta[mcp.MetaKeyClientCapabilities].(map[string]any)
	extensions, _ := capabilities["extensions"].(map[string]any)
	return extensions[tasksExtension] != nil
}

// pendingTask is the error with which a tool hands the client a task to poll.
type pendingTask struct{ *client.Task }

func (t pendingTask) Error() string { return "task " + t.ID + " has not finished" }

type taskParams struct {
	mcp.ParamsBase
	TaskID string `json:"taskId"`
}

type typedResult struct {
	mcp.ResultBase
	ResultType string `json:"resultType"`
}

// taskStatus is the extension's CreateTaskResult and GetTaskResult.
type taskStatus struct {
	typedResult
	TaskID         string         `json:"taskId"`
	Status         string         `json:"status"`
	StatusMessage  string         `json:"statusMessage"`
	CreatedAt      time.Time      `json:"createdAt"`
	LastUpdatedAt  time.Time      `json:"lastUpdatedAt"`
	TTL            *int64         `json:"ttlMs"` // null: the cluster's retention decides
	PollIntervalMs int64          `json:"pollIntervalMs"`
	Result         map[string]any `json:"result,omitempty"`
	Error          *jsonrpc.Error `json:"error,omitempty"`
}

func describeTask(resultType string, t *client.Task) *taskStatus {
	return &taskStatus{
		typedResult: typedResult{ResultType: resultType}, TaskID: t.ID, Status: "working", StatusMessage: cmp.Or(t.Waiting, t.State),
		CreatedAt: t.SubmittedAt, LastUpdatedAt: *cmp.Or(t.FinishedAt, t.StartedAt, &t.SubmittedAt), PollIntervalMs: pollInterval.Milliseconds(),
	}
}

func (s *Server) addTasksExtension() {
	for _, method := range taskMethods {
		err := mcp.AddReceivingCustomMethod(s.sdk, method, func(ctx context.Context, _ *mcp.ServerSession, p *taskParams) (mcp.Result, error) {
			if p == nil || !hasTasks(p.Meta) {
				return nil, errNeedsTasks
			}
			result, err := (&call{Client: requestOf(ctx).API, host: s.host}).taskMethod(ctx, method, p.TaskID, s.adviceFilter(requestOf(ctx).Caller))
			requestOf(ctx).unavailable.Store(client.HasCode(err, client.CodeUnavailable))
			switch {
			case p.TaskID == "", client.IsNotFound(err), client.IsInvalid(err), client.IsForbidden(err):
				return nil, &jsonrpc.Error{Code: jsonrpc.CodeInvalidParams, Message: err.Error()}
			case err != nil:
				return nil, &jsonrpc.Error{Code: jsonrpc.CodeInternalError, Message: err.Error()}
			}
			return result, nil
		})
		if err != nil {
			panic(err) // a newer SDK implements the method itself
		}
	}
}

func (c *call) taskMethod(ctx context.Context, method, id string, filter adviceFilter) (mcp.Result, error) {
	acknowledged := &typedResult{ResultType: "complete"}
	if method == "tasks/cancel" {
		_, err := c.cancel(ctx, id)
		return acknowledged, err
	}
	t, err := c.Get(ctx, id)
	if err != nil || method == "tasks/update" { // no task asks for input, so any response is stale
		return acknowledged, err
	}
	r, isCommand, err := c.reportCommand(ctx, t)
	if err != nil {
		return nil, err
	}
	if isCommand {
		t.State = r.State
	} else {
		r = c.report(ctx, t)
	}
	status := describeTask("complete", t)
	switch t.State {
	case "cancelled":
		status.Status = "cancelled"
	case "expired":
		status.Status, status.Error = "failed", &jsonrpc.Error{Code: jsonrpc.CodeInternalError, Message: "no node could start the task in time"}
	case "succeeded", "failed":
		filter.result(reflect.ValueOf(&r).Elem())
		report := resultText(r)
		status.Status, status.Result = "completed", map[string]any{
			"resultType": "complete", "isError": t.State == "failed",
			"structuredContent": json.RawMessage(report), "content": []mcp.Content{&mcp.TextContent{Text: report}},
		}
	}
	return status, nil
}
