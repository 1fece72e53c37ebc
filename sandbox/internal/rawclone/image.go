package rawclone

import (
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"

	"holdfast/sandbox/internal/protocol"
)

// Bounds of an image. A plain sandbox takes about 200 steps; 64 grants with the
// deepest and longest targets some 1,500 and half a MiB of strings.
const (
	maxSteps = 2048
	dataSize = 1 << 20
	numRegs  = 8
)

// Step is one system call of a script. args[i] is a plain value, or the result
// of an earlier step when regs[i] is its register.
type Step struct {
	Trap uintptr
	Args [6]uintptr
	Regs [6]uint8
	Out  uint8 // register for the result; 0 is none
	Soft bool  // go on after an error
	ID   uint16
}

// Image is all the memory that a forked init touches. It is mapped outside the
// Go heap and holds addresses as plain numbers: a store of a Go pointer would
// run the garbage collector's write barrier, and the child of a raw fork has no
// garbage collector to talk to.
type Image struct {
	scriptMemory
	_ [(stackAlign - unsafe.Sizeof(scriptMemory{})%stackAlign) % stackAlign]byte
	initMemory
	_ [(stackAlign - unsafe.Sizeof(initMemory{})%stackAlign) % stackAlign]byte
	commandMemory
}

// stackAlign is what arm64 demands of the stack pointer, in bytes. A real processor kills a
// process that violates it, but QEMU does not. An image begins at a page boundary.
const stackAlign = 16

// These do not compile unless both ends of each stack are aligned.
var (
	_ [0]struct{} = [unsafe.Offsetof(Image{}.initStack) % stackAlign]struct{}{}
	_ [0]struct{} = [unsafe.Offsetof(Image{}.stack) % stackAlign]struct{}{}
	_ [0]struct{} = [stackSize % stackAlign]struct{}{}
)

// scriptMemory is only read by a child, so all children share its pages.
type scriptMemory struct {
	then   uintptr // what follows the steps
	nsteps uintptr
	steps  [maxSteps]Step
	nodata uintptr
	data   [dataSize]byte

	clone cloneArgs
}

// initMemory is written by the init.
type initMemory struct {
	initStack [stackSize]byte // first, where it is aligned
	tls       [2 * tlsOffset]byte
	regs      [numRegs]uintptr
	pidfd     int32    // also by clone3 in the launcher
	control   [64]byte // 16 bytes of header and a descriptor
	iov       [2]uintptr
	hdr       Msghdr
	report    protocol.Report
	status    int32
	usage     [18]int64 // struct rusage
	tmp       unix.Statfs_t
	signals   uint64
	polls     [2]unix.PollFd
}

// commandMemory is written by the command's process, which shares the init's
// memory until it executes the command.
type commandMemory struct {
	stack   [stackSize]byte // first, where it is aligned
	failure [2]int32        // stage and errno

	taskHdr     Msghdr
	taskIov     [2]uintptr
	taskControl [32]byte // 16 bytes of header and three descriptors
	received    uintptr  // bytes of msg

	cands [protocol.MaxCandidates + 1]uintptr
	argv  [protocol.MaxCommand + 1]uintptr
	envv  [protocol.MaxEnv + 1]uintptr
	msg   [protocol.MsgSize]byte
}

// stackSize is enough for any chain of nosplit functions: the linker refuses
// programs with one of more than 800 bytes.
const stackSize = 4096

// Msghdr is the kernel's struct msghdr with addresses as numbers.
type Msghdr struct {
	name       uintptr
	namelen    uint32
	_          uint32
	Iov        uintptr
	IovLen     uintptr
	Control    uintptr
	ControlLen uintptr
	flags      int32
	_          int32
}

// NewImage maps an image. Pages are private: a child's writes stay its own.
func NewImage() (*Image, error) {
	mem, err := unix.Mmap(-1, 0, int(unsafe.Sizeof(Image{})), unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	if err != nil {
		return nil, fmt.Errorf("map memory for sandboxes: %w", err)
	}
	return (*Image)(unsafe.Pointer(&mem[0])), nil
}

// Free unmaps an image that no process shares any more.
func (im *Image) Free() {
	_ = unix.Munmap(unsafe.Slice((*byte)(unsafe.Pointer(im)), unsafe.Sizeof(*im))) // it fails only for a wrong address
}

// Script returns what a child would run: its steps, the data that they point to, and what follows them.
func (im *Image) Script() (steps []Step, data []byte, then uintptr) {
	return im.steps[:im.nsteps], im.data[:im.nodata], im.then
}
