package agent

import (
	"testing"
	"time"
)

func TestMemoryIsReadMoreOftenNearItsLimit(t *testing.T) {
	for free, want := range map[int64]time.Duration{-1: 10 * time.Millisecond, 1 << 30: time.Second / 2, 1 << 40: time.Second} {
		if got := LookPause(free); got != want {
			t.Errorf("with %d bytes free: %v, want %v", free, got, want)
		}
	}
}

func TestNearlyFullIsLessThanAnEighthFree(t *testing.T) {
	if !NearlyFull(9, 80) || NearlyFull(10, 80) {
		t.Errorf("with 9 of 80 free: %t, with 10: %t", NearlyFull(9, 80), NearlyFull(10, 80))
	}
}
