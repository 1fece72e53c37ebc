package slurmjob

import (
	"slices"
	"strings"
	"testing"

	"holdfast/internal/slurm/stepd"
)

func TestNotesAreFoundHoweverOutputIsSplit(t *testing.T) {
	text := "before\n\x00" + strings.Repeat("x", maxNoteBytes+1) + "\n" + strings.Repeat(stepd.AskStop+"\n", 3) + stepd.NoteRequeue + "\nafter\n"
	for size := 1; size <= len(text); size++ {
		var log strings.Builder
		r := &noteReader{log: &log, questions: make(chan string, 1)}
		for part := range slices.Chunk([]byte(text), size) {
			_, _ = r.Write(part)
		}
		requeued := r.requeue.Load()
		_, _ = r.Write([]byte(stepd.NoteCancel + "\n"))
		if log.String() != "before\nafter\n" || !requeued || r.requeue.Load() || len(r.questions) != 1 {
			t.Fatalf("in parts of %d: the log is %q, requeued: %v", size, log.String(), requeued)
		}
	}
}
