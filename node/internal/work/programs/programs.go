// Package programs identifies the programs that a node gives to a task without an image, so that
// a later job can tell whether that task's result is still what the node would compute.
//
// A digest covers the names, sizes and times of the entries in the task's PATH, its command, all of
// /usr/local, and the lists of installed packages. It leaves out inodes, so that copies of one machine image are equal.
//
// Service.mu and localScanner.mu are leaves. A measurement and a scan each have a goroutine,
// which outlives its caller if a file system hangs.
package programs

import (
	"context"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/lib/rpc"
)

const (
	// methodDigest goes from a server to any node: the paths of a spec -> their digest.
	methodDigest = "programs.digest"

	// timeout is how long a silent file system delays the start of a task.
	timeout = 5 * time.Second
	// lifetime is how long tasks share a measurement, unless a directory or a list of packages changes. One
	// that is out of date only makes a task run again.
	lifetime = 2 * time.Second
	// glance is how long tasks share it without a look at those.
	glance = 50 * time.Millisecond
	// maxRecent bounds the measurements that are remembered, since tenants choose their PATH.
	maxRecent = 64
)

// Service measures this node, and asks others.
type Service struct {
	// Root is the node's root directory. Only tests change it.
	Root string

	host    *feature.Host
	dataDir string
	flights singleflight.Group
	local   localScanner

	mu     sync.Mutex
	recent map[string]measurement // by the joined paths
}

type measurement struct {
	digest, outline uint64
	at, checkedAt   time.Time
}

// Feature gives access to a node's Service.
var Feature = feature.DefineEverywhere(func(h *feature.Host) (*Service, error) {
	s := &Service{Root: "/", host: h, dataDir: h.DataDir, recent: map[string]measurement{}}
	h.RPC.Handle(methodDigest, func(ctx context.Context, _ string, body []byte) (any, error) {
		var paths []string
		if err := rpc.Decode(body, &paths); err != nil {
			return nil, err
		}
		return s.present(ctx, paths), nil
	})
	return s, nil
})

// Hook records the digest in the result of a job's task. It is from before the command starts, so a
// program that is replaced meanwhile counts as a change.
var Hook attempt.Hook = func(ctx context.Context, a *attempt.Attempt) error {
	if a.Spec.Element == nil || a.Spec.Image != nil {
		return nil
	}
	s := Feature.Of(a.Host)
	local, digest := s.localForTask(), s.forTask(ctx, pathsOf(a.Spec))
	a.OnFinish(func(ctx context.Context, exit *worker.Exit) { exit.Programs = combine(digest, local(ctx)) })
	return nil
}

// Digest returns what a node would record now for a task with a spec, or 0 if it does not respond.
func (s *Service) Digest(ctx context.Context, node fsm.NodeID, spec *fsm.Spec) (digest uint64) {
	if string(node) == s.host.NodeID {
		return s.present(ctx, pathsOf(spec))
	}
	ctx, cancel := context.WithTimeout(ctx, scanTimeout)
	defer cancel()
	if err := s.host.Peers.Call(ctx, string(node), methodDigest, pathsOf(spec), &digest); err != nil {
		return 0
	}
	return digest
}

func (s *Service) present(ctx context.Context, paths []string) uint64 {
	return combine(s.measure(ctx, paths, 0), s.localNow(ctx))
}

// Key is equal for specs that have the same digest on every node.
func Key(spec *fsm.Spec) string { return strings.Join(pathsOf(spec), "\x00") }

func (s *Service) forTask(ctx context.Context, paths []string) uint64 {
	s.mu.Lock()
	last := s.recent[strings.Join(paths, "\x00")]
	s.mu.Unlock()
	if time.Since(last.checkedAt) < glance {
		return last.digest
	}
	return s.measure(ctx, paths, lifetime)
}

// measure returns 0 if it takes too long.
func (s *Service) measure(ctx context.Context, paths []string, maxAge time.Duration) uint64 {
	key := strings.Join(paths, "\x00")
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	done := s.flights.DoChan(maxAge.String()+key, func() (any, error) { return s.refresh(key, paths, maxAge), nil })
	select {
	case result := <-done:
		digest, _ := result.Val.(uint64)
		return digest
	case <-ctx.Done():
		return 0
	}
}

func (s *Service) refresh(key string, paths []string, maxAge time.Duration) uint64 {
	now := measurement{checkedAt: time.Now(), outline: outlineOf(s.Root, paths), at: time.Now()}
	s.mu.Lock()
	last := s.recent[key]
	s.mu.Unlock()
	if last.outline == now.outline && now.at.Sub(last.at) < maxAge {
		now.digest, now.at = last.digest, last.at
	} else {
		now.digest = digestOf(s.Root, paths)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.recent[key]; !known && len(s.recent) >= maxRecent {
		clear(s.recent)
	}
	s.recent[key] = now
	return now.digest
}
