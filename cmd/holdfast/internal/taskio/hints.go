package taskio

import (
	"cmp"
	"context"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

// HintResult says on stderr what a task's output and exit code do not show.
func HintResult(a *cli.App, t *client.Task) {
	if a.JSON || t.Result == nil {
		return
	}
	warnTruncated(a, t)
	hintEgress(a, t)
	if hint := likelyLimit(t); hint != "" {
		a.Note("task %s: %s", t.ID, hint)
	}
}

func warnTruncated(a *cli.App, t *client.Task) {
	if t.Result.TruncatedByNode {
		a.Warn("task %s: %s", t.ID, cli.Clean(t.Result.Message))
	} else if accepted := t.Spec != nil && t.Spec.OnOutputLimit == "truncate"; t.Result.Truncated && !accepted {
		a.Warn("task %s wrote more output than its limit kept: the output is truncated; raise --output-limit", t.ID)
	}
}

// likelyLimit guesses from a failed task's last output at limits that its node cannot
// observe: a runtime enforces its own heap size, and a file that is too large may be refused at once.
func likelyLimit(t *client.Task) string {
	if t.State != "failed" || t.Result.Message != "" {
		return ""
	}
	switch tail := strings.ToLower(t.Result.Tail); {
	case strings.Contains(tail, "java heap space"), strings.Contains(tail, "javascript heap out of memory"):
		return "its heap was full; the default heap size follows the memory limit: raise --memory"
	case strings.Contains(tail, "ignoring go.mod in system temp root"):
		return "Go ignores a go.mod directly in /tmp: work in a subdirectory, or add --input . to start in /work"
	case strings.Contains(tail, "insufficient shared memory"), strings.Contains(tail, "out of shared memory"),
		strings.Contains(tail, "no space left on device") && (strings.Contains(tail, "/torch_") || strings.Contains(tail, "shm")):
		return "/dev/shm may have been too small: raise --memory"
	case strings.Contains(tail, "no space left on device") && t.Spec != nil && len(t.Spec.Inputs) > 0:
		return "changing a large input copies all of it into /work: raise --disk; if /tmp was full instead, raise --memory"
	case strings.Contains(tail, "no space left on device"):
		return "/tmp may have been too small: raise --memory, or --disk"
	}
	return ""
}

// Logs prints one stream of a task's output, and then says what is missing from it.
func Logs(ctx context.Context, a *cli.App, cl *client.Client, id string, o client.OutputOptions) (err error) {
	c := outputCopy{cl: cl, id: id, to: a.Out, next: o}
	if o.Follow {
		err = c.throughOutages(ctx, a)
	} else {
		err = c.once(ctx)
	}
	if err != nil {
		return err
	}
	if c.cutShort {
		a.Warn("the output of attempt %d of task %s was cut short: its node or that node's disk stopped", c.next.Attempt, id)
	}
	// Output can be read without a leader; the hints must not wait for one.
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	t, err := cl.Get(ctx, id)
	if err == nil && o.Attempt == 0 && o.Offset == 0 {
		warnLeftOut(a, t, o.Stream)
	}
	if err == nil && o.Follow && t.State == "running" {
		// The output ends a moment before the result is recorded.
		t, err = settled(ctx, a, cl, id, cmp.Or(o.Attempt, t.Attempt))
	}
	if err != nil || t.Result == nil || o.Attempt != 0 && o.Attempt != t.Attempt {
		return nil // the output was delivered, and there is no result to compare it with
	}
	if t.Result.Reason == "lost" && !c.cutShort { // a replicated copy does not say so
		a.Warn("the output of attempt %d of task %s was cut short: its node was lost", t.Attempt, id)
	}
	if cut := cutStdoutError(a, t); cut != nil && o.Stream != "stderr" {
		return cut
	}
	warnTruncated(a, t)
	if o.Stream == "stdout" && t.Result.StdoutBytes == 0 && t.Result.StderrBytes > 0 {
		a.Note("task %s wrote only to stderr: holdfast logs --stderr %s", t.ID, t.ID)
	}
	return nil
}
