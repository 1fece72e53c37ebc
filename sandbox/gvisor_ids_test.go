package sandbox

import "testing"

// No ID of a guest is the host's root, or in another guest's own range.
func TestGuestIDsOnTheHost(t *testing.T) {
	usual := hasSharedIDs
	defer func() { hasSharedIDs = usual }()
	hasSharedIDs = func() bool { return true }
	g := &Guest{firstID: 1_000_000}
	if got, want := g.onHost(User{65535, 65536}), (User{1_065_535, 1<<31 + 65536}); got != want {
		t.Errorf("on the host %v, want %v", got, want)
	}
	const shared = "65536 2147549184 2147418111\n"
	for id, want := range map[uint32]string{
		0:    "0 1000000 1\n1 1000001 65535\n" + shared,
		1000: "0 1001000 1\n1000 1000000 1\n1 1000001 999\n1001 1001001 64535\n" + shared,
	} {
		if got := g.tradedIDs(id); got != want {
			t.Errorf("with root and %d exchanged:\n%swant:\n%s", id, got, want)
		}
	}
}
