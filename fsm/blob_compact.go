package fsm

import "unique"

// compactChunk is how the row of a chunk is kept in memory. With its key and its place in the
// tree it takes 224 bytes, and a server may have millions.
type compactChunk struct {
	size, usedAt int64
	object       string
	kind         unique.Handle[chunkKind]
}

// chunkKind has the fields that take few different values.
type chunkKind struct {
	namespace, keyID, s3Dir string
	small, withdrawn        bool
}

func (b Blob) compact() any {
	if b.Parts != nil || b.Pack != "" || b.Offset != 0 {
		return b
	}
	return &compactChunk{b.Size, b.UsedAt, b.Object, unique.Make(chunkKind{b.Namespace, b.KeyID, b.S3Dir, b.Small, b.Withdrawn})}
}

func (c *compactChunk) expand(key string) Blob {
	kind := c.kind.Value()
	digest := key[len(kind.namespace)+1:]
	// Without field names, so that a new field of Blob does not compile until it is kept here.
	return Blob{kind.namespace, digest, c.size, c.usedAt, nil, c.object, kind.keyID, kind.s3Dir, kind.small, kind.withdrawn, "", 0}
}
