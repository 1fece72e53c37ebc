package run

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"holdfast/chaos/scenario"
	"holdfast/chaos/workload"
)

func (r *runner) hasDevices() bool {
	return r.scn.Workload.Devices > 0 && !r.rootless && r.opt.Real == nil
}

func (r *runner) standInsDir() string { return filepath.Join(r.opt.Out, "devices") }

// makeStandIns returns what each node is to offer.
func (r *runner) makeStandIns() ([]string, error) {
	if !r.hasDevices() {
		return nil, nil
	}
	dir, err := filepath.Abs(r.standInsDir())
	if err != nil {
		return nil, err
	}
	return workload.MakeStandIns(dir, r.scn.Cluster.Nodes)
}

// removeStandIns keeps device nodes out of a folder that people archive.
func (r *runner) removeStandIns() {
	if r.hasDevices() {
		_ = os.RemoveAll(r.standInsDir()) // they lead to no driver
	}
}

func (r *runner) createDeviceTasks(ctx context.Context, cfg workload.Config) (err error) {
	switch w := r.scn.Workload; {
	case r.hasDevices():
		r.devices, err = workload.NewDeviceTasks(ctx, cfg, w.Devices, w.For.D())
	case w.Devices > 0:
		r.tap.Count(func(t *scenario.Tally) { t.NotExercised = append(t.NotExercised, "workload.devices") })
	}
	return err
}

// verifyDevices adds what became of the tasks with devices to the tally.
func (r *runner) verifyDevices(ctx context.Context) {
	r.tell("phase", "", "wait for the tasks with devices")
	result, err := r.devices.Verify(ctx)
	r.tap.Count(func(t *scenario.Tally) {
		t.Violations = append(t.Violations, result.Violations...)
		if err != nil && ctx.Err() == nil {
			t.Unsettled = "the tasks with devices: " + err.Error()
		}
		t.Why = append(t.Why, fmt.Sprintf("devices: %d violations; %d tasks succeeded, %d were cancelled, and %d attempts were lost with their node",
			len(result.Violations), result.Succeeded, result.Cancelled, result.LostAttempts))
	})
}
