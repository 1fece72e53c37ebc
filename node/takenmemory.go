package node

import "os"

// takenMemory returns the part of the offer that sandboxes cannot get, because other programs on the host use it.
func (n *Node) takenMemory() int64 {
	meminfo, _ := os.ReadFile("/proc/meminfo") // without it, nothing counts as taken
	return takenOf(meminfo, n.offer.MemoryBytes, n.sandboxMemory)
}

func takenOf(meminfo []byte, offer int64, sandboxes func() int64) int64 {
	total, _ := memTotal(meminfo) // 0 leaves nothing to take
	available, err := meminfoBytes(meminfo, "MemAvailable")
	if err != nil {
		return 0
	}
	const maxMargin = 512 << 20
	margin := min(total/32, maxMargin)  // for the page cache, and for the time that a sleep takes
	backed := min(offer, total-total/8) // an operator who offers more than the default means to overcommit
	missing := backed - (available - margin)
	if missing <= 0 {
		return 0
	}
	return min(max(missing-sandboxes(), 0), offer)
}

// takenToReport moves in steps of a sixteenth of the offer, because each change is a Raft entry.
func takenToReport(reported, taken, offer int64) int64 {
	step := max(offer/16, 1)
	if max(taken-reported, reported-taken) < step*2/3 {
		return reported
	}
	return (taken + step/2) / step * step
}
