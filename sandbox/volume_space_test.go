package sandbox

import (
	"errors"
	"testing"

	"golang.org/x/sys/unix"

	"holdfast/internal/poll"
	"holdfast/sandbox/internal/space"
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
	wantRefused := func(what string) {
		t.Helper()
		if err := v.Root().WriteFile("more", make([]byte, size+mib), 0o600); !errors.Is(err, unix.ENOSPC) {
			t.Errorf("%s went beyond the size: %v", what, err)
		}
		mustDo(t, v.Root().Remove("more"))
	}
	wantRefused("an input")
	wantSize("before the command")
	gauge := v.WatchSpace()
	wantSize("beside a gauge")

	// This is a gauge that gets no processor.
	v.margin.mu.Lock()
	err := v.Root().WriteFile("over", make([]byte, size+DiskMarginBytes/2), 0o600)
	v.margin.mu.Unlock()
	if err != nil || !v.Space().Full {
		t.Fatalf("a write that nobody has seen: %v, with %+v", err, v.Space())
	}
	poll.True(t, "the margin is closed", func() bool { return space.OfFile(v.dir).FreeBytes < mib })
	wantRefused("a write after the gauge's look")
	mustDo(t, v.Root().Remove("over"))
	if _, filled := gauge.Stop(); !filled {
		t.Error("the gauge has forgotten it")
	}
}
