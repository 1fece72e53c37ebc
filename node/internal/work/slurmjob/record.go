package slurmjob

import (
	"encoding/json"
	"fmt"
	"io"
	"time"

	"holdfast/internal/slurm/stepd"
	"holdfast/node/internal/framework/attempt"
)

// fixedRecord returns the part of a job's record that stays the same during an attempt.
func fixedRecord(a *attempt.Attempt, job *stored) stepd.Record {
	return stepd.Record{
		SubmittedAt: time.Unix(0, job.SubmittedAt), StartedAt: time.Unix(0, job.StartedAt),
		Node: job.Node, MaxParallel: job.MaxParallel,
		CPUMillis: int(a.Spec.Shape.CPUMillis), MemoryBytes: int64(a.Spec.Shape.MemoryBytes),
	}
}

// sendRecord completes a fixed record with what an update or a suspension can change.
func sendRecord(w io.Writer, a *attempt.Attempt, record stepd.Record) {
	record.Priority, record.Limit = int(a.Priority()), a.Timeout()
	left, timed := a.TimeLeft()
	if !timed { // its timer is about to start
		left = record.Limit
	}
	if record.Limit > 0 {
		record.Deadline = time.Now().Add(left).Unix()
	}
	text, _ := json.Marshal(record) // it has only plain values
	fmt.Fprintf(w, "%s%s\n", stepd.RecordPrefix, text)
}
