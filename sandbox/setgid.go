package sandbox

import (
	"context"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/notify"
	"holdfast/sandbox/internal/setgid"
)

// A group's shared directories have the setgid bit, which cp -a and chmod -R set again. The
// filter of a task with a host account passes such calls to the node.

// chmodCost is how many brokered calls it counts as to change a directory's mode.
const chmodCost = 2

// changeMode serves a call of chmodCalls. A file system that hangs keeps one thread, but not the broker's end.
func (b *broker) changeMode(ctx context.Context, c *cell, call notify.Call) error {
	request, err := b.readChmod(call)
	if err != nil {
		return err
	}
	caller := setgid.Caller{
		Thread:     int(call.Thread),
		StillWaits: func() error { return b.listener.StillWaits(call) },
		Become:     c.who.assume,
	}
	done := make(chan error, 1)
	onThread(func() { done <- request.Apply(caller) })
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (b *broker) readChmod(call notify.Call) (request setgid.Chmod, err error) {
	const permissions = 0o7777
	descriptor := int(int32(call.Args[0]))
	switch call.Number {
	case unix.SYS_FCHMOD:
		if descriptor < 0 {
			return request, unix.EBADF
		}
		return setgid.Chmod{Dir: descriptor, Mode: uint32(call.Args[1] & permissions), Flags: unix.AT_EMPTY_PATH}, nil
	case unix.SYS_FCHMODAT, unix.SYS_FCHMODAT2:
		request = setgid.Chmod{Dir: descriptor, Mode: uint32(call.Args[2] & permissions)}
		if call.Number == unix.SYS_FCHMODAT2 {
			request.Flags = int(uint32(call.Args[3]))
		}
		request.Path, err = b.listener.Path(call, 1)
	default:
		request = setgid.Chmod{Dir: unix.AT_FDCWD, Mode: uint32(call.Args[1] & permissions)}
		request.Path, err = b.listener.Path(call, 0)
	}
	return request, err
}
