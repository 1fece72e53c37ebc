package broker

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/acl"
	"holdfast/sandbox/internal/linux"
	"holdfast/sandbox/internal/notify"
	"holdfast/sandbox/internal/setgid"
)

// The kernel charges an ACL to no cgroup, so seccomp refuses long attributes. But a program that
// replaces a file, such as sed -i, then drops its ACL. The filter of a task with a host account
// therefore passes them to the node, which sets a file's own ACL and counts its bytes.
// Attributes named user.* get the same, since cp -a drops them too.
// A long default ACL stays refused: each new file would get a copy that nobody counts.

const (
	maxAttributeBytes = 64 << 10 // XATTR_SIZE_MAX
	// A task may write one byte of long ACLs for each MemoryPerACLByte of its limit.
	MemoryPerACLByte = 4
	// aclCost is how many brokered calls it counts as to set one.
	aclCost = 4
)

// ACLLimitMessage is among the Refusals of a task that has reached that bound.
const ACLLimitMessage = "it reached the limit on ACLs of over 31 entries and other long attributes, which grows with its memory limit: files that it replaced afterwards may have lost theirs"

// setLongACL serves a call of linux.SetxattrCalls.
func (b *Broker) setLongACL(ctx context.Context, call notify.Call) error {
	const nameArg, valueArg, sizeArg, flagsArg = 1, 2, 3, 4
	name, err := b.listener.Path(call, nameArg)
	size := call.Args[sizeArg]
	allowed := name == acl.Access || strings.HasPrefix(name, "user.")
	if err != nil || !allowed || size > maxAttributeBytes {
		return cmp.Or(err, error(unix.E2BIG))
	}
	if b.aclBytes+int64(size) > b.maxACLBytes.Load() {
		b.refusedACL.Store(true)
		return unix.E2BIG
	}
	target, err := b.readAttributeTarget(call)
	if err != nil {
		return err
	}
	value, err := b.listener.Bytes(call, valueArg, int(size))
	if err != nil {
		return err
	}
	if name == acl.Access {
		proc := fmt.Sprintf("/proc/%d/", call.Thread)
		if err := acl.ToHost(value, linux.ReadText(proc+"uid_map"), linux.ReadText(proc+"gid_map")); err != nil {
			return err
		}
	}
	err = b.asCaller(ctx, call, func(caller setgid.Caller) error {
		return target.SetAttribute(caller, name, value, int(int32(call.Args[flagsArg])))
	})
	if err == nil {
		b.aclBytes += int64(size)
	}
	return err
}

func (b *Broker) readAttributeTarget(call notify.Call) (target setgid.Target, err error) {
	if call.Number == unix.SYS_FSETXATTR {
		return descriptorTarget(call)
	}
	target.Dir = unix.AT_FDCWD
	if call.Number == unix.SYS_LSETXATTR {
		target.Flags = unix.AT_SYMLINK_NOFOLLOW
	}
	target.Path, err = b.listener.Path(call, 0)
	return target, err
}
