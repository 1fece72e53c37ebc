package client

import (
	"bytes"
	"context"
	"hash/crc32"
	"io"

	"holdfast/client/blob"
)

// BlobPart is a range of a blob. The zero value stands for all of it.
type BlobPart struct {
	Offset int64 `json:"offset,omitempty" minimum:"0" doc:"In bytes; the blob has at most 4 MB"`
	Size   int64 `json:"size" minimum:"0" maximum:"65536" doc:"In bytes, at most 64 KiB"`
}

const (
	// MaxPartBytes bounds a BlobPart. A smaller blob takes this much of the storage quota.
	MaxPartBytes = 64 << 10
	// minParts is the number of small inputs from which bundles are worth another request.
	minParts = 8
	// bundleBytes is the mean size of a bundle: a blob that holds many small inputs.
	bundleBytes = 1 << 20
)

func (c *content) canBePart() bool {
	return !c.whole && c.outline.Size > 0 && c.outline.Size <= MaxPartBytes
}

// endsBundle picks some contents by their digests alone, so that a change to one file
// does not shift all later bundles.
func (c *content) endsBundle() bool {
	return int64(crc32.ChecksumIEEE([]byte(c.blob))%bundleBytes) < c.outline.Size
}

// bundleSmall makes the small contents parts of bundles, and returns the blobs to store.
func bundleSmall(ctx context.Context, contents []*content) (blobs []*content, err error) {
	var groups [][]*content
	var offset int64
	firsts := map[string]*content{} // by digest
	copies := map[*content]*content{}
	for _, c := range contents {
		if !c.canBePart() {
			blobs = append(blobs, c)
			continue
		}
		if first := firsts[c.blob]; first != nil {
			copies[c] = first
			continue
		}
		firsts[c.blob] = c
		if offset == 0 {
			groups = append(groups, nil)
		}
		groups[len(groups)-1] = append(groups[len(groups)-1], c)
		c.part = BlobPart{Offset: offset, Size: c.outline.Size}
		offset += c.part.Size
		if c.endsBundle() || offset > blob.MaxChunkBytes-MaxPartBytes {
			offset = 0
		}
	}
	for _, parts := range groups {
		bundle := &content{source: concatenate(parts)}
		if bundle.chunks, err = blob.Scan(ctx, bundle.source, nil); err != nil {
			return nil, err
		}
		for _, c := range parts {
			c.blob, _ = blob.Sum(bundle.chunks)
		}
		blobs = append(blobs, bundle)
	}
	for c, first := range copies {
		c.blob = first.blob
		c.part = first.part
	}
	return blobs, nil
}

// concatenate returns the source of a bundle. It fails if a part has changed since its scan.
func concatenate(parts []*content) blob.Source {
	return func(w io.Writer) error {
		var buf bytes.Buffer
		for _, c := range parts {
			buf.Reset()
			if err := c.source(&buf); err != nil {
				return err
			}
			for _, chunk := range c.chunks {
				data := buf.Next(int(chunk.Size))
				if blob.ChunkOf(data) != chunk {
					return blob.ErrChanged
				}
				if _, err := w.Write(data); err != nil {
					return err
				}
			}
		}
		return nil
	}
}
