package stepd

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"os"
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func TestImportsLetItStartEarly(t *testing.T) {
	out, err := exec.Command("go", "list", "-deps", ".").Output()
	if err != nil {
		t.Fatal("it needs the go command:", err)
	}
	for _, late := range []string{"net", "regexp", "path/filepath", "os/exec", "runtime/debug", "math/big"} {
		if slices.Contains(strings.Fields(string(out)), late) {
			t.Errorf("with %s, every job would initialize most of the binary", late)
		}
	}
}

func TestPayloadKeepsEveryByte(t *testing.T) {
	want := &Payload{Settings{Umask: 0o27, Limits: Limits{StackBytes: 1<<64 - 1}}, "#!/bin/sh\n\xff", []string{"", "a=b"}, []string{"A=\xfe\n"}}
	r := bufio.NewReader(bytes.NewReader(append(want.Pack(), "next"...)))
	got, err := Unpack(r)
	rest, _ := io.ReadAll(r)
	if err != nil || !reflect.DeepEqual(got, want) || string(rest) != "next" {
		t.Errorf("got %+v, %v, and then %q", got, err, rest)
	}
}

func TestFileNames(t *testing.T) {
	env := environ{"SLURM_JOB_ID": "12", "SLURM_JOB_NAME": "%j"}
	for pattern, want := range map[string]string{"%4j-%x.%s": "0012-%j.batch", "%%j%z%3": "%j%z%3", `a\%j`: "a%j", "%99J%": "0000000012%"} {
		if got := env.fileName(pattern); got != want {
			t.Errorf("%s gives %s, want %s", pattern, got, want)
		}
	}
}

// stepIn reads a step's options in a job whose script has changed no variable.
func stepIn(words []string, job environ, devices map[string]int64) (*step, error) {
	return (&Settings{Devices: devices}).parseStep(words, job, job)
}

func stepOf(line string) (*step, error) {
	return stepIn(strings.Fields(line), environ{"SLURM_CPUS_ON_NODE": "4"}, map[string]int64{"gpu": 1})
}

func TestStepOptions(t *testing.T) {
	for line, want := range map[string]string{
		"a -c 9": "1 1 [a -c 9]", "-lOc2 -K a": "2 2 [a]", "--cpus-per-t 3 --exclusive -- -a": "3 1 [-a]", "-N1-2 -Gt4:1 --mem=1 a": "1 1 [a]",
		"--cpu_bind=v --accel-bind=gn a": "1 1 [a]",

		"": "", "-c": "", "-c5 a": "", "-N2 a": "", "--over a": "", "--label=x a": "", "-G2 a": "", "--gres=fpga a": "",
	} {
		got := ""
		if s, err := stepOf(line); err == nil {
			got = fmt.Sprint(s.cpus, s.tasks, s.command)
		}
		if got != want {
			t.Errorf("%q gives %q, want %q", line, got, want)
		}
	}
}

func FuzzStepOptions(f *testing.F) {
	f.Add("-lc2 --gres=gpu:t4:1 -o %3t -D x --export=A='1,2' -- a")
	f.Fuzz(func(t *testing.T, line string) {
		s, err := stepOf(line)
		if err != nil {
			return
		}
		env := s.environ(0, environ{}, environ{})
		env.fileName(s.streams(env).output)
		if s.cpus < 1 || s.cpus > 4 || len(s.command) == 0 {
			t.Errorf("got %+v", s)
		}
	})
}

func TestLongLinesGetOneLabel(t *testing.T) {
	var out strings.Builder
	long := strings.Repeat("x", 10_000)
	err := copyLabelled(&out, strings.NewReader(long+"\n\nend"), "0: ")
	if err != nil || out.String() != "0: "+long+"\n0: \n0: end" {
		t.Errorf("got %d bytes, %v", out.Len(), err)
	}
}

func TestTaskKnowsItsProcess(t *testing.T) {
	command := []string{"sh", "-c", `[ "$SLURM_TASK_PID $1" = "$$ word" ] && kill -0 -$$ && exit 7`, "sh", "word"}
	pid, err := startTask(command, environ{"PATH": "/none:/bin", "SLURM_TASK_PID": "1"}, [3]*os.File{os.Stdin, os.Stdout, os.Stderr}, true)
	if err != nil {
		t.Fatal(err)
	}
	if code := awaitChild(pid); code != 7 {
		t.Errorf("it exited with %d", code)
	}
}
