package blobs

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/lib/transfer"
)

// noise returns bytes that do not compress.
func noise(seed, size int) []byte {
	data := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(seed)}).Read(data)
	return data
}

func (s *soleVoter) newAttempt() *attempt.Attempt {
	a := &attempt.Attempt{Host: s.host}
	a.Key.Task = s.start()
	a.Key.Attempt = 1
	a.Spec = &fsm.Spec{Shape: fsm.Shape{Namespace: team}}
	return a
}

// occupy takes all of the team's turns for large chunks in a line, for some time.
func (s *soleVoter) occupy(line transfer.Line, d time.Duration) (turns int) {
	ended, cancel := context.WithCancel(s.t.Context())
	cancel()
	for ; ; turns++ {
		release, err := s.host.Transfers.Turn(ended, line, rpc.Load{Namespace: team, Bytes: blob.MaxChunkBytes})
		if err != nil {
			return turns
		}
		time.AfterFunc(d, release)
	}
}

func TestSaveWaitsForItsTurnAndSaysSo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServers(t, 1)
		a := c.newAttempt()
		data := noise(1, blob.MaxChunkBytes+1<<20)
		c.upload(team, string(data[:blob.MaxChunkBytes]))
		c.occupy(transfer.Storing, time.Hour)
		var err error
		var saving sync.WaitGroup
		saving.Go(func() { err = SaveOutputs(t.Context(), a, blob.Bytes(data)) })
		synctest.Wait()

		task, _ := c.state.Task(a.Key.Task)
		if got := attempt.StatusOf(t.Context(), c.host, task).Waiting; got != "storing its outputs: 3.8 of 4.8 MiB" {
			t.Errorf("the status is %q", got)
		}
		began := time.Now()
		for _, small := range []string{"", "small"} {
			if err := SaveOutputs(t.Context(), a, blob.Bytes([]byte(small))); err != nil || time.Since(began) > 0 {
				t.Errorf("saving %q gave %v after %v", small, err, time.Since(began))
			}
		}
		saving.Wait()
		c.ok(err)
		outputs, _ := c.Outputs(team, a.Key.Task)
		if got, err := c.text(team, outputs.Digest, 0); err != nil || got != string(data) {
			t.Errorf("read %d bytes, %v", len(got), err)
		}
		if got := attempt.StatusOf(t.Context(), c.host, task).Waiting; got != "" {
			t.Errorf("afterwards the status is %q", got)
		}
	})
}

func TestNewSmallOutputsTakeOneCommit(t *testing.T) {
	s := newSoleVoter(t)
	s.register()
	s.upload(team, "known")
	commits := 0
	s.host.Propose = func(ctx context.Context, principal string, kind fsm.CommandType, body any) (fsm.Result, error) {
		commits++
		return s.state.Propose(ctx, principal, kind, body)
	}
	for text, want := range map[string]int{"new": 1, "known": 2} {
		a := s.newAttempt()
		commits = 0
		s.ok(SaveOutputs(t.Context(), a, blob.Bytes([]byte(text))))
		if got, _ := s.Outputs(team, a.Key.Task); got.Digest != blob.ChunkOf([]byte(text)).Digest || commits != want {
			t.Errorf("%s: recorded %+v in %d commits", text, got, commits)
		}
	}
}

func TestSaveRefusesASourceThatChanges(t *testing.T) {
	const size = 2 * transfer.SmallBytes
	for name, second := range map[string][]byte{"shorter": noise(1, size-1), "longer": noise(1, size+1), "different": noise(2, size)} {
		inBubble(t, name, func(t *testing.T) {
			c := newServers(t, 1)
			data := noise(1, size)
			err := SaveOutputs(t.Context(), c.newAttempt(), func(w io.Writer) error {
				_, err := w.Write(data)
				data = second
				return err
			})
			if err == nil || Temporary(err) {
				t.Errorf("got %v", err)
			}
			if free := c.occupy(transfer.Storing, time.Hour); free != 6 {
				t.Errorf("only %d turns came back", free)
			}
		})
	}
}

func TestCrowdDownloadsAChunkOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSoleVoter(t)
		m, err := s.Manifest(t.Context(), team, s.upload(team, content).Digest)
		s.ok(err)
		worker := newServer(t, s.state, "worker")
		var downloads, failures atomic.Int32
		source := func(ctx context.Context, p Part) ([]byte, error) {
			time.Sleep(time.Minute)
			if downloads.Add(1) == 1 {
				return nil, errors.New("the first attempt was cancelled")
			}
			return s.SealedChunk(ctx, team, p.Digest)
		}
		var reading sync.WaitGroup
		for range 20 {
			reading.Go(func() {
				got, _ := io.ReadAll(worker.FetchFrom(t.Context(), source, m, &reading))
				if !bytes.Equal(got, []byte(content)) {
					failures.Add(1)
				}
			})
		}
		reading.Wait()
		if downloads.Load() != 2 || failures.Load() != 1 {
			t.Errorf("%d downloads and %d failures, want 2 and 1", downloads.Load(), failures.Load())
		}
	})
}

// guards P13
func TestCopyThatWasSweptDuringALongWaitIsWrittenAgain(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newServers(t, 3)
		c.inject("ok ok down")
		c.occupy(transfer.ToVoter(c.voters[1]), 2*orphanAge)
		time.AfterFunc(orphanAge, func() { _ = os.RemoveAll(string(c.objects)) })
		object := c.objectOf(c.upload(team, string(noise(1, 2*transfer.SmallBytes))).Digest)
		if !c.objects.has(object) || !c.all[1].objects.has(object) {
			t.Error("the chunk was acknowledged without a majority")
		}
	})
}

func TestReadersThatReuseBuffersGetTheirOwnContent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newSoleVoter(t)
		worker := newServer(t, s.state, "worker")
		source := func(ctx context.Context, p Part) ([]byte, error) { return s.SealedChunk(ctx, team, p.Digest) }
		var reading sync.WaitGroup
		for reader := range 3 {
			var want []byte
			var chunks []blob.Chunk
			for i := range 2 * chunksAhead {
				data := noise(2*chunksAhead*reader+i, pieceBytes+1)
				want = append(want, data...)
				chunks = append(chunks, blob.ChunkOf(data))
				s.ok(s.PutChunk(t.Context(), team, blob.ChunkOf(data).Digest, data))
			}
			list, err := s.Compose(t.Context(), team, chunks)
			s.ok(err)
			m, err := s.Manifest(t.Context(), team, list.Digest)
			s.ok(err)
			reading.Go(func() {
				for _, from := range []string{"a server", "the cache"} {
					var got bytes.Buffer
					if _, err := io.Copy(&got, worker.FetchFrom(t.Context(), source, m, &reading)); err != nil || !bytes.Equal(got.Bytes(), want) {
						t.Errorf("from %s: got other content, of %d bytes: %v", from, got.Len(), err)
					}
				}
			})
		}
		reading.Wait()
	})
}
