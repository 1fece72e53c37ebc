package node

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"os"
	"slices"
	"testing"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/errgroup"

	"holdfast/client/blob"
	"holdfast/fsm"
)

// BenchmarkLoadChunks is a part of the suite "chunks" of chaos/bench. It gives the stopped sole server
// in BENCH_DATA, at the address BENCH_LISTEN, the rows of b.N chunks in its bucket. Their objects are
// named by their numbers, and every thousand are one file. The server must have stored a blob before.
func BenchmarkLoadChunks(b *testing.B) {
	cfg := Defaults()
	cfg.Data, cfg.Listen = os.Getenv("BENCH_DATA"), os.Getenv("BENCH_LISTEN")
	if cfg.Data == "" {
		b.Skip("chaos/bench runs this")
	}
	if b.N == 1 { // the trial that precedes every benchmark
		return
	}
	n, err := start(b.Context(), cfg, hclog.NewNullLogger(), parts{executor: instant{}})
	if err != nil {
		b.Fatal(err)
	}
	defer func() {
		if err := n.Shutdown(context.Background()); err != nil {
			b.Error(err)
		}
	}()
	benchUntil(b, "a leader", func() bool { return n.group.Leader().Self && fsm.BlobKeys.Len(n.state) > 0 })
	keyID := fsm.BlobKeys.List(n.state, "")[0].ID
	put := func(row fsm.Blob) error {
		row.Namespace = fsm.DefaultNamespace
		_, err := n.features.Propose(b.Context(), "bench", fsm.CmdPutBlob, fsm.PutBlob{Blob: row})
		return err
	}
	const chunksPerFile, inFlight = 1000, 1000
	var digests []byte
	var chunks errgroup.Group
	chunks.SetLimit(inFlight)
	for i := range b.N {
		digest := sha256.Sum256(binary.AppendUvarint(nil, uint64(i)))
		digests = append(digests, digest[:]...)
		chunks.Go(func() error {
			return put(fsm.Blob{Digest: hex.EncodeToString(digest[:]), Size: blob.MaxChunkBytes, Object: fmt.Sprintf("%026d", i), KeyID: keyID, S3Dir: n.clusterID})
		})
	}
	if err := chunks.Wait(); err != nil {
		b.Fatal(err)
	}
	for parts := range slices.Chunk(digests, chunksPerFile*sha256.Size) {
		if err := put(fsm.Blob{Digest: fmt.Sprintf("%x", sha256.Sum256(parts)), Parts: parts}); err != nil {
			b.Fatal(err)
		}
	}
	if err := n.group.Snapshot(b.Context()); err != nil {
		b.Fatal(err)
	}
}
