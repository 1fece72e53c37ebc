//go:build gvisor

package e2e

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

func conformingBatch(m *machines, box []string) {
	m.dir = m.TempDir()
	for name, content := range map[string]string{"list": "a\nb\nc\nd\n", "a": "A", "b": "BB", "c": "C", "d": "D"} {
		m.ok(os.WriteFile(filepath.Join(m.dir, name), []byte(content), 0o644))
	}
	const script = `test ! -e /tmp/pid || ! kill -0 $(cat /tmp/pid) 2>/dev/null || exit 9
sleep 600 & echo $! >/tmp/pid
echo >>/tmp/turns
echo $(ls) $(cat in) $(id -u) turn $(wc -l </tmp/turns)
echo ! >>in
cp in out
test $HOLDFAST_ARRAY_LINE != c || exit 7`
	out, _ := m.try("", slices.Concat([]string{"run", "--user", "ann", "--each-line", "list", "--each-input", "{}:in", "--output", "out", "--batch", "4", "--max-parallel", "1"},
		box, []string{"--", "sh", "-ec", script})...)
	m.contains(out, "in A 1001 turn 1\n", "in BB 1001 turn 2\n", "in D 1001 turn 1\n", "code 7")
	results, _ := filepath.Glob(m.dir + "/j*/2/out")
	if len(results) != 1 {
		m.Fatalf("the second task has the outputs %v", results)
	}
	if got, err := os.ReadFile(results[0]); string(got) != "BB!\n" {
		m.Errorf("the second task's output is %q: %v", got, err)
	}
	const wrapper = `sh -c 'trap "sleep 0.2; echo saved$((1 + 1)); exit" TERM; sleep 60 & wait'; true`
	out, _ = m.try("", slices.Concat(strings.Fields("run --array 1-2 --batch 2 --max-parallel 1 --max-failures 1 --timeout 3s --grace 20s"), box, []string{"--", "sh", "-c", wrapper})...)
	m.contains(out, "saved2")
}

// conformingMaxCPUs repeats its task, since a busy machine may give it less CPU time than the limit.
func conformingMaxCPUs(m *machines, box []string) {
	spin := slices.Concat([]string{"run", "--cpus", "0.05", "--max-cpus", "0.1"}, box, []string{"--", "sh", "-c", "while :; do :; done & sleep 3; kill $!"})
	var out string
	until(m.T, m.ctx, "a limit to slow the task down", func(context.Context) error {
		var err error
		out, err = m.tryVerbatim("", spin...)
		m.ok(err)
		if !strings.Contains(out, "the CPU limit of ") {
			return fmt.Errorf("its output is %q", out)
		}
		return nil
	})
	m.contains(out, "the CPU limit of 0.1 ")
}
