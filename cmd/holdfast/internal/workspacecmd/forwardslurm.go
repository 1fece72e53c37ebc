package workspacecmd

import (
	"context"
	"fmt"
	"slices"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/internal/slurm/translate"
)

// taskOfSlurmJob returns the running task of a Slurm job's ID, such as 12 or 12_3, and any other ID as it is.
func taskOfSlurmJob(ctx context.Context, cl *client.Client, id string) (string, error) {
	ref, err := translate.ParseRef(id)
	if err != nil {
		return id, nil
	}
	if ref.TaskID() != "" {
		return ref.TaskID(), nil
	}
	var running []client.TaskRecord
	known := false
	for record, err := range cl.JobRecords(ctx, client.JobRecordFilter{Label: translate.Label, IDs: []string{ref.JobID()}}) {
		if err != nil {
			return "", err
		}
		known = true
		for _, task := range record.Started {
			if task.State == "running" && (ref.IsWholeJob() || slices.Contains(ref.Indexes, task.Index)) {
				running = append(running, task)
			}
		}
	}
	switch {
	case !known:
		return "", cli.Usagef("there is no Slurm job %d; a task's ID looks like t%[1]d", ref.Job)
	case len(running) == 0:
		return "", fmt.Errorf("job %s is not running: see 'scontrol show job %[1]s'", id)
	case len(running) > 1:
		return "", cli.Usagef("job %s has %d running elements: name one, as in %d_%d", id, len(running), ref.Job, running[0].Index)
	}
	return running[0].ID, nil
}
