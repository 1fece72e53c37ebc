package transport

import (
	"testing"
	"time"
)

// fillLink sends for an hour into a queue that drops nothing, with a window that grows as
// Reno's does. After a minute, the path itself takes detour longer.
func fillLink(bytesPerSecond float64, detour time.Duration, controlled bool) (longestQueue time.Duration, used float64) {
	const packetBytes = 1200
	path := 20 * time.Millisecond
	d := delayControl{base: path}
	window := 2 * bytesPerSecond * path.Seconds()
	var queued, sent float64
	var now time.Duration
	for now < time.Hour {
		wait := time.Duration(queued / bytesPerSecond * float64(time.Second))
		longestQueue = max(longestQueue, wait)
		rtt := path + wait
		if now > time.Minute {
			rtt += detour
		}
		interval := max(judgeEvery, rtt)
		offered := interval.Seconds()*bytesPerSecond + window - rtt.Seconds()*bytesPerSecond
		if d.limit > 0 && d.limit*interval.Seconds() < offered {
			offered = d.limit * interval.Seconds()
		} else {
			window += packetBytes * float64(interval) / float64(rtt)
		}
		passed := min(queued+offered, interval.Seconds()*bytesPerSecond)
		queued += offered - passed
		sent += passed
		now += interval
		if controlled {
			d.judge(rtt, window) // from before this interval's packets, as on a real path
		}
	}
	return longestQueue, sent / bytesPerSecond / now.Seconds()
}

func TestBulkKeepsADeepQueueShort(t *testing.T) {
	for _, mbit := range []float64{1, 5, 50} {
		for _, detour := range []time.Duration{0, 300 * time.Millisecond} {
			queue, used := fillLink(mbit*125_000, detour, true)
			if queue > 3*maxQueueDelay || used < 0.8 {
				t.Errorf("%g Mbit/s with a detour of %v: a queue of %v, and %.2f of the link used", mbit, detour, queue, used)
			}
		}
	}
	if queue, _ := fillLink(5*125_000, 0, false); queue < 3*time.Second {
		t.Errorf("the negative control queues for only %v", queue)
	}
}
