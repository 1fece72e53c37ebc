package blobs

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"
	"github.com/prometheus/client_golang/prometheus"
	"golang.org/x/sync/errgroup"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/consensus"
	"holdfast/fsm"
	"holdfast/internal/stall"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/lib/diskspace"
	"holdfast/node/internal/lib/share"
)

const (
	// stallTimeout ends work on a chunk that makes no progress. It allows for the fsync of
	// a slow disk, and leaves a handler the time to report the cause.
	stallTimeout   = 45 * time.Second
	keysPerCommand = 2000 // fit in one Raft entry
)

// Store is a node's access to blobs. A worker-only node has just Fetch and SaveLive.
type Store struct {
	// The node sets these before it serves. ReadLog opens a stream of a finished
	// attempt on its worker, and returns fs.ErrNotExist if that has none. Members
	// lists the servers, with their health if a leader is known.
	Voters  func() []string
	Members func(context.Context) []consensus.Member
	ReadLog func(ctx context.Context, task *fsm.TaskView, stderr bool) (io.ReadCloser, error)
	// SweepEvery, if set, replaces sweepBucketEvery.
	SweepEvery time.Duration

	host         *feature.Host
	objects      directory
	cache        cache
	bucket       atomic.Pointer[bucket]
	inherited    atomic.Pointer[bucket] // of the cluster that this one was restored from
	settled      sync.Map               // object to fsm.Blob, for this server's recent proposals that have an outcome
	damaged      sync.Map               // S3 objects that failed verification, for an upload to replace
	reading      sync.Map               // a pointer to the key of each blob of KeepWhileReading
	stragglers   sync.RWMutex           // read-locked by each call to a voter, which may outlive its request
	life         context.Context        // of those calls
	stop         context.CancelFunc
	missing      atomic.Int64  // chunks that this server lacks; negative until they are counted
	fill         chan struct{} // asks maintain to copy them now
	reclaimer    reclaimer
	reservations reservations
	census       atomic.Pointer[census]
	bucketLoss   atomic.Pointer[bucketLoss] // on the leader
	relist       chan struct{}              // asks it to list the bucket now
	writeFailed  atomic.Bool                // makes the bucket monitor try a write
	index        chunkIndex
	direct       directReader
	scrubbed     *prometheus.CounterVec

	copying, downloading arrivals // to objects, to cache
	ahead                *share.Pool
	collections          *share.Pool
	objectsSync          sharedSync

	packer    packer
	packs     *lru.Cache[string, []byte] // the content of those that were read last, by object
	unpacking arrivals                   // to packs
}

// Feature is the blob store.
var Feature = feature.DefineEverywhere(func(h *feature.Host) (*Store, error) {
	s := &Store{
		collections: share.NewPool("collections of unused files", concurrentCollections),

		host:    h,
		ahead:   share.NewPool("chunks read ahead", chunksAheadPerNode),
		objects: directory(filepath.Join(h.DataDir, "blobs")),
		cache:   cache{directory: directory(filepath.Join(h.DataDir, "blob-cache"))},
	}
	s.packs, _ = lru.New[string, []byte](cachedPacks) // the size is valid
	h.Disk.AddCache(diskspace.Cache{Order: 10, Bytes: s.cache.size, Evict: s.cache.evict})
	h.Go(s.direct.closeAfter)
	if !h.WorkerOnly() {
		s.life, s.stop = context.WithCancel(context.Background())
		s.fill = make(chan struct{}, 1)
		s.relist = make(chan struct{}, 1)
		s.missing.Store(-1)
		s.registerMetrics()
		s.servePeers()
		h.Go(s.maintain)
		h.Go(s.scrub)
		h.Lead(s.censusDuty())
		h.Lead(s.collectDuty())
		h.Lead(s.temporaryDuty())
		h.Lead(s.bucketDuty())
		h.Lead(s.adoptDuty())
		h.Lead(s.logsDuty())
		h.Lead(s.resumedLogsDuty())
	}
	return s, nil
})

