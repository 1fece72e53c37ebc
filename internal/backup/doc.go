// Package backup keeps backups of a cluster, with their content, in a directory or
// an S3 bucket. Backups in one location share the chunks that they have in common.
//
// Every file but a lock is in the format of package sealed:
//
//	repository.sealed     a random key, under the user's key or passphrase
//	backups/NAME.hfsnap   the state: an ordinary snapshot, under the user's secret
//	backups/NAME.index    JSON lines, under the random key: an Info, then its chunks
//	chunks/XX/ID          an S2 block, under the random key; ID is an HMAC of its digest
//	locks/ID              an empty file for each writer; see lock.go for the others there
//
// Invariants:
//
//   - A backup exists once its index does, and that is written last. What an
//     interrupted backup has copied is used by the next one.
//   - A chunk is deleted only if every index could be read and none lists it.
//   - One writer works at a time. Readers need no lock and no write access.
//   - Only Options.Keep needs to delete, and only a repair needs to overwrite.
//   - Every chunk that is read is checked against its digest.
//   - Each backup reads a share of the chunks that it reuses (check.go). It replaces a
//     damaged one, and never deletes it: the fault may have been on the way.
//
// A call copies up to eight chunks at a time and renews its lock from one goroutine;
// all have ended when it returns. Its mutexes are leaves.
package backup
