package broker

import (
	"context"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/notify"
	"holdfast/sandbox/internal/setgid"
)

// A group's shared directories have the setgid bit, which cp -a and chmod -R set again. The
// filter of a task with a host account passes such calls to the node.

// chmodCost is how many brokered calls it counts as to change a directory's mode.
const chmodCost = 2

// changeMode serves a call of linux.ChmodCalls.
func (b *Broker) changeMode(ctx context.Context, call notify.Call) error {
	request, err := b.readChmod(call)
	if err != nil {
		return err
	}
	return b.asCaller(ctx, call, request.Apply)
}

// asCaller runs apply on a thread of its own. A file system that hangs keeps that thread, but not the broker's end.
func (b *Broker) asCaller(ctx context.Context, call notify.Call, apply func(setgid.Caller) error) error {
	caller := setgid.Caller{
		Thread:     int(call.Thread),
		StillWaits: func() error { return b.listener.StillWaits(call) },
		Become:     b.task.Become,
	}
	done := make(chan error, 1)
	linux.OnThread(func() { done <- apply(caller) })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (b *Broker) readChmod(call notify.Call) (request setgid.Chmod, err error) {
	const permissions = 0o7777
	switch call.Number {
	case unix.SYS_FCHMOD:
		request.Mode = uint32(call.Args[1] & permissions)
		request.Target, err = descriptorTarget(call)
	case unix.SYS_FCHMODAT, unix.SYS_FCHMODAT2:
		request = setgid.Chmod{Target: setgid.Target{Dir: int(int32(call.Args[0]))}, Mode: uint32(call.Args[2] & permissions)}
		if call.Number == unix.SYS_FCHMODAT2 {
			request.Flags = int(uint32(call.Args[3]))
		}
		request.Path, err = b.listener.Path(call, 1)
	default:
		request = setgid.Chmod{Target: setgid.Target{Dir: unix.AT_FDCWD}, Mode: uint32(call.Args[1] & permissions)}
		request.Path, err = b.listener.Path(call, 0)
	}
	return request, err
}

// descriptorTarget returns the open file in a call's first argument.
func descriptorTarget(call notify.Call) (setgid.Target, error) {
	descriptor := int(int32(call.Args[0]))
	if descriptor < 0 {
		return setgid.Target{}, unix.EBADF
	}
	return setgid.Target{Dir: descriptor, Flags: unix.AT_EMPTY_PATH}, nil
}