func (s *Store) propose(ctx context.Context, t fsm.CommandType, body any) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	defer stall.Pause(ctx)()
	_, err := s.host.Propose(ctx, "node:"+s.host.NodeID, t, body)
	return err
}

func (s *Store) barrier(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	return s.host.Barrier(ctx)
}

// Stat returns a blob's metadata, or an *fsm.RefusedError with CodeNotFound.
func (s *Store) Stat(ctx context.Context, namespace, digest string) (fsm.Blob, error) {
	b, r := fsm.FindBlob(s.host.State, namespace, digest)
	if r.Code != fsm.OK {
		if err := s.barrier(ctx); err != nil {
			return b, err
		}
		b, r = fsm.FindBlob(s.host.State, namespace, digest)
	}
	if r.Code != fsm.OK && fsm.ValidDigest(digest) { // viewers may see this, and the content may be uploaded again
		r.Detail = strings.ReplaceAll(r.Detail, digest, digest[:12]+"...")
	}
	return b, r.Err()
}

func checkChunks(chunks []blob.Chunk) error {
	if len(chunks) == 0 || len(chunks) > blob.MaxChunks {
		return pipeline.Errorf(client.CodeInvalid, "a blob has 1 to %d chunks, not %d", blob.MaxChunks, len(chunks))
	}
	for _, c := range chunks {
		if !fsm.ValidDigest(c.Digest) || c.Size < 0 || c.Size > blob.MaxChunkBytes {
			return pipeline.Errorf(client.CodeInvalid, "chunk %.70q: want a lower-case hex SHA-256 and at most %d bytes", c.Digest, blob.MaxChunkBytes)
		}
	}
	return nil
}

// Missing returns the digests of the chunks that must be sent to store some blobs,
// and renews the others. It refuses blobs that would not fit.
func (s *Store) Missing(ctx context.Context, namespace string, blobs ...[]blob.Chunk) (missing []string, err error) {
	if err := s.barrier(ctx); err != nil {
		return nil, err
	}
	view, seen := s.host.State.View(), map[string]bool{}
	var known []fsm.Blob
	var charge int64
	added := 0
	for _, chunks := range blobs {
		if err := checkChunks(chunks); err != nil {
			return nil, err
		}
		digest, _ := blob.Sum(chunks)
		if _, ok := fsm.Blobs.Get(view, namespace+"/"+digest); !ok && len(chunks) > 1 {
			charge += fsm.ListCharge(len(chunks))
		}
		for _, c := range chunks {
			if seen[c.Digest] {
				continue
			}
			seen[c.Digest] = true
			if b, _ := fsm.Blobs.Get(view, namespace+"/"+c.Digest); b.Withdrawn {
				missing = append(missing, c.Digest) // knowing its digest is not enough
			} else if b.Object != "" {
				known = append(known, b)
			} else {
				missing = append(missing, c.Digest)
				charge += fsm.Blob{Size: c.Size}.Charge()
				added++
			}
		}
	}
	if err := cmp.Or(s.MakeSpace(ctx, namespace, charge), s.checkChunkLimit(namespace, added)); err != nil {
		return nil, err
	}
	if len(missing) > 1 && s3Setting.Get(view).URL == "" {
		if err := s.askMajority(ctx, methodSpace, peerRequest{Size: charge}); err != nil {
			return nil, err
		}
	}
	lost, err := s.renew(ctx, known)
	return append(missing, lost...), err
}

