package taskio

import (
	"strings"
	"testing"

	"holdfast/client"
)

// The exit codes of ends that are not the command's own are told apart.
func TestLimitCodes(t *testing.T) {
	for reason, want := range map[string]int{"cpu_time": 152, "output_limit": 153, "disk_limit": 153, "timeout": 124, "out_of_memory": 137, "lost": 125, "shutdown": 125} {
		task := &client.Task{State: "failed", Result: &client.TaskResult{Reason: reason}}
		if got := TaskCode(task); got != want {
			t.Errorf("%s: %d, want %d", reason, got, want)
		}
		if text := Ending(task); text == "" || text == reason && reason != "timeout" {
			t.Errorf("%s is described as %q", reason, text)
		}
	}
}

func TestTaskCode(t *testing.T) {
	code := func(n int) *client.TaskResult { return &client.TaskResult{Reason: "exit", ExitCode: &n} }
	tests := []struct {
		state string
		r     *client.TaskResult
		want  int
	}{
		{"succeeded", code(0), 0},
		{"failed", code(7), 7},
		{"failed", code(256), 0},
		{"failed", &client.TaskResult{Reason: "signal", Signal: "SIGSEGV"}, 139},
		{"failed", &client.TaskResult{Reason: "signal", Signal: "TERM"}, 143},
		{"failed", &client.TaskResult{Reason: "signal", Signal: "WHAT"}, 125},
		{"failed", &client.TaskResult{Reason: "timeout"}, 124},
		{"failed", &client.TaskResult{Reason: "out_of_memory"}, 137},
		{"failed", &client.TaskResult{Reason: "lost"}, 125},
		{"failed", &client.TaskResult{Reason: "shutdown"}, 125},
		{"failed", &client.TaskResult{Reason: "start_failed"}, 127},
		{"cancelled", nil, 130},
		{"cancelled", &client.TaskResult{Reason: "cancelled"}, 130},
		{"expired", nil, 124},
	}
	for _, tt := range tests {
		if got := TaskCode(&client.Task{State: tt.state, Result: tt.r}); got != tt.want && !(tt.r != nil && tt.r.ExitCode != nil && *tt.r.ExitCode == 256 && got == 1) {
			t.Errorf("%s %+v: %d, want %d", tt.state, tt.r, got, tt.want)
		}
	}
}

func TestEndingNamesTheFlagToRaise(t *testing.T) {
	for reason, flag := range map[string]string{"cpu_time": "--cpu-time", "disk_limit": "--scratch"} {
		if text := Ending(&client.Task{Result: &client.TaskResult{Reason: reason}}); !strings.HasSuffix(text, "raise "+flag) {
			t.Errorf("%s: %q", reason, text)
		}
	}
	fullWork := &client.TaskResult{Reason: "disk_limit", Message: "request more with --disk"}
	if text := Ending(&client.Task{Result: fullWork}); strings.Contains(text, "scratch") {
		t.Errorf("a full working directory: %q", text)
	}
}
