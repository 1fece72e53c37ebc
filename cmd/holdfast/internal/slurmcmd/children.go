package slurmcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"

	"golang.org/x/term"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/slurm"
	"holdfast/sandbox/supervisor"
)

// judgeListOfChildren fails a job whose squeue or sacct was rejected while jobs that it has submitted
// are unfinished. A loop that waits for them would take the missing list for their end.
func (in *invocation) judgeListOfChildren(ctx context.Context, err error) {
	isList := in.name() == "squeue" || in.name() == "sacct"
	rejected := err != nil && !errors.Is(err, errUnknownJob) && !errors.Is(err, syscall.EPIPE)
	if in.self == nil || !isList || !rejected || in.printsForPeople() {
		return
	}
	refs, _ := in.refs(in.words) // an invalid list names no job
	if _, onlyItself := slurm.OwnRows(in.self, refs); onlyItself {
		return
	}
	if child := in.unfinishedChild(ctx); child != "" {
		supervisor.FailJob(fmt.Sprintf("%s: error: %v (its job %d had not finished)", in.name(), err, slurm.Number(child)))
	}
}

// printsForPeople reports whether the output goes to the job's log or to a terminal.
func (in *invocation) printsForPeople() bool {
	output, outputErr := os.Stdout.Stat()
	log, logErr := os.Stat(in.self.Log)
	isLog := outputErr == nil && logErr == nil && os.SameFile(output, log)
	return isLog || term.IsTerminal(int(os.Stdout.Fd()))
}

// unfinishedChild returns the ID of one, or "" if this job has none or may not ask.
func (in *invocation) unfinishedChild(ctx context.Context) string {
	if err := in.connectInJob(); err != nil {
		return ""
	}
	defer in.api.Close()
	for record, err := range in.api.JobRecords(ctx, client.JobRecordFilter{Label: slurm.Label, Mine: true, Unfinished: true}) {
		if err == nil && record.Spec.Labels[client.ParentLabel] == in.self.Variables["HOLDFAST_TASK_ID"] {
			return record.ID
		}
	}
	return ""
}
