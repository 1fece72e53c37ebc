package partialrestore

import (
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/node/internal/storage/blobs"
)

// files is the content that a plan needs in the cluster.
type files struct {
	backup *backup
	own    fsm.View
	// gone reports that a chunk is neither in the cluster nor going to come. It is nil while any may come.
	gone func(client.StoredChunk) bool

	pending []fsm.PendingNamespace
	chunks  []client.StoredChunk // in the cluster's namespaces, as are the rest
	derived []fsm.Blob           // the server makes these of the chunks: lists, and blobs from packs
	keys    []string             // of the blobs that rows refer to
	wanted  map[string]bool
}

// keep adds a blob that an item's row refers to.
func (f *files) keep(it *item, digest string) {
	b, listed := fsm.Blobs.Get(f.backup, it.from.namespace+"/"+digest)
	if !listed {
		return
	}
	f.read(it, digest)
	b.Namespace = it.to.namespace
	appendOnce(f.wanted, &f.keys, "row "+b.Key(), b.Key())
	if b.Pack != "" {
		appendOnce(f.wanted, &f.derived, "derived "+b.Key(), b)
	}
}

// read adds a blob that the archive reads or refers to, unless it is gone.
func (f *files) read(it *item, digest string) {
	from, to := it.from.namespace, it.to.namespace
	b, listed := fsm.Blobs.Get(f.backup, from+"/"+digest)
	if !listed || f.wanted["derived "+to+"/"+digest] || f.lacks(from, to, digest) {
		return
	}
	for _, c := range f.chunksOf(b, to) {
		appendOnce(f.wanted, &f.chunks, "chunk "+to+"/"+c.Digest, c)
	}
	if len(b.Parts) > 0 {
		b.Namespace = to
		appendOnce(f.wanted, &f.derived, "derived "+b.Key(), b)
	}
}

// lacks reports whether a blob that the backup lists is gone.
func (f *files) lacks(from, to, digest string) bool {
	b, listed := fsm.Blobs.Get(f.backup, from+"/"+digest)
	return listed && f.gone != nil && slices.ContainsFunc(f.chunksOf(b, to), f.gone)
}

// chunksOf returns the chunks with a backup's blob, for a namespace of the cluster. A backup has a packed blob only in its pack.
func (f *files) chunksOf(b fsm.Blob, to string) (chunks []client.StoredChunk) {
	for digest := range b.Chunks() {
		chunk, _ := fsm.Blobs.Get(f.backup, b.Namespace+"/"+digest)
		if _, here := fsm.Blobs.Get(f.own, to+"/"+digest); chunk.Pack != "" && !here {
			chunk, _ = fsm.Blobs.Get(f.backup, b.Namespace+"/"+chunk.Pack)
		}
		chunks = append(chunks, client.StoredChunk{Namespace: to, Digest: chunk.Digest, Size: chunk.Size})
	}
	return chunks
}

// blobsOf returns the digests of what a task with a spec would read.
func blobsOf(spec *fsm.Spec) (digests []string) {
	refs := blobs.NewRefs()
	spec.AddRefs(refs)
	for key := range refs.Keys() {
		if _, digest, _ := strings.Cut(key, "/"); fsm.ValidDigest(digest) {
			digests = append(digests, digest)
		}
	}
	slices.Sort(digests)
	return digests
}

func blobsOfPlan(p *fsm.JobPlan) (digests []string) {
	for _, step := range p.Steps {
		digests = append(append(digests, step.Lines, step.Keys), blobsOf(step.Template())...)
		digests = append(digests, step.LateBlobs()...)
	}
	return digests
}
