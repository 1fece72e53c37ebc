package outputs

import (
	"cmp"
	"container/list"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sys/unix"

	"holdfast/consensus/storage"
	"holdfast/fsm"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/lib/share"
)

const (
	// DefaultLimit bounds each stream of an attempt.
	DefaultLimit int64 = 64 << 20
	// DefaultMaxAge is how long outputs stay when there is room.
	DefaultMaxAge = 30 * 24 * time.Hour
	// defaultMaxBytes and defaultDiskShare: whichever is less bounds the folder.
	defaultMaxBytes  int64 = 10 << 30
	defaultDiskShare       = 10 // a tenth of the disk
	// attemptShare is the part of the folder that one stream may fill.
	attemptShare = 16
	// archiveShare is the part that one archive may fill, and archivesShare that of
	// all of them: they must not drive out what others have written, nor take the
	// room of those that still write.
	archiveShare, archivesShare = 4, 2
	// defaultMaxAttempts matches the finished tasks that the state keeps. It
	// bounds the index in memory and the files in the folder.
	defaultMaxAttempts = 100_000
	// flushAfter is how long written bytes may be invisible to readers. Each
	// flush costs 20 bytes on disk.
	flushAfter = 50 * time.Millisecond
)

var (
	// ErrNotFound means that nothing is kept of this attempt: it wrote nothing,
	// was never here, or went to make room.
	ErrNotFound = errors.New("no output of this attempt is kept on this node")
	// ErrCutShort ends an output whose writing a crash of the node interrupted.
	ErrCutShort = errors.New("the output is cut short: the node or its disk stopped while the task was writing")
	// ErrClosed is returned after Close.
	ErrClosed = errors.New("the outputs directory is closed")

	errDirectoryFull = errors.New("the output directory is full")
)

// Config is what a Store needs. Dir and Key are required.
type Config struct {
	Dir         string
	Key         []byte        // 32 bytes
	MaxBytes    int64         // of the whole folder; 0 = 10 GiB or a tenth of the disk
	MaxAge      time.Duration // 0 = DefaultMaxAge
	MaxAttempts int           // 0 = 100,000
	Now         func() time.Time
	// Forgotten says that the cluster has forgotten a task: what it left is in
	// nobody's reach any more. It is called with a lock held.
	Forgotten func(fsm.TaskID) bool
	Logger    hclog.Logger
	// Space makes space on the disk for n bytes, or refuses. By default it only
	// protects the Raft log.
	Space func(n int64) error
}

// Store is the folder of all outputs on this node.
type Store struct {
	cfg     Config
	running *share.Pool // the output of running attempts, which cannot be evicted

	mu       sync.Mutex
	closed   bool
	bytes    int64 // on disk, of live and finished attempts
	archives int64 // the part of them that is in archives
	live     map[name]*recorder
	finished *list.List // of *kept, oldest first
	byName   map[name]*list.Element

	held      map[name]*recorder // finished, with an output in memory
	heldOrder []*recorder        // oldest first; it keeps those that have left held
}

// name identifies an attempt's output.
type name struct {
	task    fsm.TaskID
	attempt uint32
}

// kept is a finished attempt with files.
type kept struct {
	name
	at      time.Time
	bytes   int64
	archive int64 // the part of them that is its archive's
}

func (n name) file(s Stream) string {
	return n.task.String() + "." + strconv.FormatUint(uint64(n.attempt), 10) + "." + s.String()
}

// parseFile reads what file wrote.
func parseFile(base string) (name, bool) {
	parts := strings.Split(base, ".")
	if len(parts) != 3 || !slices.ContainsFunc(streams[:], func(s Stream) bool { return s.String() == parts[2] }) {
		return name{}, false
	}
	task, err := fsm.ParseTaskID(parts[0])
	attempt, attemptErr := strconv.ParseUint(parts[1], 10, 32)
	if err != nil || attemptErr != nil {
		return name{}, false
	}
	return name{task, uint32(attempt)}, true
}

