package node

import (
	"context"
	"fmt"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"
)

func TestShutdownWaitsForFinishingAttempts(t *testing.T) {
	const limit = time.Hour
	for finishes, want := range map[time.Duration]time.Duration{5 * time.Minute: 5*time.Minute + leaderlessWait, 2 * limit: limit} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			awaitFinishing(t.Context(), limit, func() bool { return time.Since(began) < finishes })
			if got := time.Since(began).Round(time.Second); got != want {
				t.Errorf("waited %v for attempts that take %v, want %v", got, finishes, want)
			}
		})
	}
}

func TestShutdownAsksSystemdForTime(t *testing.T) {
	name := fmt.Sprintf("@holdfast-test-notify-%d", os.Getpid())
	systemd, err := net.ListenPacket("unixgram", name)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, 1)
	go func() {
		err := extendStopTimeout(ctx, name)
		systemd.Close()
		ended <- err
	}()
	message := make([]byte, 100)
	n, _, _ := systemd.ReadFrom(message)
	cancel()
	if err := <-ended; err != nil || string(message[:n]) != "EXTEND_TIMEOUT_USEC=120000000" {
		t.Errorf("sent %q: %v", message[:n], err)
	}
}
