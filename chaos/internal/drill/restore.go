package drill

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"holdfast/client"
)

// restore takes a snapshot while three jobs run and a fourth waits for the first. The first and the fourth
// then finish, and the second is cancelled. The snapshot is restored with KeepEnded, and then without.
func (d *Drill) restore(ctx context.Context) error {
	worker := d.Lab.Workers()[0]
	var jobs []string
	for _, file := range []string{"restore-finished", "restore-cancelled", "restore-running"} {
		job, err := d.start(ctx, file, appender(file, file+".release", time.Minute, worker))
		if err != nil {
			return err
		}
		jobs = append(jobs, job)
	}
	finished, cancelled, running := jobs[0], jobs[1], jobs[2]
	next := appender("restore-finished", atOnce, time.Minute, worker)
	next.Needs = []string{finished}
	dependent, err := d.submit(ctx, "restore-finished", next)
	if err != nil {
		return err
	}
	var snapshot bytes.Buffer
	if _, err := d.Client.SnapshotSave(ctx, &snapshot); err != nil {
		return err
	}
	_, err = d.Client.CancelJob(ctx, cancelled)
	if err := errors.Join(err, d.release("restore-finished.release"), d.awaitJob(ctx, dependent, "succeeded")); err != nil {
		return err
	}

	named, err := d.restoreFrom(ctx, snapshot.Bytes(), client.RestoreOptions{KeepEnded: true})
	if err != nil {
		return err
	}
	if !slices.Equal(named, []string{running}) {
		return fmt.Errorf("a restore that keeps what has ended runs %v again, want only %s", named, running)
	}
	err = errors.Join(d.awaitWord(ctx, "restore-running", "start", 2), d.awaitJob(ctx, cancelled, "cancelled"), d.awaitJob(ctx, dependent, "succeeded"))
	if err != nil {
		return err
	}

	if _, err := d.restoreFrom(ctx, snapshot.Bytes(), client.RestoreOptions{}); err != nil {
		return err
	}
	err = errors.Join(d.release("restore-cancelled.release"), d.release("restore-running.release"))
	for _, job := range append(jobs, dependent) {
		err = errors.Join(err, d.awaitJob(ctx, job, "succeeded"))
	}
	return err
}

// restoreFrom returns the jobs that the operator is told will run again.
func (d *Drill) restoreFrom(ctx context.Context, snapshot []byte, o client.RestoreOptions) (named []string, _ error) {
	report, err := d.Client.SnapshotRestoreWith(ctx, bytes.NewReader(snapshot), o)
	if err != nil || report == nil {
		return nil, err
	}
	for _, change := range report.Rerun {
		if change.Kind != "jobs" {
			continue
		}
		for _, label := range change.Names {
			id, _, _ := strings.Cut(label, " ")
			named = append(named, id)
			d.told[id]++
		}
	}
	return named, nil
}
