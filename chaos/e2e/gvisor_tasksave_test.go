//go:build gvisor

package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/chaos/suite"
	"holdfast/internal/poll"
)

func TestGVisorTaskStartsFromASave(t *testing.T) {
	suite.Mark(t, suite.Full)
	t.Parallel()
	m := startMachines(t, 1)
	m.dir = m.TempDir()
	m.createMachine("dev")
	m.holdfast("workspace", "create", "native", "--image", "box:1", "--writable", "--memory", "128MiB")
	m.sh("dev", "echo saved >/mine; chown ann /mine; head -c 5000000 /dev/urandom >big", "")
	m.sh("native", "echo saved >/mine", "")
	for _, source := range []string{"dev", "native"} {
		save := strings.TrimSpace(m.holdfast("workspace", "save", source))
		m.contains(m.holdfast("run", "--files-from", save, "--runtime", "gvisor", "--image", "box:1", "--user", "ann", "--output", source+"/out",
			"--", "sh", "-ec", "stat -c owner=%u /mine; cp /mine "+source+"/out"), "owner=1001")
		if got, err := os.ReadFile(filepath.Join(m.dir, source, "out")); string(got) != "saved\n" {
			t.Errorf("the output is %q: %v", got, err)
		}
	}
}

func TestGVisorWorkspaceStopsAfterItsCommand(t *testing.T) {
	t.Parallel()
	m := startMachines(t, 1)
	m.holdfast("template", "create", "box", "--runtime", "gvisor", "--image", "box:1", "--memory", "128MiB", "--work-dir", "/work")
	call := func(tool, arguments string) []byte {
		response, err := m.cl.MCP(m.ctx, []byte(`{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"`+tool+`","arguments":`+arguments+`}}`))
		m.ok(err)
		return response
	}
	var started struct {
		Result struct {
			StructuredContent struct{ Workspace, Process string }
		}
	}
	m.ok(json.Unmarshal(call("run_command", `{"template":"box","wait_seconds":0,"command":["sh","-c","until [ -e end ]; do sleep 0.2; done; echo result; exit 3"]}`), &started))
	run := started.Result.StructuredContent
	w, err := m.cl.Workspace(m.ctx, run.Workspace)
	m.ok(err)
	call("workspace_write_files", `{"workspace":"`+run.Workspace+`","files":[{"path":"end","content":"now"}]}`)
	_, err = m.cl.Wait(m.ctx, w.Task)
	m.ok(err)
	m.contains(string(call("workspace_get_process", `{"workspace":"`+run.Workspace+`","process":"`+run.Process+`"}`)), `"exit_code":3`, `"output":"result\n"`)
}

func TestGVisorTaskStartsWithFreshOutputs(t *testing.T) {
	suite.Mark(t, suite.Full)
	t.Parallel()
	m := startMachines(t, 1)
	m.dir = m.TempDir()
	m.createMachine("dev")
	m.sh("dev", "cd /work; mkdir -p out/d; echo trial >out/d/old; chown -R ann out; chmod 700 out/d; head -c 5000000 /dev/urandom >big", "")
	save := strings.TrimSpace(m.holdfast("workspace", "save", "dev"))
	m.contains(m.holdfast("run", "--files-from", save, "--runtime", "gvisor", "--image", "box:1", "--user", "ann", "--output", "out", "--fresh-outputs",
		"--", "sh", "-ec", "echo new >out/d/new; echo $(stat -c '%u %a' out/d) $(ls -A out/d)."), "1001 700 new.")
}

func TestGVisorStopWithoutMemoryKeepsResults(t *testing.T) {
	suite.Mark(t, suite.Full)
	t.Parallel()
	m := startMachines(t, 1)
	m.createMachine("dev")
	process := m.commandTool("workspace_start_process", commandToolArgs{"workspace": "dev", "command": []string{"sh", "-c", "echo result; exit 3"}}).Process
	poll.True(t, "the process to end", func() bool {
		p, err := m.cl.Process(m.ctx, "dev", process)
		return err == nil && p.Result != nil
	})
	_, err := m.cl.StopWorkspaceFilesOnly(m.ctx, "dev")
	m.ok(err)
	got := m.commandTool("workspace_get_process", commandToolArgs{"workspace": "dev", "process": process})
	if got.outcome() != " 3" || got.Output != "result\n" {
		t.Errorf("got %+v", got)
	}
}
