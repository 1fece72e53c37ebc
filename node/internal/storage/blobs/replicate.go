package blobs

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/stall"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/lib/bufpool"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/lib/transfer"
)

// copyLife is how long a copy counts towards a majority. It has no row yet, so its
// server deletes it after orphanAge.
const copyLife = orphanAge / 2

// ErrServersFull is in the error of a write for which too few servers have disk space.
// Unlike a full quota, that is an outage of the cluster, and no fault of the writer's namespace.
var ErrServersFull = errors.New("too few servers have disk space")

// onMajority calls f for every voter, and returns once a majority has succeeded. It
// then ends the context of the other calls, without waiting for them. running counts all calls.
func (s *Store) onMajority(ctx context.Context, running *sync.WaitGroup, f func(ctx context.Context, voter string) error) error {
	calls, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.life, cancel)()
	voters := s.Voters()
	results := make(chan error, len(voters))
	for _, voter := range voters {
		s.stragglers.RLock()
		running.Go(func() {
			defer s.stragglers.RUnlock()
			err := s.life.Err()
			if err == nil {
				err = f(calls, voter)
			}
			results <- err
		})
	}
	succeeded, failure := 0, errors.New("no voters are known")
	for range voters {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case err := <-results:
			if err == nil {
				succeeded++
			} else if !hasCode(failure, rpc.CodeOverloaded) {
				failure = err
			}
		}
		if succeeded > len(voters)/2 {
			return nil
		}
	}
	if hasCode(failure, rpc.CodeOverloaded) {
		full := pipeline.Errorf(client.CodeStorageFull, "too few servers have space (%v): free some, or run 'holdfast storage prune'", failure)
		full.Cause = ErrServersFull
		return full
	}
	return pipeline.Errorf(client.CodeUnavailable, "only %d of %d servers could store the content: %v", succeeded, len(voters), failure)
}

// askMajority succeeds if methodHas or methodSpace does on a majority of the voters.
func (s *Store) askMajority(ctx context.Context, method string, req peerRequest) error {
	ctx, cancel := context.WithTimeout(ctx, stallTimeout)
	defer cancel()
	defer stall.Progress(ctx)
	return s.onMajority(ctx, new(sync.WaitGroup), func(ctx context.Context, voter string) error { return s.ask(ctx, voter, method, req) })
}

// replicate makes a chunk's object durable on a majority of the voters, and owns sealed.
// The other copies are completed if they have their turn by then. Otherwise repair makes
// them, so a slow voter holds up nothing and no byte is sent in vain.
func (s *Store) replicate(ctx context.Context, b fsm.Blob, sealed []byte) error {
	load := rpc.Load{Namespace: b.Namespace, Bytes: int64(len(sealed))}
	var writes sync.WaitGroup
	defer func() {
		go func() {
			writes.Wait()
			bufpool.Put(sealed)
		}()
	}()
	var written sync.Map // by voter: the time.Time
	write := func(ctx context.Context, voter string) error {
		if _, done := written.Load(voter); done {
			return nil
		}
		release, err := s.host.Transfers.Turn(ctx, transfer.ToVoter(voter), load)
		if err != nil {
			return err
		}
		defer release()
		ctx, cancel := stall.Watch(context.WithoutCancel(ctx), stallTimeout)
		defer cancel()
		defer context.AfterFunc(s.life, cancel)()
		if err := s.sendObject(ctx, voter, b.Object, sealed); err != nil {
			return stall.Explain(ctx, err)
		}
		written.Store(voter, time.Now())
		return nil
	}
	for aged := true; aged; {
		if err := s.onMajority(ctx, &writes, write); err != nil {
			return err
		}
		aged = false
		for voter, at := range written.Range {
			if time.Since(at.(time.Time)) > copyLife {
				written.Delete(voter)
				aged = true
			}
		}
	}
	return nil
}

// followVoters stores a recorded chunk on a majority of the current voters, if they
// are not the ones that it was written to. A removal checks only the rows that
// precede it, so a write that overlaps one must look after itself.
func (s *Store) followVoters(ctx context.Context, wroteTo []string, key string, data []byte) error {
	for voters := s.Voters(); !slices.Equal(voters, wroteTo); wroteTo, voters = voters, s.Voters() {
		b, _ := fsm.Blobs.Get(s.host.State, key)
		if b.Object == "" || b.S3Dir != "" {
			return nil
		}
		part, err := s.part(b)
		if err != nil {
			return err
		}
		sealed, err := part.seal(data)
		if err != nil {
			return err
		}
		if err := s.replicate(ctx, b, sealed); err != nil {
			return err
		}
	}
	return nil
}

// stopStragglers ends the writes that outlived their requests, and admits no more.
func (s *Store) stopStragglers() {
	s.stop()
	s.stragglers.Lock()
	defer s.stragglers.Unlock()
}

// exists reports whether a chunk is still stored durably.
func (s *Store) exists(ctx context.Context, b fsm.Blob) bool {
	if b.S3Dir != "" {
		return !s.borrowed(b) && s.hasS3(ctx, b)
	}
	return s.askMajority(ctx, methodHas, peerRequest{Object: b.Object}) == nil
}
