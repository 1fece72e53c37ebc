package lateoutput

import (
	"os"
	"os/exec"
	"strings"
	"testing"
	"testing/synctest"
)

func TestFilterThatNeverEndsFailsACommand(t *testing.T) {
	for name, holdsOutput := range map[string]bool{"it writes to the output": true, "it writes elsewhere": false} {
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		defer r.Close()
		defer w.Close()
		filter := exec.CommandContext(t.Context(), "tail", "-f", "/dev/null")
		if holdsOutput {
			filter.Stdout = w
		}
		input, err := filter.StdinPipe()
		if err == nil {
			err = filter.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		input.Close()
		t.Cleanup(func() { _ = filter.Wait() })
		synctest.Test(t, func(t *testing.T) {
			got := new(Watcher).Wait(t.Context(), Remains{Pipes: []*os.File{r}, Processes: func() []int { return []int{filter.Process.Pid} }})
			if got.Failed != holdsOutput || strings.Contains(got.Message, "had not finished") != holdsOutput {
				t.Errorf("%s: %+v", name, got)
			}
		})
	}
}
