package drill

import (
	"context"
	"errors"
	"fmt"
	"time"

	"holdfast/chaos/cluster"
	"holdfast/chaos/fault"
)

// powerDownTolerance outlasts the stop of the servers.
const powerDownTolerance = 30 * time.Second

// powerDown stops the servers, lets two jobs finish, and stops their workers. One worker starts
// before the servers, and the other only once its task has been declared lost.
func (d *Drill) powerDown(ctx context.Context) error {
	servers, workers := d.Lab.Nodes(), d.Lab.Workers()
	var jobs []string
	for _, worker := range workers[:2] {
		file := "power-down-" + worker.Name
		job, err := d.start(ctx, file, appender(file, "servers-are-down", powerDownTolerance, worker))
		if err != nil {
			return err
		}
		jobs = append(jobs, job)
	}
	lateTask, err := d.taskOf(ctx, jobs[1])
	if err != nil {
		return err
	}
	if err := errors.Join(d.Lab.PowerDown(ctx, servers...), d.release("servers-are-down")); err != nil {
		return err
	}
	for _, file := range d.files {
		if err := d.awaitWord(ctx, file, "end", 1); err != nil {
			return err
		}
	}
	if err := d.Lab.PowerDown(ctx, workers...); err != nil {
		return err
	}
	if err := d.Lab.PowerUp(ctx, append([]*fault.Node{workers[0]}, servers...)...); err != nil {
		return err
	}
	err = cluster.Until(ctx, "the loss of task "+lateTask, func(ctx context.Context) error {
		task, err := d.Client.Get(ctx, lateTask)
		if err == nil && task.State != "queued" {
			err = fmt.Errorf("it is %s", task.State)
		}
		return err
	})
	if err := errors.Join(err, d.Lab.PowerUp(ctx, workers[1:]...)); err != nil {
		return err
	}
	return errors.Join(d.awaitJob(ctx, jobs[0], "succeeded"), d.awaitJob(ctx, jobs[1], "succeeded"))
}
