package slurmcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"holdfast/client"
	"holdfast/internal/slurm/stepd"
	"holdfast/internal/slurm/translate"
)

// ownUpdateTimeout bounds the wait for a job's own update to reach its node.
const ownUpdateTimeout = 10 * time.Second

// update is scontrol update.
func (in *invocation) update(ctx context.Context) error {
	u, err := translate.ParseUpdate(in.words[1:])
	if err != nil {
		return err
	}
	refs, err := in.refs(u.IDs)
	if err != nil {
		return err
	}
	if err := in.connect(); err != nil {
		return err
	}
	var failures []error
	var seen []int64
	for _, ref := range refs {
		rows, err := in.rowsToUpdate(ctx, ref)
		if err == nil && !slices.Contains(seen, rows[0].Number()) { // an increment must count once
			seen = append(seen, rows[0].Number())
			err = in.updateJob(ctx, &u, rows)
		}
		failures = append(failures, err)
	}
	return errors.Join(failures...)
}

// rowsToUpdate returns the unfinished rows of a job, if ref names all of them.
func (in *invocation) rowsToUpdate(ctx context.Context, ref translate.Ref) ([]translate.Row, error) {
	named, err := in.rowsOf(ctx, ref)
	if err != nil {
		return nil, err
	}
	job := named[0].Number()
	hasEnded := func(r translate.Row) bool { return r.State != translate.Pending && r.State != translate.Running }
	if named = slices.DeleteFunc(named, hasEnded); len(named) == 0 {
		return nil, fmt.Errorf("%w for job %d", errFinished, ref.Job)
	}
	if ref.IsWholeJob() {
		return named, nil
	}
	all, err := in.rowsOf(ctx, translate.Ref{Job: job})
	if err != nil {
		return nil, err
	}
	if countElements(slices.DeleteFunc(all, hasEnded)) > countElements(named) {
		return nil, fmt.Errorf("the elements of an array share their time limit and Nice: name job %d to change all of them", job)
	}
	return named, nil
}

const errFinished slurmError = "Job has already finished"

func countElements(rows []translate.Row) (n int) {
	for _, row := range rows {
		n += len(row.Indexes)
	}
	return n
}

func (in *invocation) updateJob(ctx context.Context, u *translate.Update, rows []translate.Row) error {
	cluster, err := in.api.Partitions(ctx)
	if err != nil {
		return err
	}
	update, err := u.For(rows, cluster)
	if err != nil {
		return err
	}
	id := rows[0].Job.ID
	job, err := in.api.UpdateJob(ctx, id, update)
	if err != nil {
		return fmt.Errorf("job %d: %w", rows[0].Number(), err)
	}
	for _, warning := range job.Warnings {
		in.notice("%s", warning)
	}
	if in.self != nil && in.self.Variables["HOLDFAST_JOB_ID"] == id {
		in.awaitOwnUpdate(ctx, update)
	}
	return nil
}

// awaitOwnUpdate lets a script's next scontrol show job, which asks no server, see the change.
func (in *invocation) awaitOwnUpdate(ctx context.Context, update client.JobUpdate) {
	ctx, cancel := context.WithTimeout(ctx, ownUpdateTimeout)
	defer cancel()
	err := startPace.For(ctx, "the update to reach the job's node", func() error {
		record, err := stepd.ReadRecord()
		lacksLimit := update.Timeout != 0 && record.Limit != time.Duration(update.Timeout)
		lacksPriority := update.Priority != nil && record.Priority != *update.Priority
		if err == nil && (lacksLimit || lacksPriority) {
			return errors.New("it has the old values")
		}
		return err
	})
	if err != nil {
		in.notice("the update is stored, but has not reached the job's node yet")
	}
}

// updatesOnlyItself reports whether scontrol update names no job but the one that it runs in, or its array.
func (in *invocation) updatesOnlyItself() bool {
	u, _ := translate.ParseUpdate(in.words[1:]) // it has the IDs anyway
	refs, _ := in.refs(u.IDs)                   // an invalid list names no job
	namesOther := func(r translate.Ref) bool {
		return r.JobID() != in.self.Variables["HOLDFAST_JOB_ID"] && r.TaskID() != in.self.Variables["HOLDFAST_TASK_ID"]
	}
	return len(refs) > 0 && !slices.ContainsFunc(refs, namesOther)
}
