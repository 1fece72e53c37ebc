package blobs

import (
	"context"
	"encoding/json"
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/internal/bucket/buckettest"
	"holdfast/node/internal/security/keyring"
	"holdfast/node/internal/security/secrets"
)

// withBucket is a sole voter whose setting storage.s3 names a mock bucket.
type withBucket struct {
	*soleVoter
	config   S3Config
	inBucket buckettest.Bucket
	// intercept, if set, may respond in the bucket's place.
	intercept atomic.Pointer[func(http.ResponseWriter, *http.Request) (handled bool)]
}

func newWithBucket(t *testing.T) *withBucket {
	s := &withBucket{soleVoter: newSoleVoter(t)}
	s.inBucket.SecretKey = "secret"
	server := httptest.NewTLSServer(s)
	t.Cleanup(server.Close)
	key, err := keyring.Feature.Of(s.host).Active(t.Context())
	s.ok(err)
	write, err := secrets.NextVersion(s.state, key, fsm.DefaultNamespace, "system.s3", []byte("secret"))
	s.ok(err)
	s.state.Must(fsm.CmdPutSecrets, fsm.PutSecrets{Namespace: fsm.DefaultNamespace, Writes: []fsm.SecretWrite{write}})
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	s.config = S3Config{URL: server.URL, Bucket: "work", Region: "us-east-1", AccessKey: "access", Secret: "system.s3", CACert: string(certificate)}
	s.applyConfig()
	return s
}

func (s *withBucket) applyConfig() {
	text, err := json.Marshal(s.config)
	s.ok(err)
	s.state.Must(fsm.CmdChangeSettings, fsm.ChangeSettings{Set: []fsm.Setting{{Name: s3Setting.Name, JSON: string(text)}}})
}

func (s *withBucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if intercept := s.intercept.Load(); intercept != nil && (*intercept)(w, r) {
		return
	}
	s.inBucket.ServeHTTP(w, r)
}

func (s *withBucket) bucketHas(key string) bool {
	_, ok := s.inBucket.Get(key)
	return ok
}

// keyOf returns where a chunk's object is in the bucket.
func (s *withBucket) keyOf(chunk blob.Chunk) string {
	row, _ := fsm.Blobs.Get(s.state, team+"/"+chunk.Digest)
	return s3Key(row)
}

func (s *withBucket) sweeperSince(last fsm.View) *bucketSweeper {
	return &bucketSweeper{Store: s.Store, setting: s.config, last: last, undeleted: map[string]bool{}}
}

func TestWhatTheSweepDeletesInABucket(t *testing.T) {
	s := newWithBucket(t)
	pruned := s.keyOf(s.upload(team, "pruned"))
	s.wait(time.Hour)
	listed := s.keyOf(s.upload(team, "listed"))
	before := s.state.View()
	s.ok(s.Prune(t.Context(), team, time.Minute))
	now := time.Now()
	cases := map[string]struct {
		key  string
		age  time.Duration
		kept bool
	}{
		"it has a row":              {listed, day, true},
		"it has lost its row":       {pruned, 0, false},
		"it never got a row":        {"holdfast/c/OLD", day, false},
		"its row may be on its way": {"holdfast/c/NEW", orphanAge + time.Minute, true}, // by a clock that is behind
		"another cluster's":         {"holdfast/c2/OTHER", day, true},
		"not holdfast's":            {"unrelated", day, true},
	}
	for _, c := range cases {
		s.inBucket.PutAt(c.key, nil, now.Add(-c.age))
	}
	s.ok(s.sweeperSince(before).sweep(t.Context(), s.state.View(), true, now))
	for name, c := range cases {
		if s.bucketHas(c.key) != c.kept {
			t.Errorf("%s: want kept = %v", name, c.kept)
		}
	}
}

func TestUploadReplacesAnObjectThatIsDamagedInTheBucket(t *testing.T) {
	s := newWithBucket(t)
	chunk := s.upload(team, content)
	damaged := s.keyOf(chunk)
	s.inBucket.PutAt(damaged, []byte("damaged"), time.Now())
	if got, err := s.text(team, chunk.Digest, 0); codeOf(err) != client.CodeNotFound {
		t.Fatalf("read %q, %v", got, err)
	}
	if !s.bucketHas(damaged) {
		t.Error("the only copy was deleted, although the fault may have been in transit")
	}
	s.upload(team, content)
	if got, err := s.text(team, chunk.Digest, 0); err != nil || got != content {
		t.Errorf("read %q, %v", got, err)
	}
}

func TestRestoredClusterCopiesWhatItBorrows(t *testing.T) {
	s := newWithBucket(t)
	chunk, deleted := s.upload(team, content), s.upload(team, "the original cluster has deleted it")
	original := s.keyOf(chunk)
	s.inBucket.Remove(s.keyOf(deleted))
	s.host.ClusterID = "restored"
	if missing, err := s.Missing(t.Context(), team, []blob.Chunk{chunk}); err != nil || len(missing) != 1 {
		t.Errorf("a borrowed chunk counts as stored: %v, %v", missing, err)
	}
	before := s.state.View()
	gone, err := s.adoptAll(t.Context(), s.borrowedChunks(before))
	if err != nil || gone != 1 || s.Borrowed() != 1 {
		t.Errorf("%d chunks are gone and %d still borrowed: %v", gone, s.Borrowed(), err)
	}
	s.ok(s.sweeperSince(before).sweep(t.Context(), s.state.View(), true, time.Now().Add(day)))
	if !s.bucketHas(original) {
		t.Error("the original cluster's object was deleted")
	}
	s.inBucket.Remove(original)
	if got, err := s.text(team, chunk.Digest, 0); err != nil || got != content {
		t.Errorf("without the original, read %q, %v", got, err)
	}
}

func TestListingFindsLostObjectsWithoutARead(t *testing.T) {
	s := newWithBucket(t)
	s.SweepEvery = time.Millisecond
	chunk := s.upload(team, "never read")
	ctx, endTerm := context.WithTimeout(t.Context(), time.Minute)
	var duty sync.WaitGroup
	defer duty.Wait()
	defer endTerm()
	duty.Go(func() { _, _ = s.bucketDuty().Step(ctx) }) // it logs its errors
	awaitLost := func(chunks int) {
		t.Helper()
		for tick := time.Tick(time.Millisecond); ctx.Err() == nil; <-tick {
			loss := s.bucketLoss.Load()
			if loss != nil && loss.count(s.state).Chunks == chunks {
				return
			}
		}
		t.Fatalf("no listing found %d lost chunks", chunks)
	}
	awaitLost(0)
	s.inBucket.Remove(s.keyOf(chunk))
	s.config.Region = "eu-west-1" // any change makes the leader list again
	s.applyConfig()
	awaitLost(1)
}
