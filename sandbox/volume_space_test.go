package sandbox

import (
	"errors"
	"testing"

	"golang.org/x/sys/unix"
)

func TestMarginLeavesAVolumeItsSize(t *testing.T) {
	needRoot(t)
	const size = 16 * mib
	open := func(margin int64) *Volume {
		v, err := NewDiskVolumeWithMargin(t.Context(), "/work", diskDir(t), size, margin)
		mustDo(t, err)
		t.Cleanup(func() { mustDo(t, v.Close()) })
		return v
	}
	plain, v := open(0).Space(), open(DiskMarginBytes)
	wantSize := func(when string) {
		t.Helper()
		if got := v.Space(); got.Full || max(got.FreeBytes-plain.FreeBytes, plain.FreeBytes-got.FreeBytes) > mib/8 || got.UsedBytes > mib/8 {
			t.Errorf("%s: %+v, and without a margin %+v", when, got, plain)
		}
	}
	if err := v.Root().WriteFile("input", make([]byte, size+mib), 0o600); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("an input went beyond the size: %v", err)
	}
	mustDo(t, v.Root().Remove("input"))
	wantSize("before the command")
	look := v.margin.Open(v.dir)
	wantSize("with an open margin")

	err := v.Root().WriteFile("over", make([]byte, size+DiskMarginBytes/2), 0o600)
	if err != nil || !look().Full {
		t.Fatalf("a write that nobody has seen: %v, with %+v", err, v.Space())
	}
	if err := v.Root().WriteFile("more", make([]byte, mib), 0o600); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("a write after the look: %v", err)
	}
}
