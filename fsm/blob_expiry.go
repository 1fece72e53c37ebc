package fsm

import "slices"

// ExpireBlobs ends the grace period of blobs, by key. The collector still keeps those
// that are referenced.
type ExpireBlobs struct {
	Keys []string `cbor:"1,keyasint"`
}

// CmdExpireBlobs applies ExpireBlobs.
var CmdExpireBlobs = DefineCommand(154, "expire_blobs", BlobExpiryLevel, func(tx *Tx, c *ExpireBlobs) Result {
	for _, key := range c.Keys {
		expireBlob(tx, key)
	}
	return Result{}
})

func expireBlob(tx *Tx, key string) {
	if b, ok := Blobs.Get(tx, key); ok {
		b.UsedAt = 0
		Blobs.Put(tx, b)
		expirePack(tx, b)
	}
}

// expirePack ends the grace period of a blob's pack, if it is in one. The pack's other blobs still keep it.
func expirePack(tx *Tx, b Blob) {
	if b.Pack != "" {
		expireBlob(tx, b.Namespace+"/"+b.Pack)
	}
}

// expireSave ends the grace period of what only a superseded save used, so that
// frequent saves do not fill the quota. The collector still keeps what is referenced.
func expireSave(tx *Tx, digest string, next Blob) {
	old, _ := Blobs.Get(tx, next.Namespace+"/"+digest)
	kept := map[string]bool{}
	for chunk := range next.Chunks() {
		kept[chunk] = true
	}
	for _, digest := range append(slices.Collect(old.Chunks()), digest) {
		if !kept[digest] {
			expireBlob(tx, next.Namespace+"/"+digest)
		}
	}
}

// withdrawBlob marks a version that a volume or a pin lets go of. Its row stays until the
// next collection, and nothing else would then say that its content is private.
func withdrawBlob(tx *Tx, namespace, digest string) {
	b, ok := Blobs.Get(tx, namespace+"/"+digest)
	if ok && tx.cluster.Level >= WithdrawalLevel {
		b.Withdrawn = true
		Blobs.Put(tx, b)
	}
}

// releaseVersion ends a volume's hold on a version. The chunks of next stay.
func releaseVersion(tx *Tx, digest string, next Blob) {
	withdrawBlob(tx, next.Namespace, digest)
	expireSave(tx, digest, next)
}
