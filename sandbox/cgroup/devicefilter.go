package cgroup

import (
	"fmt"
	"os"
	"runtime"
	"unsafe"

	"golang.org/x/sys/unix"
)

// instruction is the kernel's struct bpf_insn, on a little-endian machine.
type instruction struct {
	code      uint8
	registers uint8 // the source in the high half, the destination in the low
	offset    int16
	constant  int32
}

// The registers of the program.
const (
	regResult = iota
	regContext
	regType
	regAccess
	regMajor
	regMinor
)

func load(register uint8, offset int16) instruction {
	return instruction{code: unix.BPF_LDX | unix.BPF_MEM | unix.BPF_W, registers: regContext<<4 | register, offset: offset}
}

func compute(operation, register uint8, constant int32) instruction {
	return instruction{code: unix.BPF_ALU64 | operation | unix.BPF_K, registers: register, constant: constant}
}

func jumpIf(condition, register uint8, constant int32) instruction {
	return instruction{code: unix.BPF_JMP | condition | unix.BPF_K, registers: register, constant: constant}
}

func answer(allowed int32) []instruction {
	return []instruction{compute(unix.BPF_MOV, regResult, allowed), {code: unix.BPF_JMP | unix.BPF_EXIT}}
}

// deviceFilter returns a program of the type BPF_PROG_TYPE_CGROUP_DEVICE. Its context is three
// words: the access in the high half of the first and the type in the low, the major, and the minor.
func deviceFilter(rules []DeviceRule) []instruction {
	program := []instruction{
		load(regType, 0), compute(unix.BPF_AND, regType, 0xffff),
		load(regAccess, 0), compute(unix.BPF_RSH, regAccess, 16),
		load(regMajor, 4), load(regMinor, 8),
	}
	for _, r := range rules {
		refused := int32(unix.BPF_DEVCG_ACC_MKNOD)
		if r.ReadOnly {
			refused |= unix.BPF_DEVCG_ACC_WRITE
		}
		block := []instruction{
			jumpIf(unix.BPF_JNE, regType, unix.BPF_DEVCG_DEV_CHAR),
			jumpIf(unix.BPF_JSET, regAccess, refused),
			jumpIf(unix.BPF_JNE, regMajor, int32(r.Major)),
		}
		if r.Minor != AnyMinor {
			block = append(block, jumpIf(unix.BPF_JNE, regMinor, int32(r.Minor)))
		}
		tests := len(block)
		block = append(block, answer(1)...)
		for i := range tests {
			block[i].offset = int16(len(block) - i - 1) // to the next rule
		}
		program = append(program, block...)
	}
	return append(program, answer(0)...)
}

// allowOnlyV2 attaches a filter, which lasts as long as the group. Those of the groups above apply too.
func allowOnlyV2(dir string, rules []DeviceRule) error {
	program, license := deviceFilter(rules), []byte{0} // it calls no helper, so it needs none
	loading := struct {
		kind, count           uint32
		instructions, license unsafe.Pointer
	}{unix.BPF_PROG_TYPE_CGROUP_DEVICE, uint32(len(program)), unsafe.Pointer(&program[0]), unsafe.Pointer(&license[0])}
	filter, _, errno := unix.Syscall(unix.SYS_BPF, unix.BPF_PROG_LOAD, uintptr(unsafe.Pointer(&loading)), unsafe.Sizeof(loading))
	runtime.KeepAlive(loading)
	if errno != 0 {
		return fmt.Errorf("load the device filter, which needs a kernel with CONFIG_CGROUP_BPF: %w", errno)
	}
	defer unix.Close(int(filter))
	group, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer group.Close()
	attaching := struct{ target, program, kind, flags uint32 }{uint32(group.Fd()), uint32(filter), unix.BPF_CGROUP_DEVICE, unix.BPF_F_ALLOW_MULTI}
	if _, _, errno := unix.Syscall(unix.SYS_BPF, unix.BPF_PROG_ATTACH, uintptr(unsafe.Pointer(&attaching)), unsafe.Sizeof(attaching)); errno != 0 {
		return fmt.Errorf("attach the device filter to %s: %w", dir, errno)
	}
	return nil
}
