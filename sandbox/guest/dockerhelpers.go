package guest

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"unsafe"

	"golang.org/x/net/bpf"
	"golang.org/x/sys/unix"
)

// Docker expects some things of Linux that gVisor lacks. Under these two names, the agent's program
// makes up for them: once before the daemon starts, and before runc starts each container.
const (
	dockerStarter = dockerPrograms + "/holdfast-start-dockerd"
	bundleEditor  = dockerPrograms + "/holdfast-edit-bundle"
)

func init() {
	if len(os.Args) > 0 && os.Args[0] == dockerStarter {
		runtime.LockOSThread() // an exec from another thread would replace /proc/PID, and lose the mount on it
	}
}

// runIfDockerHelper does not return in one of the two.
func runIfDockerHelper() {
	var err error
	switch os.Args[0] {
	case dockerStarter:
		err = becomeDaemon()
	case bundleEditor:
		err = editBundle(os.Args[1:])
	default:
		return
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "holdfast:", err)
		os.Exit(1)
	}
	os.Exit(0)
}

// installDockerPrograms fills the directory that comes first in the daemon's PATH.
func installDockerPrograms(trust containerTrust) error {
	err := errors.Join(os.Mkdir(dockerPrograms, 0o755), os.Symlink(os.Args[0], dockerStarter), os.Symlink(os.Args[0], bundleEditor))
	// Distributions prefer the iptables that needs nftables, which gVisor lacks.
	for _, name := range []string{"iptables", "ip6tables"} {
		if legacy := findProgram(name + "-legacy"); legacy != "" {
			err = errors.Join(err, os.Symlink(legacy, dockerPrograms+"/"+name))
		}
	}
	return errors.Join(err, wrapRunc(trust))
}

// becomeDaemon returns only if it fails.
func becomeDaemon() error {
	daemon, err := exec.LookPath("dockerd")
	if err != nil {
		return err
	}
	acceptLocalTraffic()
	if err := errors.Join(skipDeviceNodes(), skipExtendedAttributes()); err != nil {
		return err
	}
	return unix.Exec(daemon, []string{"dockerd"}, os.Environ())
}

// acceptLocalTraffic lets containers reach every address of the sandbox, such as that of host-gateway.
// gVisor treats a packet for another device's address as forwarded, so the rules that isolate Docker's
// networks from each other would drop it.
func acceptLocalTraffic() {
	const chain = "DOCKER-USER"
	if exec.Command("iptables", "-N", chain).Run() != nil {
		return // an earlier daemon has the rule, or this one will say what is wrong with iptables
	}
	output, err := exec.Command("iptables", "-A", chain, "-m", "addrtype", "--dst-type", "LOCAL", "-j", "ACCEPT").CombinedOutput()
	if err != nil {
		fmt.Fprintf(os.Stderr, "holdfast: containers may not reach host-gateway: %v: %s\n", err, output)
	}
}

// skipDeviceNodes makes the daemon believe that it is in a user namespace. It then leaves the device
// nodes out of the layers that it unpacks. gVisor cannot create them on the sandbox's disk.
func skipDeviceNodes() error {
	const partialMap = dockerRunDir + "/uid_map"
	if err := os.WriteFile(partialMap, []byte("0 0 2147483647\n"), 0o444); err != nil {
		return err
	}
	return os.NewSyscallError("mount", unix.Mount(partialMap, fmt.Sprintf("/proc/%d/uid_map", os.Getpid()), "", unix.MS_BIND, ""))
}

// skipExtendedAttributes makes the daemon's lsetxattr fail with EPERM, which it ignores in a layer.
// gVisor refuses capabilities, ACLs and SELinux labels with EOPNOTSUPP, which fails the whole pull.
//
// Containers inherit the filter, and it cannot read an attribute's name. So it allows calls from shared
// libraries, which lie in the top quarter of the address space. The daemon, as a Go program, makes its own.
func skipExtendedAttributes() error {
	const callNumber, instructionPointerHigh = 0, 12 // offsets in struct seccomp_data
	librariesFrom := uint32(0x6000)                  // the upper 32 bits of an address
	if runtime.GOARCH == "arm64" {
		librariesFrom = 0xc000
	}
	filter, err := bpf.Assemble([]bpf.Instruction{
		bpf.LoadAbsolute{Off: callNumber, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpNotEqual, Val: unix.SYS_LSETXATTR, SkipTrue: 3},
		bpf.LoadAbsolute{Off: instructionPointerHigh, Size: 4},
		bpf.JumpIf{Cond: bpf.JumpGreaterOrEqual, Val: librariesFrom, SkipTrue: 1},
		bpf.RetConstant{Val: unix.SECCOMP_RET_ERRNO | uint32(unix.EPERM)},
		bpf.RetConstant{Val: unix.SECCOMP_RET_ALLOW},
	})
	if err != nil {
		return err
	}
	program := unix.SockFprog{Len: uint16(len(filter)), Filter: (*unix.SockFilter)(unsafe.Pointer(&filter[0]))}
	_, _, errno := unix.Syscall(unix.SYS_SECCOMP, unix.SECCOMP_SET_MODE_FILTER, 0, uintptr(unsafe.Pointer(&program)))
	if errno != 0 {
		return os.NewSyscallError("seccomp", errno)
	}
	return nil
}
