//go:build gvisor

package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"holdfast/chaos/suite"
	"holdfast/client"
)

type commandToolArgs = map[string]any

// commandToolResult has the fields with which MCP's tools describe a command.
type commandToolResult struct {
	TaskID                    string `json:"task_id"`
	ExitCode                  *int   `json:"exit_code"`
	State, Workspace, Process string
	Stdout, Output, Content   string
	Running                   bool
	Tasks                     []commandToolResult
}

func (r commandToolResult) outcome() string {
	if r.ExitCode == nil {
		return r.State
	}
	return fmt.Sprint(r.State, " ", *r.ExitCode)
}

func (m *machines) commandTool(name string, args commandToolArgs) commandToolResult {
	m.Helper()
	request, _ := json.Marshal(commandToolArgs{"jsonrpc": "2.0", "id": 1, "method": "tools/call", "params": commandToolArgs{"name": name, "arguments": args}})
	text, err := m.cl.MCP(m.ctx, request)
	m.ok(err)
	var response struct {
		Result struct{ StructuredContent *commandToolResult }
	}
	m.ok(json.Unmarshal(text, &response))
	if response.Result.StructuredContent == nil {
		m.Fatalf("%s %v: %s", name, args, text)
	}
	return *response.Result.StructuredContent
}

// trackedCommand is a call of run_command, and the outcome that every tool must give.
type trackedCommand struct {
	commandToolResult
	name, want string
}

func (m *machines) trackCommand(runtime, name, script string, waitSeconds int, want string) *trackedCommand {
	m.Helper()
	c := &trackedCommand{name: m.Name() + "/" + runtime + "/" + name, want: want}
	args := commandToolArgs{"template": runtime, "name": c.name, "command": []string{"sh", "-c", "echo log | tee out; " + script}, "wait_seconds": waitSeconds}
	if !strings.HasPrefix(name, "bare") {
		args["outputs"] = []string{"out"}
	}
	c.commandToolResult = m.commandTool("run_command", args)
	if waitSeconds > 0 && c.outcome() != want {
		m.Errorf("run_command of %s: %s, want %s", c.name, c.outcome(), want)
	}
	return c
}

func (m *machines) requireToolsAgree(c *trackedCommand) {
	m.Helper()
	rows := m.commandTool("list_tasks", commandToolArgs{"name": c.name}).Tasks
	if len(rows) != 1 {
		m.Fatalf("%s has the rows %+v", c.name, rows)
	}
	task := commandToolArgs{"task_id": rows[0].TaskID}
	got := m.commandTool("get_task", commandToolArgs{"task_id": rows[0].TaskID, "wait_seconds": 50})
	if !strings.HasPrefix(got.outcome(), c.want) {
		m.Fatalf("get_task of %s: %s, want %s", c.name, got.outcome(), c.want)
	}
	c.want = got.outcome()
	others := m.commandTool("list_tasks", commandToolArgs{"name": c.name, "states": []string{got.State}}).Tasks
	if len(others) != 1 {
		m.Errorf("%s is not listed as %s", c.name, got.State)
	}
	if c.Workspace != "" {
		process := m.commandTool("workspace_get_process", commandToolArgs{"workspace": c.Workspace, "process": c.Process})
		if process.Running || process.Output != got.Stdout {
			m.Errorf("the process of %s is %+v", c.name, process)
		}
		process.State = got.State // it has only an exit code
		others = append(others, process)
	}
	for i, other := range append(others, m.commandTool("cancel_task", task)) {
		if other.outcome() != c.want {
			m.Errorf("tool %d has %s as %s, want %s", i, c.name, other.outcome(), c.want)
		}
	}
	exited := c.want == "succeeded 0" || c.want == "failed 3"
	if output := m.commandTool("read_output", task).Content; output != got.Stdout || exited && output != "log\n" {
		m.Errorf("%s has the outputs %q and %q", c.name, output, got.Stdout)
	}
}

func startCommandMachines(t *testing.T) *machines {
	m := startMachines(t, 1, "HOLDFAST_DRAIN=2s")
	m.holdfast("settings", "set", "rate_limit.mcp", "0")
	for _, runtime := range []string{"native", "gvisor"} {
		m.holdfast("template", "create", runtime, "--runtime", runtime, "--image", "box:1", "--writable", "--memory", "128MiB", "--work-dir", "/work", "--on-loss", "fail")
	}
	return m
}

func TestCommandHasOneRecord(t *testing.T) {
	suite.Mark(t, suite.Full)
	t.Parallel()
	m := startCommandMachines(t)
	// The outcome of a command that runs at the time, natively and on gVisor. It exits with 3 if it can go on.
	for event, wants := range map[string][2]string{
		"stop":    {"failed", "failed 3"},
		"cancel":  {"failed", "cancelled"},
		"drain":   {"failed", "failed 3"},
		"delay":   {"failed 3", "failed 3"}, // a drain with --move-after
		"restart": {"failed", "failed 3"},
		"crash":   {"failed 125", "failed 125"},
		"delete":  {"cancelled", "cancelled"},
	} {
		t.Run(event, func(t *testing.T) { crossCommandsWith(m.in(t), event, wants) })
	}
}

