package workspace

import (
	"context"
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"holdfast/client/units"
	"holdfast/node/internal/attempt"
	"holdfast/node/internal/workspace/copystore"
	"holdfast/sandbox"
)

// This file lends the layers, and the namespaces' shares of the disk, to the large inputs of tasks.

// spacePoll is how often an attempt that waits for space for an input looks again.
const spacePoll = 250 * time.Millisecond

// ShareInput implements workdir.ShareFunc.
func ShareInput(ctx context.Context, a *attempt.Attempt, in copystore.Input, wait bool) (string, error) {
	if !sandbox.LayersWork() {
		return "", copystore.ErrNoLayers
	}
	s := Feature.Of(a.Host)
	unpack := in.Unpack
	in.Unpack = func(dir *os.Root, reserve func(int64) error) error {
		wait = false // each further try would fetch the content again
		return unpack(dir, reserve)
	}
	for {
		othersHold := len(s.copies.InputBytes()) > 0
		dir, release, err := s.copies.ShareInput(ctx, in, s.admitInput(in.Namespace))
		if err == nil {
			a.Defer(release)
			return dir, nil
		}
		othersHold = othersHold || len(s.copies.InputBytes()) > 0
		if !wait || !othersHold || !errors.Is(err, syscall.ENOSPC) {
			return "", err
		}
		select {
		case <-time.After(spacePoll):
		case <-ctx.Done():
			return "", ctx.Err()
		}
	}
}

func (s *Service) admitInput(namespace string) copystore.Admission {
	return func(bytes, unwritten int64) error {
		shares := s.measureDisk(s.running())
		if shares.held.Headroom(namespace, shares.free-unwritten) >= bytes {
			return nil
		}
		return fmt.Errorf("%s more would exceed the share of namespace %s of this node's disk: %w", units.FormatSize(bytes), namespace, syscall.ENOSPC)
	}
}

// Layers returns this node's store, for removing the inputs that the cluster has deleted.
func (s *Service) Layers() *copystore.Store { return s.copies }