// Open opens the folder, makes it if need be, and forgets what is over the
// bounds. Files that a crash left open count as finished.
func Open(cfg Config) (*Store, error) {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	if cfg.Forgotten == nil {
		cfg.Forgotten = func(fsm.TaskID) bool { return false }
	}
	if cfg.Space == nil {
		cfg.Space = func(n int64) error { return storage.Spare(cfg.Dir, n) }
	}
	if cfg.Logger == nil {
		cfg.Logger = hclog.NewNullLogger()
	}
	if cfg.MaxAge <= 0 {
		cfg.MaxAge = DefaultMaxAge
	}
	if cfg.MaxAttempts <= 0 {
		cfg.MaxAttempts = defaultMaxAttempts
	}
	if err := os.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("create the output directory: %w", err)
	}
	if cfg.MaxBytes <= 0 {
		cfg.MaxBytes = defaultBytes(cfg.Dir)
	}
	s := &Store{cfg: cfg, running: share.NewPool("bytes for the output of running tasks", cfg.MaxBytes), live: map[name]*recorder{}, finished: list.New(), byName: map[name]*list.Element{}, held: map[name]*recorder{}}
	if err := s.scan(); err != nil {
		return nil, err
	}
	s.Sweep()
	return s, nil
}

func defaultBytes(dir string) int64 {
	var fs unix.Statfs_t
	if unix.Statfs(dir, &fs) != nil {
		return defaultMaxBytes
	}
	return min(defaultMaxBytes, int64(fs.Blocks)*fs.Bsize/defaultDiskShare)
}

// scan finds what earlier processes left.
func (s *Store) scan() error {
	entries, err := os.ReadDir(s.cfg.Dir)
	if err != nil {
		return fmt.Errorf("read the output directory: %w", err)
	}
	found := map[name]*kept{}
	for _, e := range entries {
		n, ok := parseFile(e.Name())
		info, err := e.Info()
		if !ok || err != nil || !info.Mode().IsRegular() {
			s.cfg.Logger.Warn("ignoring an unknown file in the output directory", "file", filepath.Join(s.cfg.Dir, e.Name()))
			continue
		}
		k := found[n]
		if k == nil {
			k = &kept{name: n}
			found[n] = k
		}
		k.bytes += info.Size()
		if strings.HasSuffix(e.Name(), "."+Files.String()) {
			k.archive = info.Size()
		}
		if info.ModTime().After(k.at) {
			k.at = info.ModTime()
		}
	}
	all := make([]*kept, 0, len(found))
	for _, k := range found {
		all = append(all, k)
		s.bytes += k.bytes
		s.archives += k.archive
	}
	slices.SortFunc(all, func(a, b *kept) int {
		return cmp.Or(a.at.Compare(b.at), cmp.Compare(a.task, b.task), cmp.Compare(a.attempt, b.attempt))
	})
	for _, k := range all {
		s.byName[k.name] = s.finished.PushBack(k)
	}
	return nil
}

// Create makes the place for one attempt's output; see worker.Outputs.
func (s *Store) Create(task fsm.TaskID, attempt uint32, limit int64) (worker.Output, error) {
	if limit <= 0 {
		limit = DefaultLimit
	}
	n := name{task, attempt}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closed:
		return nil, ErrClosed
	case s.live[n] != nil || s.byName[n] != nil || s.held[n] != nil:
		return nil, fmt.Errorf("output of %s, attempt %d, exists already", task, attempt)
	}
	r := &recorder{store: s, name: n, more: make(chan struct{})}
	for stream := range r.bounds {
		b := &r.bounds[stream]
		b.limit = min(limit, s.mostOfOne(Stream(stream)))
		b.ours = b.limit < limit
		b.reserved = min(b.limit/2, maxReservedBytes)
	}
	s.live[n] = r
	return r, nil
}

// mostOfOne bounds one stream of an attempt whatever its spec says. What is being
// written does not make room: without a bound the first to write much would have
// all that is finished go, and then leave nothing to others that run.
func (s *Store) mostOfOne(stream Stream) int64 {
	ofSmallFolder := s.cfg.MaxBytes / 2
	if stream == Stderr { // it must leave space for stdout
		ofSmallFolder /= 4
	}
	return max(s.cfg.MaxBytes/attemptShare, min(DefaultLimit, ofSmallFolder))
}

// Sweep forgets the oldest finished outputs that are over the bounds. It runs
// by itself whenever an attempt ends; call it now and then for the age.
func (s *Store) Sweep() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sweep(0)
}

// sweep makes room for more bytes; the caller holds mu.
func (s *Store) sweep(more int64) {
	s.sweepHeld()
	for e := s.finished.Front(); e != nil; e = s.finished.Front() {
		k := e.Value.(*kept)
		over := s.bytes+more > s.cfg.MaxBytes || s.finished.Len() > s.cfg.MaxAttempts
		if !over && s.cfg.Now().Sub(k.at) <= s.cfg.MaxAge && !s.cfg.Forgotten(k.task) {
			return
		}
		s.drop(e)
	}
}

