package cgroup

import (
	"errors"
	"slices"
	"testing"

	"golang.org/x/sys/unix"
)

// filterAllows runs a device filter as the kernel would, so that a host with cgroup v1 tests it too.
func filterAllows(t *testing.T, program []instruction, kind, access, major, minor int64) bool {
	t.Helper()
	context := map[int16]int64{0: access<<16 | kind, 4: major, 8: minor} // struct bpf_cgroup_dev_ctx
	var registers [11]int64
	for at := 0; ; at++ {
		in := program[at]
		register, constant := &registers[in.registers&0xf], int64(in.constant)
		jumps := false
		switch in.code {
		case unix.BPF_LDX | unix.BPF_MEM | unix.BPF_W:
			if in.registers>>4 != 1 {
				t.Fatalf("%+v does not read the context", in)
			}
			*register = context[in.offset]
		case unix.BPF_ALU64 | unix.BPF_MOV:
			*register = constant
		case unix.BPF_ALU64 | unix.BPF_AND:
			*register &= constant
		case unix.BPF_ALU64 | unix.BPF_RSH:
			*register >>= constant
		case unix.BPF_JMP | unix.BPF_JNE:
			jumps = *register != constant
		case unix.BPF_JMP | unix.BPF_JSET:
			jumps = *register&constant != 0
		case unix.BPF_JMP | unix.BPF_EXIT:
			return registers[0] == 1
		default:
			t.Fatalf("unknown instruction %+v", in)
		}
		if jumps {
			at += int(in.offset)
		}
	}
}

func TestDeviceFilterOfV2(t *testing.T) {
	const char, block = unix.BPF_DEVCG_DEV_CHAR, unix.BPF_DEVCG_DEV_BLOCK
	const reads, writes, creates = unix.BPF_DEVCG_ACC_READ, unix.BPF_DEVCG_ACC_WRITE, unix.BPF_DEVCG_ACC_MKNOD
	program := deviceFilter([]DeviceRule{{Major: 1, Minor: 3}, {Major: 2, Minor: 0, ReadOnly: true}, {Major: 136, Minor: AnyMinor}})
	for _, c := range []struct {
		kind, access, major, minor int64
		want                       bool
	}{
		{char, reads | writes, 1, 3, true}, {char, reads, 2, 0, true}, {char, writes, 136, 77, true},
		{block, reads, 1, 3, false}, {char, creates, 1, 3, false}, {char, reads, 1, 4, false}, {char, reads, 3, 3, false},
		{char, reads | writes, 2, 0, false}, {char, creates, 2, 0, false}, {char, reads, 2, 1, false},
	} {
		if filterAllows(t, program, c.kind, c.access, c.major, c.minor) != c.want {
			t.Errorf("%+v: allowed: %t", c, !c.want)
		}
	}
}

func TestDeviceRulesOfV1(t *testing.T) {
	for rule, want := range map[DeviceRule]string{
		{Major: 1, Minor: 3}: "c 1:3 rw", {Major: 2, ReadOnly: true}: "c 2:0 r", {Major: 136, Minor: AnyMinor}: "c 136:* rw",
	} {
		d := group(t, 1, []string{Devices}, "devices.deny", "devices.allow")
		err := allowOnlyV1(d.path, []DeviceRule{rule})
		if denied, allowed := read(t, d.path, "devices.deny"), read(t, d.path, "devices.allow"); err != nil || denied != "a" || allowed != want {
			t.Errorf("denied %q and allowed %q (%v), want all and %q", denied, allowed, err, want)
		}
	}
}

func TestDevicesAreNeverGivenWithoutAFilter(t *testing.T) {
	m := openTest(t) // without the devices controller
	g, err := m.New("a", false)
	if err != nil {
		t.Fatal(err)
	}
	defer g.Remove()
	hasV2 := slices.ContainsFunc(g.dirs, func(d groupDir) bool { return d.version == 2 })
	if err := m.Confine(g, nil, []string{"gpu0"}); errors.Is(err, ErrNoDeviceFilter) == hasV2 {
		t.Errorf("with v2: %t, got %v", hasV2, err)
	}
	if g.renew() {
		t.Error("a group with claims can be used again")
	}
}
