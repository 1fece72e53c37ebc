package demo

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/chaos/cluster"
	"holdfast/client"
)

// The demo must be able to say no: whatever differs is counted, named, and
// makes it fail.
func TestVerdictFindsWhatDiffers(t *testing.T) {
	source := t.TempDir()
	if err := os.MkdirAll(filepath.Join(source, "a"), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(source, "a", "a.go"), []byte("package a\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	want, err := direct(filepath.Join(source, "a"))
	if err != nil {
		t.Fatal(err)
	}
	task := func(id, state, tail string) *client.Task {
		return &client.Task{ID: id, State: state, Result: &client.TaskResult{Tail: tail + "\n"}}
	}
	good := task("t1", "succeeded", want)
	for _, c := range []struct {
		name  string
		tasks []*client.Task
		want  Verdict
		says  string
	}{
		{"as it should be", []*client.Task{good}, Verdict{Correct: 1}, ""},
		{"forgotten", nil, Verdict{Lost: 1}, "unknown now"},
		{"not ended", []*client.Task{task("t1", "running", "")}, Verdict{Lost: 1}, "running"},
		{"submitted twice", []*client.Task{good, task("t2", "succeeded", want)}, Verdict{Correct: 1, Twice: 1}, "2 times"},
		{"another result", []*client.Task{task("t1", "succeeded", "1 2 3")}, Verdict{}, "1 2 3"},
		{"failed", []*client.Task{task("t1", "failed", want)}, Verdict{}, "failed"},
		{"another task", []*client.Task{task("t7", "succeeded", want)}, Verdict{}, "t7"},
	} {
		v := Verdict{Tasks: 1}
		v.judge("a", want, result{id: "t1", tasks: c.tasks, output: want})
		if v.Correct != c.want.Correct || v.Lost != c.want.Lost || v.Twice != c.want.Twice {
			t.Errorf("%s: %s", c.name, &v)
		}
		if (v.Err() == nil) != (c.says == "") {
			t.Errorf("%s: the demo ends with %v", c.name, v.Err())
		}
		if says := strings.Join(v.Wrong, "\n"); !strings.Contains(says, c.says) || c.says == "" && says != "" {
			t.Errorf("%s: it says %q", c.name, says)
		}
	}
	v := Verdict{Tasks: 1}
	if v.judge("a", want, result{id: "t1", tasks: []*client.Task{good}}); v.Err() == nil {
		t.Error("a task without its output file counts as correct")
	}
	if (&Verdict{}).Err() == nil {
		t.Error("a demo without tasks succeeds")
	}
}

// What the demo leaves behind is an error that names it.
func TestLeftoversAreFound(t *testing.T) {
	groups := groupsOf(&cluster.Cluster{Nodes: []*cluster.Node{{ID: "abcdefghijklmnop"}}})
	work := filepath.Join(t.TempDir(), "work")
	if err := leftovers(work, groups); err != nil {
		t.Fatalf("nothing is there: %v", err)
	}
	if err := os.Mkdir(work, 0o700); err != nil {
		t.Fatal(err)
	}
	left := exec.Command("/bin/sh", "-c", "echo; read x", work)
	in, err := left.StdinPipe() // it ends with the test
	if err != nil {
		t.Fatal(err)
	}
	out, err := left.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := left.Start(); err != nil {
		t.Fatal(err)
	}
	// Start can return before the kernel shows the new command line.
	if _, err := out.Read(make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	err = leftovers(work, groups)
	for _, want := range []string{"directory " + work, "process "} {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q is not in %v", want, err)
		}
	}
	for _, name := range []string{"cpu/holdfast-abcdefghijkl", "cpu/holdfast-of-others"} {
		if err := os.MkdirAll(filepath.Join(work, name), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if found, err := cgroups(work, groups); err != nil || len(found) != 1 || filepath.Base(found[0]) != "holdfast-abcdefghijkl" {
		t.Errorf("cgroups: %v, %v", found, err)
	}
	in.Close()
	_ = left.Wait() // the shell's read ends with 1
}
