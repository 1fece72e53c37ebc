package outputs

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"holdfast/consensus/storage"
	"holdfast/internal/units"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/lib/share"
)

// Stream is one of an attempt's outputs.
type Stream uint8

// The streams.
const (
	Stdout Stream = iota
	Stderr
	Files // the archive of its folder
)

// streams are all of them.
var streams = [...]Stream{Stdout, Stderr, Files}

// String is the stream's name in the API and in files.
func (s Stream) String() string {
	return [...]string{"stdout", "stderr", "files"}[s]
}

// tailBytes is what a result carries of the output.
const tailBytes = 4 << 10

// recorder takes one attempt's output; it is a worker.Output.
type recorder struct {
	store *Store
	name  name

	account *share.Account // nil without SetNamespace

	mu        sync.Mutex
	streams   [len(streams)]*file // nil until the first byte
	whole     bool                // the archive of the folder is
	noFiles   bool                // it was given up
	kept      [2]int64            // plaintext bytes of the output
	written   int64               // bytes on disk
	tail      ring
	held      heldOutput
	bounds    [2]bound
	truncated bool
	exceeded  func() // called once, when more comes than the limit; nil is nothing to call
	failed    bool   // the disk or the folder's bound, not the limit
	crowded   bool   // with failed: the folder's bound or the namespace's share, not the disk
	problem   string // why output was dropped, unless for the spec's limit
	finished  bool
	flush     *time.Timer
	dirty     bool
	more      chan struct{} // closed and replaced when readers can see more
}

// file is one stream's file. It counts what really reaches the disk.
type file struct {
	*storage.SealWriter
	f       *os.File
	r       *recorder
	archive bool
	written int64 // bytes on disk
}

func (w *file) writeThrough(p []byte) (int, error) {
	if err := w.reserve(int64(len(p))); err != nil {
		return 0, err
	}
	n, err := w.f.Write(p)
	w.written += int64(len(p)) // as reserved: a part may be on disk
	w.r.written += int64(len(p))
	return n, err
}

func (w *file) reserve(n int64) error {
	store := w.r.store
	if !w.archive {
		if err := w.r.account.Grow(n); err != nil {
			return err
		}
		return store.reserve(n)
	}
	if err := store.reserveArchive(w.written, n); err != nil {
		return err
	}
	err := store.reserve(n)
	if err != nil {
		store.release(0, n)
	}
	return err
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(p []byte) (int, error) { return f(p) }

func (r *recorder) Stdout() io.Writer {
	return writerFunc(func(p []byte) (int, error) { return r.write(Stdout, p) })
}

// SetNamespace makes the output count against a namespace's share until Finish. Call it
// before the first write.
func (r *recorder) SetNamespace(namespace string) { r.account = r.store.running.NewAccount(namespace) }

func (r *recorder) OnExceeded(call func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.exceeded = call
	for i := range r.bounds {
		if b := &r.bounds[i]; !b.ours {
			b.reserved = 0 // the attempt ends at the limit, so it has no other end
		}
	}
}

func (r *recorder) Stderr() io.Writer {
	return writerFunc(func(p []byte) (int, error) { return r.write(Stderr, p) })
}

// write keeps what fits. It always claims to have taken everything.
func (r *recorder) write(stream Stream, p []byte) (int, error) {
	var exceeded func() // called without the lock: it may wait for others
	defer func() {
		if exceeded != nil {
			exceeded()
		}
	}()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.finished || len(p) == 0 {
		return len(p), nil
	}
	r.tail.write(p, tailBytes)
	b := &r.bounds[stream]
	b.came += int64(len(p))
	if b.came > b.limit {
		r.truncated = true
		// The limit of the store, or of a disk that is full, is not the spec's.
		if !r.failed && !b.ours {
			exceeded, r.exceeded = r.exceeded, nil
		} else if r.problem == "" {
			r.problem = fmt.Sprintf("this node keeps at most %s of an attempt's %s on its disk (output_bytes)", units.FormatSize(b.limit), stream)
		}
	}
	if r.failed {
		return len(p), nil
	}
	n := min(int64(len(p)), b.limit-b.reserved-r.kept[stream])
	b.end.write(p[n:], int(b.reserved))
	if n == 0 {
		return len(p), nil
	}
	r.keep(stream, p[:n])
	if !r.dirty {
		r.dirty = true
		if r.flush == nil {
			r.flush = time.AfterFunc(flushAfter, r.flushNow)
		} else {
			r.flush.Reset(flushAfter)
		}
	}
	return len(p), nil
}

// keep appends to a stream's file.
func (r *recorder) keep(stream Stream, p []byte) {
	if len(p) == 0 || r.failed {
		return
	}
	if taken := r.hold(stream, p); taken || r.failed {
		return
	}
	w, err := r.open(stream)
	if err == nil {
		_, err = w.Write(p)
	}
	if err != nil {
		r.fail(stream, err)
		return
	}
	r.kept[stream] += int64(len(p))
}

// open returns a stream's file, and makes it at the first byte.
func (r *recorder) open(stream Stream) (*file, error) {
	if w := r.streams[stream]; w != nil {
		return w, nil
	}
	base := r.name.file(stream)
	f, err := createFile(r.store.cfg.Dir, base)
	if err != nil {
		return nil, err
	}
	w := &file{f: f, r: r, archive: stream == Files}
	w.SealWriter, err = storage.NewSealWriter(writerFunc(w.writeThrough), r.store.cfg.Key, base)
	if err != nil {
		_, _ = f.Close(), os.Remove(f.Name()) // the first error counts
		return nil, err
	}
	r.streams[stream] = w
	return w, nil
}

// createFile also replaces a directory that has been deleted.
func createFile(dir, base string) (*os.File, error) {
	const flags = os.O_WRONLY | os.O_CREATE | os.O_EXCL
	name := filepath.Join(dir, base)
	f, err := os.OpenFile(name, flags, 0o600)
	if !errors.Is(err, os.ErrNotExist) {
		return f, err
	}
	_ = os.Mkdir(dir, 0o700) // if this fails, so does the open
	return os.OpenFile(name, flags, 0o600)
}

// fail gives up keeping an attempt's output: what is on disk stays.
func (r *recorder) fail(stream Stream, err error) {
	if w := r.streams[stream]; w != nil {
		r.kept[stream] = w.Flushed()
	} else {
		r.kept[stream] = 0
	}
	r.truncated = true
	if r.failed {
		return
	}
	r.failed, r.problem = true, err.Error()
	_, overShare := errors.AsType[*share.FullError](err)
	r.crowded = overShare || errors.Is(err, errDirectoryFull)
	if errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) {
		r.problem = "the node's disk is full"
	}
	r.store.cfg.Logger.Warn("output is truncated: it could not be written", "file", r.name.file(stream), "error", err)
}

