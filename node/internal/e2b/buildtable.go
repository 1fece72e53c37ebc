package e2b

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"
)

// Bounds on the builds of one server.
const (
	maxBuilds          = 32
	maxNamespaceBuilds = 4
	// Of those that have ended, the latest are kept for their callers to read.
	maxEndedBuilds          = 128
	maxNamespaceEndedBuilds = 16

	buildTimeout   = time.Hour
	maxLogBytes    = 512 << 10 // the end of a build's output
	maxLineBytes   = 4 << 10
	entryBytes     = 64 // what an entry costs besides its message
	entriesPerPoll = 500
)

// buildKey names a build, which only its principal can see.
type buildKey struct{ Namespace, Principal, ID string }

type statusQuery struct {
	Key    buildKey
	Offset int
}

type logEntry struct {
	Timestamp string `json:"timestamp"`
	Level     string `json:"level"`
	Message   string `json:"message"`
}

type buildStatus struct {
	State       string // building, ready or error
	Error, Step string
	Entries     []logEntry
}

type buildRecord struct {
	key    buildKey
	log    *buildLog
	status buildStatus // without entries; guarded by buildTable.mu
}

func (r *buildRecord) running() bool { return r.status.State == "building" }

// buildTable holds one server's builds. Each that runs has a goroutine.
type buildTable struct {
	now func() time.Time

	life    context.Context
	end     context.CancelCauseFunc
	running sync.WaitGroup

	mu  sync.Mutex // taken before that of a log
	all []*buildRecord
}

func newBuildTable(now func() time.Time) *buildTable {
	t := &buildTable{now: now}
	t.life, t.end = context.WithCancelCause(context.Background())
	return t
}

// close ends all builds, and waits for them.
func (t *buildTable) close() {
	t.mu.Lock()
	t.end(errors.New("the server that ran the build has shut down: build again, which skips the finished steps"))
	t.mu.Unlock()
	t.running.Wait()
}

// count returns how many builds run or have ended: in all, and in a namespace.
func (t *buildTable) count(running bool, namespace string) (all, own int) {
	for _, r := range t.all {
		if r.running() != running {
			continue
		}
		all++
		if r.key.Namespace == namespace {
			own++
		}
	}
	return all, own
}

// start runs a build, unless a repeated request has.
func (t *buildTable) start(key buildKey, run func(context.Context, *buildLog) (step string, err error)) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if slices.ContainsFunc(t.all, func(r *buildRecord) bool { return r.key == key }) {
		return nil
	}
	if all, own := t.count(true, key.Namespace); all >= maxBuilds || own >= maxNamespaceBuilds || t.life.Err() != nil {
		return refuse(http.StatusTooManyRequests, fmt.Sprintf("too many builds (max %d for a namespace on a server): wait for one to end", maxNamespaceBuilds))
	}
	r := &buildRecord{key: key, log: &buildLog{now: t.now}, status: buildStatus{State: "building"}}
	t.all = append(t.all, r)
	t.running.Go(func() {
		ctx, cancel := context.WithTimeoutCause(t.life, buildTimeout, fmt.Errorf("the build took more than %v", buildTimeout))
		defer cancel()
		step, err := run(ctx, r.log)
		if err != nil && ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		r.log.flush()
		t.finish(r, step, err)
	})
	return nil
}

func (t *buildTable) finish(r *buildRecord, step string, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if all, own := t.count(false, r.key.Namespace); all >= maxEndedBuilds || own >= maxNamespaceEndedBuilds {
		oldest := slices.IndexFunc(t.all, func(old *buildRecord) bool {
			return !old.running() && (own < maxNamespaceEndedBuilds || old.key.Namespace == r.key.Namespace)
		})
		t.all = slices.Delete(t.all, oldest, oldest+1)
	}
	r.status = buildStatus{State: "ready"}
	if err != nil {
		_, message := describe(err)
		r.status = buildStatus{State: "error", Error: strings.ToValidUTF8(message, "?"), Step: step}
	}
}

func (t *buildTable) status(q statusQuery) *buildStatus {
	t.mu.Lock()
	defer t.mu.Unlock()
	i := slices.IndexFunc(t.all, func(r *buildRecord) bool { return r.key == q.Key })
	if i < 0 {
		return nil
	}
	status := t.all[i].status
	status.Entries = t.all[i].log.read(q.Offset)
	if len(status.Entries) == entriesPerPoll { // older SDKs stop reading at the end of a build
		status = buildStatus{State: "building", Entries: status.Entries}
	}
	return &status
}

// buildLog is an io.Writer that keeps the last lines of a build's output.
type buildLog struct {
	now func() time.Time

	mu      sync.Mutex
	partial []byte
	entries []logEntry
	bytes   int
	first   int // the offset of entries[0]
	unread  int // the offset after the last that was read
	dropped int // unread lines before entries[0]
}

func (l *buildLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for line := range bytes.Lines(p) {
		for piece := range slices.Chunk(line, maxLineBytes/2) {
			l.partial = append(l.partial, piece...)
			if bytes.HasSuffix(piece, []byte("\n")) || len(l.partial) > maxLineBytes/2 {
				l.endLine()
			}
		}
	}
	return len(p), nil
}

func (l *buildLog) flush() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.partial) > 0 {
		l.endLine()
	}
}

func (l *buildLog) endLine() {
	message := strings.ToValidUTF8(string(bytes.TrimRight(l.partial, "\r\n")), "?")
	l.partial = l.partial[:0]
	l.entries = append(l.entries, logEntry{l.now().UTC().Format(time.RFC3339Nano), "info", message})
	l.bytes += len(message) + entryBytes
	for l.bytes > maxLogBytes {
		l.bytes -= len(l.entries[0].Message) + entryBytes
		l.entries = l.entries[1:]
		// A reader counts what it gets, so a line that it never saw must not take up an offset.
		if l.first < l.unread {
			l.first++
		} else {
			l.dropped++
		}
	}
}

func (l *buildLog) read(offset int) []logEntry {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.dropped > 0 {
		note := logEntry{l.entries[0].Timestamp, "warn", fmt.Sprintf("%d lines of output were dropped", l.dropped)}
		l.entries = slices.Insert(l.entries, 0, note)
		l.bytes += len(note.Message) + entryBytes
		l.dropped = 0
	}
	from := min(max(offset-l.first, 0), len(l.entries))
	to := min(from+entriesPerPoll, len(l.entries))
	l.unread = max(l.unread, l.first+to)
	return slices.Clone(l.entries[from:to])
}
