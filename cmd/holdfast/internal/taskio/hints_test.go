package taskio

import (
	"strings"
	"testing"

	"holdfast/client"
)

func TestLikelyLimit(t *testing.T) {
	for _, c := range []struct {
		state, message, tail string
		hint                 bool
	}{
		{"failed", "", "java.lang.OutOfMemoryError: Java heap space", true},
		{"failed", "", "write error: No space left on device", true},
		{"failed", "it failed with its scratch folder full", "No space left on device", false},
		{"succeeded", "", "No space left on device", false},
		{"failed", "", "syntax error", false},
	} {
		got := likelyLimit(&client.Task{State: c.state, Result: &client.TaskResult{Message: c.message, Tail: c.tail}})
		if (got != "") != c.hint {
			t.Errorf("%+v: %q", c, got)
		}
	}
}

func TestFullSharedMemoryIsNotBlamedOnTmp(t *testing.T) {
	result := &client.TaskResult{Tail: "RuntimeError: unable to write to file </torch_7_1_0>: No space left on device (28)"}
	if got := likelyLimit(&client.Task{State: "failed", Result: result}); !strings.HasPrefix(got, "/dev/shm") {
		t.Errorf("the hint is %q", got)
	}
}