// renew touches chunks, and returns those whose rows or objects are gone.
func (s *Store) renew(ctx context.Context, chunks []fsm.Blob) (lost []string, err error) {
	var keys []string
	for _, b := range chunks {
		keys = append(keys, b.Key())
	}
	if err := s.touch(ctx, keys); err != nil {
		return nil, err
	}
	confirmed := s.confirmStored(ctx, chunks)
	lost = make([]string, len(chunks))
	var group errgroup.Group
	group.SetLimit(16)
	for i, b := range chunks {
		group.Go(func() error {
			_, listed := fsm.Blobs.Get(s.host.State, b.Key())
			stored := listed && (confirmed || s.exists(ctx, b))
			if !stored {
				lost[i] = b.Digest
			}
			return ctx.Err()
		})
	}
	err = group.Wait()
	return slices.DeleteFunc(lost, func(digest string) bool { return digest == "" }), err
}

func (s *Store) touch(ctx context.Context, keys []string) error {
	for batch := range slices.Chunk(keys, keysPerCommand) {
		if err := s.propose(ctx, fsm.CmdSweepBlobs, fsm.SweepBlobs{Touch: batch}); err != nil {
			return err
		}
	}
	return nil
}

// Usage reports a namespace's use of the store.
func (s *Store) Usage(namespace string) client.StorageUsage {
	view := s.host.State.View()
	u := client.StorageUsage{Namespace: namespace, Backend: "embedded", UsedBytes: fsm.BlobUsage(view, namespace), QuotaBytes: quota(view, namespace)}
	if s3Setting.Get(view).URL != "" {
		u.Backend = "s3"
	}
	return u
}

// CheckQuota returns an error if a namespace has no space for more bytes.
func (s *Store) CheckQuota(namespace string, more int64) error {
	if u := s.Usage(namespace); more > 0 && u.QuotaBytes > 0 && u.UsedBytes+more > u.QuotaBytes {
		return s.overQuota(namespace, more)
	}
	return nil
}

func (s *Store) overQuota(namespace string, more int64) error {
	u := s.Usage(namespace)
	return pipeline.Errorf(client.CodeStorageFull,
		"namespace %q uses %s of its storage quota of %s, and this needs %s more: delete what is not needed, or ask an administrator to raise the quota or to run 'holdfast storage prune --older-than AGE'",
		namespace, mib(u.UsedBytes), mib(u.QuotaBytes), mib(more))
}

func mib(n int64) string { return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20)) }

// PutChunk verifies a chunk and returns once it is durable.
func (s *Store) PutChunk(ctx context.Context, namespace, digest string, data []byte) error {
	if err := checkContent(digest, data); err != nil {
		return err
	}
	return s.putChunk(ctx, namespace, digest, data, s.proposeBlob)
}

func checkContent(digest string, data []byte) error {
	if len(data) > blob.MaxChunkBytes || blob.ChunkOf(data).Digest != digest {
		return pipeline.Errorf(client.CodeInvalid, "the content does not match its SHA-256 digest: if a file changed during the upload, try again")
	}
	return nil
}

// commitFunc proposes a blob's row, maybe together with other changes.
type commitFunc func(context.Context, fsm.PutBlob) error

func (s *Store) proposeBlob(ctx context.Context, cmd fsm.PutBlob) error {
	return s.propose(ctx, fsm.CmdPutBlob, cmd)
}

// putChunk does not call commit if the store has the chunk.
func (s *Store) putChunk(ctx context.Context, namespace, digest string, data []byte, commit commitFunc) (err error) {
	ctx, cancel := stall.Watch(ctx, stallTimeout)
	defer cancel()
	b := fsm.Blob{Namespace: namespace, Digest: digest, Size: int64(len(data)), Object: rand.Text()}
	old, known := fsm.Blobs.Get(s.host.State, b.Key())
	if known && old.Pack == "" { // a blob in a pack gets an object of its own
		if lost, err := s.renew(ctx, []fsm.Blob{old}); err != nil {
			return err
		} else if len(lost) == 0 {
			return s.reinstate(ctx, old)
		}
	} else if err := cmp.Or(s.MakeSpace(ctx, namespace, b.Charge()), s.checkChunkLimit(namespace, 1)); err != nil {
		return err
	}
	if s.borrowed(old) {
		b.KeyID = old.KeyID // a worker may be reading it with a manifest from before
	} else if b.KeyID, err = s.currentKey(ctx); err != nil {
		return err
	}
	part, err := s.part(b)
	if err != nil {
		return err
	}
	sealed, err := part.seal(data)
	if err != nil {
		return err
	}
	voters := s.Voters()
	if s3Setting.Get(s.host.State).URL != "" {
		b.S3Dir = s.host.ClusterID
		err = s.putS3(ctx, b, sealed) // not recycled: net/http may read a body after its request has ended
	} else if err = s.replicate(ctx, b, sealed); err != nil {
		s.objects.remove(b.Object) // other copies are swept
	}
	if err != nil {
		return err
	}
	if err := s.record(ctx, b, old.Object, commit); err != nil {
		return err
	}
	s.host.Transfers.StoredBytes.Add(b.Size)
	return s.followVoters(ctx, voters, b.Key(), data)
}

