package slurmcmd

import (
	"context"
	"os"

	"golang.org/x/term"

	"holdfast/client"
	"holdfast/internal/slurm/translate"
)

// parentFile exists once this run of a job has submitted another.
const parentFile = translate.Dir + "/parent"

func (in *invocation) recordSubmission() {
	if in.self != nil && in.submitted {
		_ = os.WriteFile(parentFile, nil, 0o600) // an empty file fits in a full directory
	}
}

// mayAwaitChild reports whether a program could be reading this command's output to wait for a child of the job.
func (in *invocation) mayAwaitChild(ctx context.Context) bool {
	if in.printsForPeople() {
		return false
	}
	unfinished, err := in.hasUnfinishedChild(ctx)
	if err != nil { // its owner's access may have ended, so any child counts
		_, err := os.Stat(parentFile)
		return err == nil
	}
	return unfinished
}

// printsForPeople reports whether the output goes to the job's log or to a terminal.
func (in *invocation) printsForPeople() bool {
	output, outputErr := os.Stdout.Stat()
	log, logErr := os.Stat(in.self.Log)
	isLog := outputErr == nil && logErr == nil && os.SameFile(output, log)
	return isLog || term.IsTerminal(int(os.Stdout.Fd()))
}

func (in *invocation) hasUnfinishedChild(ctx context.Context) (bool, error) {
	if err := in.connectInJob(); err != nil {
		return false, err
	}
	defer in.api.Close()
	for record, err := range in.api.JobRecords(ctx, client.JobRecordFilter{Label: translate.Label, Mine: true, Unfinished: true}) {
		if err != nil {
			return false, err
		}
		if record.Spec.Labels[client.ParentLabel] == in.self.Variables["HOLDFAST_TASK_ID"] {
			return true, nil
		}
	}
	return false, nil
}
