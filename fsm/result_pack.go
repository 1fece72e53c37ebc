package fsm

import "errors"

// A pack is a chunk that holds the small outputs of several tasks. Each of those is still a blob
// with its own digest and lifetime, but has a place in the pack instead of an object. The pack
// is charged for all of them, and the collector keeps it for as long as one is left.

// MaxPackedBytes is the size of the largest blob in a pack.
const MaxPackedBytes = minBlobCharge - 1

// PutPack records a pack, and the outputs in it. It skips those of attempts that no longer run.
type PutPack struct {
	Put     PutBlob         `cbor:"1,keyasint"`
	Outputs []PackedOutputs `cbor:"2,keyasint"`
}

// PackedOutputs is the place of an attempt's outputs in a pack.
type PackedOutputs struct {
	Task    TaskID `cbor:"1,keyasint"`
	Attempt uint32 `cbor:"2,keyasint"`
	Digest  string `cbor:"3,keyasint"`
	Offset  int64  `cbor:"4,keyasint,omitempty"`
	Size    int64  `cbor:"5,keyasint,omitempty"`
}

func (c *PutPack) validate() error {
	pack := c.Put.Blob
	if pack.Object == "" {
		return errors.New("a pack is a single chunk")
	}
	for _, o := range c.Outputs {
		inside := o.Offset >= 0 && o.Size >= 0 && o.Offset <= pack.Size-o.Size
		if !ValidDigest(o.Digest) || !inside || o.Size > MaxPackedBytes {
			return errors.New("packed outputs need a digest, and a small span of their pack")
		}
	}
	return c.Put.validate()
}

// CmdPutPack applies a PutPack.
var CmdPutPack = DefineCommand(128, "put_pack", PackLevel, func(tx *Tx, c *PutPack) Result {
	if r := putBlob(tx, &c.Put); r.Code != OK {
		return r
	}
	pack, _ := Blobs.Get(tx, c.Put.Blob.Key())
	chargeBlobs(tx, pack.Namespace, pack.Size-pack.Charge())
	pack.Small = true // whatever its size, so that it is collected as early as its blobs
	Blobs.Put(tx, pack)
	var record SetTaskFiles
	for _, o := range c.Outputs {
		files := TaskFiles{Namespace: pack.Namespace, Task: o.Task, Attempt: o.Attempt, Outputs: o.Digest}
		if tx.acceptsOutputs(files) {
			putPacked(tx, pack, o)
			record.Put = append(record.Put, files)
		}
	}
	if len(record.Put) == 0 {
		return refuse(CodeConflict, "none of the pack's attempts is still running")
	}
	return setTaskFiles(tx, &record)
})

// putPacked moves a blob that is in another pack, because only the new one is known to be intact.
func putPacked(tx *Tx, pack Blob, o PackedOutputs) {
	b, exists := Blobs.Get(tx, pack.Namespace+"/"+o.Digest)
	if b.Pack != pack.Digest {
		expirePack(tx, b)
	}
	if !exists || b.Pack != "" {
		b = Blob{Namespace: pack.Namespace, Digest: o.Digest, Size: o.Size, KeyID: pack.KeyID, Small: true, Pack: pack.Digest, Offset: o.Offset}
	}
	b.UsedAt = tx.Now()
	b.Withdrawn = false
	Blobs.Put(tx, b)
}
