package stepd

import (
	"bufio"
	"cmp"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"
)

func TestTimeLimitOfAStep(t *testing.T) {
	const invalid = -1
	for text, minutes := range map[string]time.Duration{
		"5": 5, "0:05": 1, "1:30": 2, "1:02:03": 63, "1-2": 26 * 60, "1-0:30": 24*60 + 30, "0-0:0:61": 2, "0": 0, "unlimited": 0, "9999999-0": maxTime / time.Minute,
		"1h": invalid, "1:2:3:4": invalid, "1-2-3": invalid, "1-": invalid, "+5": invalid, "12345678": invalid,
	} {
		s, err := stepOf("--time=" + text + " fit")
		if (err != nil) != (minutes == invalid) || err == nil && s.limit != minutes*time.Minute {
			t.Errorf("%s: got %+v, %v", text, s, err)
		}
	}
}

func TestStepFollowsOrRefusesItsVariables(t *testing.T) {
	job := testJob("SLURM_TIMELIMIT=3 SLURM_STEP_GRES=gpu:1 SLURM_GRES=gpu:2 SLURM_NNODES=1")
	if s, err := testSettings.parseStep([]string{"fit"}, job, job); err != nil || s.limit != 3*time.Minute || s.local().holds.gpus != 1 {
		t.Errorf("got %+v, %v", s, err)
	}
	job["SLURM_TASK_PROLOG"] = "setup"
	if _, err := testSettings.parseStep([]string{"fit"}, job, job); err == nil || !strings.HasPrefix(err.Error(), "SLURM_TASK_PROLOG: ") {
		t.Errorf("got %v", err)
	}
}

func TestStepAtItsLimitGetsTermAndThenKill(t *testing.T) {
	step := &turn{number: 1<<30 + 1<<24 + os.Getpid()} // no other process has its mark
	task := exec.CommandContext(t.Context(), "bash", "-c", "trap 'echo warned' TERM; echo ready; while :; do read -rt 0.05; done")
	task.Env = []string{stepMark(step.number) + "=1"}
	_, inputErr := task.StdinPipe() // it stays open
	output, err := task.StdoutPipe()
	if err := cmp.Or(err, inputErr); err != nil {
		t.Fatal(err)
	}
	if err := task.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(output)
	lines.Scan()
	s := &supervisor{Payload: &Payload{}, events: make(chan func(), 1), sruns: map[int]*turn{7: step}}
	s.serve("timeout", "7")
	if lines.Scan(); lines.Text() != "warned" || !step.note.TimedOut || s.stopping {
		t.Fatalf("the task has said %q, and its note is %+v", lines.Text(), step.note)
	}
	afterGrace := <-s.events
	afterGrace()
	_ = task.Wait() // its state has the result
	if got := task.ProcessState.Sys().(syscall.WaitStatus).Signal(); got != syscall.SIGKILL {
		t.Errorf("it has ended by %v", got)
	}
}
