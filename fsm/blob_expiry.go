package fsm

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