// flushNow lets readers see what was written.
func (r *recorder) flushNow() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.finished {
		return
	}
	r.dirty = false
	r.writeHeld()
	for stream, w := range r.streams[:Files] {
		if w == nil {
			continue
		}
		if err := w.Flush(); err != nil {
			r.fail(Stream(stream), err)
		}
	}
	r.told()
}

// told wakes the readers that follow. The caller holds mu.
func (r *recorder) told() {
	close(r.more)
	r.more = make(chan struct{})
}

// Finish completes the files; see worker.Output.
func (r *recorder) Finish() worker.OutputSummary {
	r.mu.Lock()
	first := !r.finished
	if first {
		r.finished = true
		if r.flush != nil {
			r.flush.Stop()
		}
		r.finishFiles()
		r.keepEnds()
		if r.truncated || r.streams[Files] != nil {
			r.writeHeld()
		}
		r.closeFiles()
		r.told()
	}
	sum := worker.OutputSummary{StdoutBytes: r.kept[Stdout], StderrBytes: r.kept[Stderr], Tail: r.tail.bytes(), Truncated: r.truncated, Problem: r.problem}
	sum.DiskFailed, sum.CrowdedOut = r.failed && !r.crowded, r.crowded
	out := &r.bounds[Stdout]
	sum.StdoutWhole = out.came <= out.limit && r.kept[Stdout] == out.came
	written, archive := r.written, int64(0)
	if w := r.streams[Files]; w != nil {
		archive = w.written
	}
	held, account := r.held.allowed && len(r.held.bytes) > 0, r.account
	r.mu.Unlock()
	if first {
		r.store.done(r, written, archive, held)
		account.Close()
	}
	return sum
}

// closeFiles completes those of stdout and stderr. The caller holds mu.
func (r *recorder) closeFiles() {
	for stream, w := range r.streams[:Files] {
		if w == nil {
			continue
		}
		if err := w.SealWriter.Close(); err != nil {
			r.fail(Stream(stream), err)
		}
		if err := w.f.Close(); err != nil {
			r.fail(Stream(stream), err)
		}
	}
}

// state returns the channel that says "more", nil after the end.
func (r *recorder) state() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.finished {
		return nil
	}
	return r.more
}
