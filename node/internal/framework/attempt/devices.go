package attempt

import (
	"context"
	"errors"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/poll"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/lib/devices"
)

// devicePace is quick at first: the sandbox that had a unit last is usually gone in a moment.
var devicePace = poll.Pace{Min: 10 * time.Millisecond, Max: time.Second}

var (
	adviseOnUnits = DefineMethod("advise_on_units", func(_ context.Context, h *feature.Host, task *Task, _ struct{}) (fsm.UnitAdvice, error) {
		return h.State.AdviseOnUnits(task.ID, h.Now().UnixNano()), nil
	})
	holdUnits = DefineMethod("hold_units", func(ctx context.Context, h *feature.Host, task *Task, units []fsm.Unit) (struct{}, error) {
		_, err := h.Propose(ctx, "", fsm.CmdHoldUnits, fsm.HoldUnits{Task: task.ID, Attempt: task.Attempt, Units: units})
		return struct{}{}, err
	})
)

// DevicesHook gives an attempt its units, and records them in the state.
var DevicesHook Hook = func(ctx context.Context, a *Attempt) error {
	if a.Spec.Shape.Devices == "" {
		return nil
	}
	if a.Spec.Runtime == fsm.RuntimeGVisor {
		return &worker.SpecError{Err: errors.New("a sandbox on gVisor can have no devices")}
	}
	advice, _ := adviseOnUnits.Call(ctx, a, struct{}{}) // any free unit will do without it
	grant, err := a.awaitDevices(ctx, advice)
	if err != nil {
		return err
	}
	_, _ = holdUnits.Call(ctx, a, grant.Units) // the node's own pool keeps the units for the attempt
	a.devices = grant
	a.OnFinish(func(_ context.Context, exit *worker.Exit) { exit.Devices = grant.Names })
	return nil
}

// DriversHook puts the units into the sandbox. It belongs after the hooks that set an image's variables.
var DriversHook Hook = func(_ context.Context, a *Attempt) error {
	if a.devices != nil {
		a.Sandbox.Devices = a.devices.Devices
		a.Sandbox.Env = a.devices.Environ(a.Sandbox.Env)
	}
	return nil
}

// HoldsDevices reports whether a holder in the node's pool of devices stands for an attempt.
func HoldsDevices(holder any, run worker.Run) bool {
	if a, isAttempt := holder.(*Attempt); isAttempt {
		return a.Key == run.Key
	}
	return holder == any(run.Batch)
}

func (a *Attempt) awaitDevices(ctx context.Context, advice fsm.UnitAdvice) (grant *devices.Grant, err error) {
	var holder any = a
	if a.Batch != nil { // its sandbox may outlive this attempt
		holder = a.Batch
	}
	var wait *Dependency
	hide := func() {}
	defer func() { hide() }()
	err = devicePace.Until(ctx, func() error {
		taken, release, err := a.Host.Devices.Take(holder, a.Spec.Shape.Devices, advice)
		busy, isBusy := errors.AsType[*devices.BusyError](err)
		switch {
		case err == nil:
			grant = taken
			a.Defer(release)
			return nil
		case !isBusy:
			return poll.Final(err)
		case wait == nil:
			wait = a.Depend(client.WaitDevice, busy.Kind)
			hide = a.Show(func(status *Status) { status.Wait(client.WaitDevice, busy.Kind, busy.Error()) })
		case wait.Overdue(0):
			return poll.Final(wait.GiveUp(busy.Error()))
		}
		return err
	})
	return grant, err
}
