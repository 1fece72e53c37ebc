package sandbox

import "testing"

func TestCommandThatAlmostFillsADirectoryCountsAsRefused(t *testing.T) {
	const size = 32 << 20
	for free, refused := range map[int64]bool{size: false, 3 << 20: false, 1 << 20: true} {
		looks := 0
		shm := func() Space {
			looks++
			if looks == 1 {
				return Space{FreeBytes: size}
			}
			return Space{UsedBytes: size - free, FreeBytes: free}
		}
		if message := StartSpaceWatch(nil, nil, shm).Stop(); (message != "") != refused {
			t.Errorf("with %d bytes free: %q", free, message)
		}
	}
}
