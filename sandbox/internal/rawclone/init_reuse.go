package rawclone

import (
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/protocol"
)

// This is the init's side of reusing a sandbox, under the rules in doc.go. The init only
// prepares for another task. The node decides whether one comes.

// prepareNext forgets the last task, and makes the process for the next command. It returns 0 if it cannot.
//
//go:nosplit
//go:noinline
//go:norace
//go:nocheckptr
func prepareNext(im *Image, flags uint32) (pid uintptr) {
	im.report.IPC = hasIPCObjects(im)
	for i, n := uintptr(0), im.received; i < n && i < protocol.MsgSize; i++ {
		im.msg[i] = 0 // its environment may hold secrets
	}
	im.failure[0], im.failure[1] = 0, 0
	if flags&protocol.TaskKeepsSignals == 0 {
		blockSignals(im, 0) // PID 1 discards those that are pending, and the command inherits the mask
	}
	pid, _ = cloneCommand(im)
	blockSignals(im, initSignals)
	return pid
}

// The commands of shmctl, semctl and msgctl that count a namespace's objects, and the
// indexes of those counts in struct shm_info, seminfo and msginfo.
const (
	shmInfo, shmUsedIDs = 14, 0
	semInfo, semUsedIDs = 19, 7
	msgInfo, msgUsedIDs = 12, 0
)

// hasIPCObjects returns 0 if the IPC namespace certainly has no System V object.
//
//go:nosplit
//go:noinline
//go:norace
//go:nocheckptr
func hasIPCObjects(im *Image) int64 {
	info := (*[16]int32)(unsafe.Pointer(&im.tmp))
	if _, e := sys(unix.SYS_SHMCTL, 0, shmInfo, uintptr(unsafe.Pointer(info))); e != 0 || info[shmUsedIDs] != 0 {
		return 1
	}
	if _, _, e := syscall.RawSyscall6(unix.SYS_SEMCTL, 0, 0, semInfo, uintptr(unsafe.Pointer(info)), 0, 0); e != 0 || info[semUsedIDs] != 0 {
		return 1
	}
	if _, e := sys(unix.SYS_MSGCTL, 0, msgInfo, uintptr(unsafe.Pointer(info))); e != 0 || info[msgUsedIDs] != 0 {
		return 1
	}
	return 0
}

// readTask reads the message into the image. In a sandbox that is used again, three streams come
// with it. They become 0, 1 and 2, because the init has closed those.
//
//go:nosplit
//go:noinline
//go:norace
//go:nocheckptr
func readTask(im *Image) (n uintptr, e syscall.Errno) {
	im.taskIov[0], im.taskIov[1] = uintptr(unsafe.Pointer(&im.msg)), protocol.MsgSize
	im.taskHdr.Iov, im.taskHdr.IovLen = uintptr(unsafe.Pointer(&im.taskIov)), 1
	im.taskHdr.Control, im.taskHdr.ControlLen = uintptr(unsafe.Pointer(&im.taskControl)), unix.SizeofCmsghdr+4*protocol.NumStreams
	im.received, e = sys(unix.SYS_RECVMSG, InitSock, uintptr(unsafe.Pointer(&im.taskHdr)), 0)
	return im.received, e
}
