// Package outputs keeps what attempts write to stdout and stderr on the
// worker's own disk, and serves it to readers while it is being written and
// long afterwards; and the archive of a folder that a task wants kept.
//
// # Files
//
// Each stream is one file, t<task>.<attempt>.stdout, .stderr or .files, a sealed stream
// of consensus/storage whose label is the file's name: a file cannot be read
// under another name. It is made at the first byte, so that a silent attempt
// costs nothing, and a short task of a job may need none either (held.go). Its last chunk says that it is complete; a file that lacks it
// and is not being written was cut short by a crash, and reading it ends with
// ErrCutShort after everything that was flushed. Only the outputs of
// a stored result are synced: the others are not part of any promise across a power failure.
//
// # Bounds
//
// Each stream of an attempt has its own limit, within which it keeps its
// beginning and its end. The folder has one over all attempts, in bytes, number and age. The oldest finished attempts go first. The
// node deletes those whose output the cluster has deleted.
// The running attempts of a namespace have a share of the bytes.
// What does not fit (a limit, a full disk, an I/O error) is dropped, and the
// attempt's output says that it is truncated; the command never notices and the
// node never fails because of it. The archive of a folder is kept whole or not at
// all. One may take a quarter of the room and all of them half: a new one drives
// out old ones before anything else.
//
// # Who owns what
//
// There are no goroutines; a timer per attempt flushes what readers wait for.
// recorder.mu guards one attempt's writers, Store.mu the index. A recorder may
// take Store.mu while it holds its own, never the other way round. Readers
// share nothing with writers but the file and a channel that says "more".
package outputs