// drop deletes a finished attempt's files; the caller holds mu.
func (s *Store) drop(e *list.Element) {
	k := e.Value.(*kept)
	for _, stream := range streams {
		s.remove(k.file(stream))
	}
	s.bytes -= k.bytes
	s.archives -= k.archive
	s.finished.Remove(e)
	delete(s.byName, k.name)
}

// Tasks returns, in order, the tasks of which a finished attempt has output here.
func (s *Store) Tasks() []fsm.TaskID {
	s.mu.Lock()
	tasks := make([]fsm.TaskID, 0, len(s.byName))
	for n := range s.byName {
		tasks = append(tasks, n.task)
	}
	for n := range s.held {
		tasks = append(tasks, n.task)
	}
	s.mu.Unlock()
	slices.Sort(tasks)
	return slices.Compact(tasks)
}

// Delete removes the files of some tasks' finished attempts.
func (s *Store) Delete(tasks []fsm.TaskID) {
	tasks = slices.Sorted(slices.Values(tasks))
	var attempts []name
	s.mu.Lock()
	for n := range s.byName {
		if _, found := slices.BinarySearch(tasks, n.task); found {
			attempts = append(attempts, n)
		}
	}
	maps.DeleteFunc(s.held, func(n name, _ *recorder) bool {
		_, found := slices.BinarySearch(tasks, n.task)
		return found
	})
	s.mu.Unlock()
	for _, n := range attempts { // one at a time, so that running attempts can write meanwhile
		s.mu.Lock()
		if e := s.byName[n]; e != nil {
			s.drop(e)
		}
		s.mu.Unlock()
	}
}

// remove deletes an old file, if there is one.
func (s *Store) remove(base string) {
	path := filepath.Join(s.cfg.Dir, base)
	if err := os.Remove(path); err != nil && !errors.Is(err, os.ErrNotExist) {
		s.cfg.Logger.Warn("could not remove an old output, its bytes are no longer counted", "file", path, "error", err)
	}
}

// reserve counts bytes that are about to be written. The error says why there is
// no room for them.
func (s *Store) reserve(n int64) error {
	if err := s.cfg.Space(n); err != nil { // without the lock: it may evict caches
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.bytes+n > s.cfg.MaxBytes {
		s.sweep(n)
	}
	if s.bytes+n > s.cfg.MaxBytes {
		return fmt.Errorf("%w (%d bytes)", errDirectoryFull, s.cfg.MaxBytes)
	}
	s.bytes += n
	return nil
}

// reserveArchive is reserve for an archive that has so many bytes already. Older
// archives make room for it, and nothing else that is within its bounds.
func (s *Store) reserveArchive(has, n int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if most := s.cfg.MaxBytes / archiveShare; has+n > most {
		return fmt.Errorf("its archive is larger than %d bytes, a quarter of this node's space for outputs (output_bytes)", most)
	}
	for e := s.finished.Front(); e != nil && s.archives+n > s.cfg.MaxBytes/archivesShare; e = e.Next() {
		if k := e.Value.(*kept); k.archive > 0 {
			s.remove(k.file(Files))
			s.bytes -= k.archive
			s.archives -= k.archive
			k.bytes, k.archive = k.bytes-k.archive, 0
		}
	}
	if s.archives+n > s.cfg.MaxBytes/archivesShare {
		return fmt.Errorf("other archives in progress use all available space (%d bytes)", s.cfg.MaxBytes/archivesShare)
	}
	s.archives += n
	return nil
}

// release takes back an archive's bytes: they were removed, or not written.
func (s *Store) release(bytes, archive int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.bytes -= bytes
	s.archives -= archive
}

// done moves an attempt from the live to the finished ones.
func (s *Store) done(r *recorder, bytes, archive int64, held bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.live, r.name)
	delete(s.held, r.name)
	if held {
		s.addHeld(r)
	}
	if bytes > 0 {
		s.byName[r.name] = s.finished.PushBack(&kept{name: r.name, at: s.cfg.Now(), bytes: bytes, archive: archive})
	}
	s.sweep(0)
}

// Bytes is what the folder holds.
func (s *Store) Bytes() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bytes
}

// Close ends what is still being written. Readers of finished outputs go on.
func (s *Store) Close() error {
	s.mu.Lock()
	s.closed = true
	live := make([]*recorder, 0, len(s.live))
	for _, r := range s.live {
		live = append(live, r)
	}
	s.mu.Unlock()
	for _, r := range live {
		r.Finish()
	}
	return nil
}
