package fsm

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
