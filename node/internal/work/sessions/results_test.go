package sessions

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"holdfast/client"
)

func TestAgentHandsOverUncollectedResults(t *testing.T) {
	n := newTwoNodes(t)
	w := n.startWorkspace("ns")
	table := w.agent.processes
	end := func(id, stdout string) *process {
		p := started(t, table, id)
		_, _ = logWriter{log: p.output}.Write([]byte(stdout))
		_, _ = logWriter{log: p.output, stderr: true}.Write([]byte("!"))
		table.finish(p, client.ExecResult{ExitCode: 3}, time.Now())
		return p
	}
	const limit = 4 << 10
	long := strings.Repeat("0123456789", 3000)
	for i := range maxEnded + 2 {
		end(fmt.Sprint(i), long)
	}
	end("short", "ok")
	end("read", "").collected.Store(true)
	end("command", "").info.Tag = OneCommandTag
	started(t, table, "running")

	for range 2 { // asking collects nothing
		got, err := n.worker.Uncollected(t.Context(), w.attempt.Ref(), limit)
		if err != nil || len(got) != maxEnded {
			t.Fatalf("got %d results, %v", len(got), err)
		}
		first, last := got[0], got[maxEnded-1]
		if first.Process != "3" || string(first.Output) != long[len(long)-limit+1:]+"!" || !first.Truncated || first.Result.ExitCode != 3 {
			t.Errorf("the first is %s, with %d bytes", first.Process, len(first.Output))
		}
		if last.Process != "short" || string(last.Output) != "ok!" || last.Truncated {
			t.Errorf("the last is %+v", last)
		}
	}
}