// reinstate makes a withdrawn chunk an ordinary one, for a caller who has shown its content.
func (s *Store) reinstate(ctx context.Context, b fsm.Blob) error {
	if !b.Withdrawn {
		return nil
	}
	b.Withdrawn = false
	b.Small = false // a proposal may not set it, and the row keeps its own
	return s.proposeBlob(ctx, fsm.PutBlob{Blob: b})
}

func (s *Store) record(ctx context.Context, b fsm.Blob, replaces string, commit commitFunc) error {
	cmd := fsm.PutBlob{Blob: b, Quota: s.quotaFor(ctx, b.Namespace), Replaces: replaces}
	err := commit(ctx, cmd)
	refused, ok := errors.AsType[*fsm.RefusedError](err)
	if ok && refused.Code == fsm.CodeQueueFull && s.MakeSpace(ctx, b.Namespace, b.Charge()) == nil {
		err = commit(ctx, cmd)
		refused, ok = errors.AsType[*fsm.RefusedError](err)
	}
	if (err == nil || ok) && b.Object != "" {
		b.UsedAt = s.host.Now().UnixNano()
		s.settled.Store(b.Object, b)
	}
	if ok && refused.Code == fsm.CodeQueueFull {
		return s.overQuota(b.Namespace, b.Charge())
	}
	return err
}

// SetTaskFiles records what an attempt has stored.
func (s *Store) SetTaskFiles(ctx context.Context, files fsm.TaskFiles) error {
	return s.propose(ctx, fsm.CmdSetTaskFiles, fsm.SetTaskFiles{Put: []fsm.TaskFiles{files}})
}

// Compose makes a blob of stored chunks.
func (s *Store) Compose(ctx context.Context, namespace string, chunks []blob.Chunk) (fsm.Blob, error) {
	b := fsm.Blob{Namespace: namespace}
	if err := checkChunks(chunks); err != nil {
		return b, err
	}
	b.Digest, _ = blob.Sum(chunks)
	if len(chunks) > 1 {
		for _, c := range chunks {
			b.Parts, _ = hex.AppendDecode(b.Parts, []byte(c.Digest)) // checked above
		}
		if err := s.record(ctx, b, "", s.proposeBlob); err != nil {
			return b, err
		}
	}
	return s.Stat(ctx, namespace, b.Digest)
}

// Put stores a blob from a server, and calls src only once. Unless something
// references the blob (see Hold), it is collected after the grace period.
func (s *Store) Put(ctx context.Context, namespace string, src blob.Source) (fsm.Blob, error) {
	var chunks []blob.Chunk
	var failed error // remembered, in case src ignores it
	err := blob.Split(src, func(data []byte) error {
		if failed == nil {
			c := blob.ChunkOf(data)
			chunks = append(chunks, c)
			failed = s.putChunk(ctx, namespace, c.Digest, data, s.proposeBlob)
		}
		return failed
	})
	if err = cmp.Or(failed, err); err != nil {
		return fsm.Blob{}, err
	}
	return s.Compose(ctx, namespace, chunks)
}
