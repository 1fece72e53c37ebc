package fault

import (
	"context"
	"fmt"
	"time"

	"holdfast/client"
)

const (
	// dependentTasks together want more CPUs than three nodes have.
	dependentTasks     = 16
	dependentCPUMillis = 1000
	// makeWayWithin is how soon they must leave those to other tasks.
	makeWayWithin = 14 * time.Second
)

// dependents are tasks that need what a fault has broken. They must wait, and succeed after the heal.
type dependents struct {
	strike *Strike
	ids    []string
	// bystander is an unrelated task behind them in the queue, or "".
	bystander string
}

func (d *dependents) submit(ctx context.Context, cl *client.Client, spec client.TaskSpec) error {
	spec.Resources = client.Resources{CPUMillis: dependentCPUMillis, MemoryBytes: 16 << 20}
	for range dependentTasks {
		task, err := cl.Submit(ctx, spec)
		if err != nil {
			return fmt.Errorf("submit a task that depends on the fault: %w", err)
		}
		d.ids = append(d.ids, task.ID)
	}
	step := d.strike.Step
	if step.For.D() < makeWayWithin || step.Fault == "registry-slow" { // a pull that makes progress keeps its CPUs
		return nil
	}
	unrelated := client.TaskSpec{Command: []string{"true"}, Resources: spec.Resources}
	unrelated.Timeouts.Queue = client.Duration(makeWayWithin)
	task, err := cl.Submit(ctx, unrelated)
	if err == nil {
		d.bystander = task.ID
	}
	return err
}

// succeed waits for their ends.
func (d *dependents) succeed(ctx context.Context) (string, error) {
	err := d.strike.lab.asAdmin(func(cl *client.Client) error {
		if d.bystander != "" {
			if err := requireSuccess(ctx, cl, d.bystander, "had nothing to do with the fault"); err != nil {
				return err
			}
		}
		for _, id := range d.ids {
			if err := requireSuccess(ctx, cl, id, "should have waited for the heal"); err != nil {
				return err
			}
		}
		return nil
	})
	return fmt.Sprintf("the %d tasks that depended on it have succeeded", len(d.ids)), err
}

func requireSuccess(ctx context.Context, cl *client.Client, id, because string) error {
	task, err := cl.Wait(ctx, id)
	if err != nil {
		return fmt.Errorf("wait for task %s: %w", id, err)
	}
	if task.State != "succeeded" {
		return &Violation{fmt.Sprintf("task %s %s, but it %s: %s %s", id, because, task.State, task.Result.Reason, task.Result.Message)}
	}
	return nil
}
