package wire

import (
	"testing"
	"time"
)

func TestSharedBandwidth(t *testing.T) {
	s := New(1)
	defer s.Close()
	link := Rule{Kbit: 8, Shared: true, Queue: time.Second} // a packet takes a second
	uplink, downlink := s.Set(link), s.Set(link)
	now := time.Now()
	for i, want := range []fate{{queued: time.Second}, {queued: 2 * time.Second}, {lost: true}} {
		var got fate
		peer := way{"host", string(rune('a' + i))}
		uplink.apply(&got, peer, 1000, now, nil)
		downlink.apply(&got, peer, 1000, now, nil)
		if got != want {
			t.Errorf("packet %d: %+v, want %+v", i, got, want)
		}
	}
}
