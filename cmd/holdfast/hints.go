package main

import (
	"cmp"
	"context"
	"io"
	"io/fs"
	"os"
	"strings"
	"time"

	"holdfast/client"
)

// hintUnsentInput points out input from a pipe or file that the task will not get.
// It reads nothing: in a shell loop the input belongs to the next command.
func (a *app) hintUnsentInput() {
	in := a.in
	if wrapped, ok := in.(*input); ok {
		in = wrapped.from
	}
	f, ok := in.(*os.File)
	if !ok {
		return
	}
	if st, err := f.Stat(); err == nil && hasInput(f, st) {
		a.note("standard input is not sent to the task: add -i to send it")
	}
}

func hasInput(f *os.File, st fs.FileInfo) bool {
	if st.Mode().IsRegular() {
		offset, err := f.Seek(0, io.SeekCurrent)
		return err == nil && offset < st.Size()
	}
	return st.Mode()&fs.ModeNamedPipe != 0 && pipeHasData(f)
}

// hintResult says on stderr what a task's output and exit code do not show.
func (a *app) hintResult(t *client.Task) {
	if a.json || t.Result == nil {
		return
	}
	a.warnTruncated(t)
	a.hintEgress(t)
	if hint := likelyLimit(t); hint != "" {
		a.note("task %s: %s", t.ID, hint)
	}
}

func (a *app) warnTruncated(t *client.Task) {
	if _, why, byNode := strings.Cut(t.Result.Message, "the output is truncated: "); byNode && t.Result.Truncated {
		a.warn("task %s: the output is truncated: %s", t.ID, clean(why))
	} else if t.Result.Truncated {
		a.warn("task %s wrote more output than its limit kept: the output is truncated; raise --output-limit", t.ID)
	}
}

// likelyLimit guesses from a failed task's last output at limits that its node cannot
// observe: a runtime enforces its own heap size, and compilers empty /tmp before they exit.
func likelyLimit(t *client.Task) string {
	if t.State != "failed" || t.Result.Message != "" {
		return ""
	}
	switch tail := strings.ToLower(t.Result.Tail); {
	case strings.Contains(tail, "java heap space"), strings.Contains(tail, "javascript heap out of memory"):
		return "its heap was full; the default heap size follows the memory limit: raise --memory"
	case strings.Contains(tail, "ignoring go.mod in system temp root"):
		return "Go ignores a go.mod directly in /tmp: work in a subdirectory, or add --input . to start in /work"
	case strings.Contains(tail, "no space left on device") && t.Spec != nil && len(t.Spec.Inputs) > 0:
		return "changing a large input copies all of it into /work: raise --disk; if /tmp was full instead, raise --memory"
	case strings.Contains(tail, "no space left on device"):
		return "/tmp may have been full; it holds half of the memory limit: raise --memory"
	}
	return ""
}

// logs prints one stream of a task's output, and then says what is missing from it.
func (a *app) logs(ctx context.Context, cl *client.Client, id string, o client.OutputOptions) error {
	if err := copyOutput(ctx, cl, id, a.out, o); err != nil {
		return err
	}
	// Output can be read without a leader; the hints must not wait for one.
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	t, err := cl.Get(ctx, id)
	if err == nil && o.Follow && t.State == "running" {
		// The output ends a moment before the result is recorded.
		t, err = a.settled(ctx, cl, id, cmp.Or(o.Attempt, t.Attempt))
	}
	if err != nil || t.Result == nil || o.Attempt != 0 && o.Attempt != t.Attempt {
		return nil // the output was delivered, and there is no result to compare it with
	}
	a.warnTruncated(t)
	if o.Stream == "stdout" && t.Result.StdoutBytes == 0 && t.Result.StderrBytes > 0 {
		a.note("task %s wrote only to stderr: holdfast logs --stderr %s", t.ID, t.ID)
	}
	return nil
}