func crossCommandsWith(m *machines, event string, wants [2]string) {
	var all, running []*trackedCommand
	add := func(c *trackedCommand) {
		all = append(all, c)
		switch event { // at once, so that it comes just after an exit
		case "stop", "cancel":
			m.commandTool("workspace_stop", commandToolArgs{"workspace": c.Workspace})
		case "delete":
			m.commandTool("workspace_delete", commandToolArgs{"workspace": c.Workspace})
		}
	}
	for i, runtime := range []string{"native", "gvisor"} {
		running = append(running, m.trackCommand(runtime, "running", "until [ -e end ]; do sleep 0.2; done; exit 3", 0, wants[i]))
		add(running[i])
		add(m.trackCommand(runtime, "failure", "exit 3", 50, "failed 3"))
		add(m.trackCommand(runtime, "daemon", "sleep 600 >/dev/null 2>&1 &", 50, "succeeded 0"))
	}
	node := m.cluster.Nodes[0]
	switch event {
	case "cancel":
		row := m.commandTool("list_tasks", commandToolArgs{"name": running[1].name, "states": []string{"running"}}).Tasks[0]
		m.commandTool("cancel_task", commandToolArgs{"task_id": row.TaskID})
	case "drain":
		m.drainAndReturn(node.ID)
	case "delay":
		m.holdfast("nodes", "drain", node.ID, "--move-after", "1h")
	case "restart", "crash":
		m.ok(node.Signal(map[string]syscall.Signal{"restart": syscall.SIGTERM, "crash": syscall.SIGKILL}[event]))
		<-node.Ended()
		m.ok(m.cluster.StartNode(node))
		m.ok(m.cluster.WaitReady(m.ctx, node))
		m.awaitGVisor()
	}
	for _, c := range running {
		if c.want == "failed 3" {
			m.commandTool("workspace_write_files", commandToolArgs{"workspace": c.Workspace, "files": []commandToolArgs{{"path": "end", "content": ""}}})
		}
	}
	if event == "delay" {
		for _, c := range running {
			m.requireToolsAgree(c)
		}
		m.drainAndReturn(node.ID, "--move-after", "0s")
	}
	for _, c := range all {
		m.requireToolsAgree(c)
		if event != "delete" {
			m.commandTool("workspace_delete", commandToolArgs{"workspace": c.Workspace})
			m.requireToolsAgree(c)
		}
	}
}

// drainAndReturn undoes the drain once nothing runs.
func (m *machines) drainAndReturn(node string, flags ...string) {
	m.holdfast(slices.Concat([]string{"nodes", "drain", node}, flags)...)
	until(m.T, m.ctx, "the drain", func(ctx context.Context) error {
		list, err := m.cl.ListPage(ctx, client.ListFilter{States: []string{"running"}})
		if err == nil && len(list.Tasks) > 0 {
			err = fmt.Errorf("%d tasks run", len(list.Tasks))
		}
		return err
	})
	m.holdfast("nodes", "undrain", node)
}

func TestCommandRecordOutlivesItsWorkspace(t *testing.T) {
	suite.Mark(t, suite.Full)
	t.Parallel()
	m := startCommandMachines(t)
	for _, runtime := range []string{"native", "gvisor"} {
		m.requireToolsAgree(m.trackCommand(runtime, "bare-true", "true", 50, "succeeded 0"))
		m.requireToolsAgree(m.trackCommand(runtime, "bare-false", "false", 50, "failed 1"))
		c := m.trackCommand(runtime, "read", "exit 3", 50, "failed 3")
		m.commandTool("workspace_stop", commandToolArgs{"workspace": c.Workspace})
		m.contains(m.commandTool("workspace_read_file", commandToolArgs{"workspace": c.Workspace, "path": "out"}).Content, "log")
		m.commandTool("workspace_delete", commandToolArgs{"workspace": c.Workspace})
		m.requireToolsAgree(c)
	}
}

func TestE2BMetricsCountSharedMemoryOnce(t *testing.T) {
	t.Parallel()
	m := startCommandMachines(t)
	for _, runtime := range []string{"native", "gvisor"} {
		m.holdfast("workspace", "create", runtime, "--template", runtime, "--memory", "512MiB", "--cpus", "1")
		const forks = `head -c 9000000 /dev/urandom >file; sync; x=0123456789; for i in $(seq 21); do x=$x$x; done; for i in $(seq 12); do (sleep 600; :) & done; touch ready; wait`
		m.holdfast("workspace", "exec", runtime, "--detach", "--", "sh", "-c", forks)
		m.sh(runtime, "until [ -e ready ]; do sleep 0.1; done", "")
		var samples []struct{ MemUsed, DiskUsed, DiskTotal int64 }
		m.ok(m.dialE2B().call(m.ctx, "GET /sandboxes/"+runtime+"/metrics", nil, &samples))
		if s := samples[0]; s.MemUsed < 20e6 || s.MemUsed > 200e6 || s.DiskUsed < 9e6 || s.DiskTotal <= s.DiskUsed {
			t.Errorf("%s: %+v", runtime, s)
		}
		m.sh(runtime, "echo $(($(stat -f -c '%S * %b' /work)))", fmt.Sprintln(samples[0].DiskTotal))
	}
	if log := m.holdfast("events", "--commands"); strings.Contains(log, "measure") || !strings.Contains(log, "touch ready") {
		t.Errorf("the commands are:\n%s", log)
	}
}
