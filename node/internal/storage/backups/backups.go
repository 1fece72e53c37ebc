package backups

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"holdfast/client"
	"holdfast/consensus/storage"
	"holdfast/fsm"
	"holdfast/internal/atomicfile"
	"holdfast/internal/backup"
	"holdfast/internal/poll"
	"holdfast/internal/sealed"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/settings"
	"holdfast/node/internal/lib/outcome"
	"holdfast/node/internal/security/secrets"
	"holdfast/node/internal/storage/blobs"
	"holdfast/node/internal/storage/workdir"
)

const (
	keySecret    = secrets.SystemPrefix + "backup-key"
	pollInterval = 2 * time.Second
	// The pause after a failure is a tenth of the time so far, within these bounds: a try may
	// leave files in a location that deletes none.
	minRetryPause = 30 * time.Second
	maxRetryPause = 10 * time.Minute
	recordTimeout = 5 * time.Second
	nameLayout    = "20060102T150405Z.hfsnap"
)

var (
	keep     = settings.Define("backup.keep", "Scheduled backups that each server keeps.", 7, settings.Between(1, 10000))
	interval = settings.Define("backup.interval", "Time between scheduled backups; 0s disables them. They need the secret "+keySecret+".",
		client.Duration(0), func(d client.Duration) error {
			if d == 0 {
				return nil
			}
			return settings.DurationBetween(time.Minute, 365*24*time.Hour)(d)
		})
)

// Service writes one server's backups.
type Service struct {
	// Replaying is consensus.Group.Replaying. The node sets it before it serves.
	Replaying func() bool

	host           *feature.Host
	dir, prefix    string // the prefix lets servers share a directory
	state, content schedule
}

// Feature gives access to a server's Service.
var Feature = feature.Define(func(h *feature.Host) (*Service, error) {
	s := &Service{host: h, dir: filepath.Join(h.DataDir, "backups"), prefix: fmt.Sprintf("%.12s-", h.NodeID)}
	s.state.backUp, s.content.backUp = s.backUp, s.backUpContent
	s.state.target = func() target { return target{kind: fsm.BackupSnapshot} }
	s.content.target = func() target {
		kind := s.contentTarget()
		if kind == "" || kind == fsm.BackupBucket && h.LeaderID() != h.NodeID {
			return target{}
		}
		return target{kind, s3Setting.Get(h.State)}
	}
	h.Go(func(ctx context.Context) { s.run(ctx, &s.state) })
	h.Go(func(ctx context.Context) { s.run(ctx, &s.content) })
	store := blobs.Feature.Of(h)
	h.Lead(store.AwaitDuty())
	h.Leader.Loop.Postpone = func(plan []fsm.Assignment) fsm.PostponeTasks { return workdir.Postpone(h, plan) }
	return s, nil
})

// Status returns the schedule and the cluster's last backup.
func (s *Service) Status() client.BackupStatus {
	status := client.BackupStatus{Interval: interval.Get(s.host.State), Content: s.contentTarget(), HeldWork: countHeld(s.host.State)}
	if faults := s.faults(); len(faults) > 0 {
		status.Faults = &faults
	}
	if held := fsm.HeldSettings(s.host.State); len(held) > 0 {
		status.Held = &held
	}
	for _, kind := range []*schedule{&s.content, &s.state} {
		if failure, _ := kind.failure.Load().(string); failure != "" && status.Interval > 0 {
			status.Error = failure
		}
	}
	if c, ok := fsm.Checkpoints.Get(s.host.State, fsm.CheckpointContent); ok {
		status.LastContentAt = new(time.Unix(0, c.At).UTC())
	}
	if c, ok := fsm.Checkpoints.Get(s.host.State, fsm.CheckpointBackup); ok {
		status.LastAt, status.LastNode = new(time.Unix(0, c.At).UTC()), string(c.Node)
	}
	return status
}

func countHeld(r fsm.Reader) (n client.HeldWorkCounts) {
	for h := range fsm.Holds.Scan(r, "", "") {
		switch {
		case h.Once:
			n.Once++
		case h.Kind == fsm.HeldTask:
			n.Tasks++
		case h.Kind == fsm.HeldJob:
			n.Jobs++
		case h.Kind == fsm.HeldSchedule:
			n.Schedules++
		default:
			n.Workspaces++
		}
	}
	return n
}

// Record notes that a backup is complete. The backup is good even if that fails.
func (s *Service) Record(ctx context.Context) { s.record(ctx, fsm.CheckpointBackup) }

func (s *Service) record(ctx context.Context, kind string) {
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	body := fsm.SetCheckpoint{Kind: kind, Node: fsm.NodeID(s.host.NodeID)}
	if _, err := s.host.Propose(ctx, "node:"+s.host.NodeID, fsm.CmdSetCheckpoint, body); err != nil {
		s.host.Log.Info("the time of a backup was not recorded", "error", err)
	}
}

func (s *Service) due(last, now time.Time) bool {
	every := time.Duration(interval.Get(s.host.State))
	return every > 0 && now.Sub(last).Abs() >= every
}

// target is where a server writes. It is zero if the server does not.
type target struct {
	kind   string // such as fsm.BackupSnapshot
	bucket s3Location
}

// result describes the newest backup at a target.
type result struct {
	at       time.Time
	repaired int
}

// schedule is one kind of scheduled backup.
type schedule struct {
	target  func() target
	backUp  func(ctx context.Context, now time.Time) (result, error)
	failure atomic.Value // a string: why the last backup failed

	// These belong to its goroutine.
	current      target
	last         time.Time
	failingSince time.Time // or being kept out by another writer
	retryAt      time.Time
	unpublished  *fsm.BackupFault
}

func (s *Service) run(ctx context.Context, kind *schedule) {
	for {
		select {
		case <-time.After(pollInterval):
		case <-ctx.Done():
			return
		}
		s.step(ctx, kind)
		if kind.unpublished != nil && s.publish(ctx, *kind.unpublished) {
			kind.unpublished = nil
		}
	}
}

// step makes a backup if one is due.
func (s *Service) step(ctx context.Context, kind *schedule) {
	if to := kind.target(); to != kind.current {
		kind.current = to
		kind.last = time.Time{}
		kind.failingSince = time.Time{}
		kind.retryAt = time.Time{}
		kind.unpublished = nil
		kind.failure.Store("")
		if kind == &s.content {
			s.forgetWarnings()
		}
	}
	now := s.host.Now().Round(0)
	if kind.current.kind == "" || time.Now().Before(kind.retryAt) {
		return
	}
	if kind == &s.content && s.awaitsRestoredContent(now) {
		return
	}
	// Without a barrier, copies of a stale state would displace good backups.
	if !s.due(kind.last, now) || s.host.Barrier(ctx) != nil || !s.due(kind.last, now) {
		return
	}
	latest, err := kind.backUp(ctx, now)
	if ctx.Err() != nil {
		return
	}
	if latest.at.IsZero() && err != nil {
		kind.retryLater()
	} else { // it was written, and another would be no better
		kind.last = latest.at
		kind.failingSince = time.Time{}
	}
	if errors.Is(err, backup.ErrBusy) && time.Since(kind.failingSince) < s.busyTimeout(kind.current) {
		return
	}
	kind.unpublished = new(s.faultOf(kind.current.kind, latest, err))
	if err == nil {
		kind.failure.Store("")
		return
	}
	if before, _ := kind.failure.Swap(err.Error()).(string); before == "" {
		s.host.Log.Error("a scheduled backup failed", "error", err)
		s.alert("backup.failed", err.Error())
	}
}

func (kind *schedule) retryLater() {
	if kind.failingSince.IsZero() {
		kind.failingSince = time.Now()
	}
	kind.retryAt = time.Now().Add(poll.Pace{Min: minRetryPause, Max: maxRetryPause}.After(time.Since(kind.failingSince)))
}

// busyTimeout is how long another writer may keep a scheduled backup out before that is a failure.
func (s *Service) busyTimeout(to target) time.Duration {
	const crashedWriter = 4 * time.Minute // outlasts its lock
	if to.kind == fsm.BackupBucket {
		return crashedWriter
	}
	return crashedWriter + time.Duration(interval.Get(s.host.State)) // servers may share a directory
}

func (s *Service) path(at time.Time) string {
	return filepath.Join(s.dir, s.prefix+at.UTC().Format(nameLayout))
}

// list returns the times of this server's backups, oldest first. Files from the
// future are left out, so that a clock error cannot make them displace new ones.
func (s *Service) list() (times []time.Time) {
	entries, _ := os.ReadDir(s.dir) // writing reports an unusable directory
	for _, e := range entries {
		name, ours := strings.CutPrefix(e.Name(), s.prefix)
		if at, err := time.Parse(nameLayout, name); ours && err == nil && !at.After(s.host.Now()) {
			times = append(times, at)
		}
	}
	return times
}

func (s *Service) key() (key sealed.Secret, err error) {
	text, err := secrets.Feature.Of(s.host).Value("default", keySecret)
	if err == nil {
		key, err = sealed.ParseKey(strings.TrimSpace(string(text)))
	}
	if err != nil {
		return key, fmt.Errorf("the secret %s must hold a key from 'holdfast snapshot save --new-key-file' (store it with 'holdfast secret set %[1]s < KEY_FILE'): %[2]w", keySecret, err)
	}
	return key, nil
}

// backUp writes a snapshot unless this server has a recent one.
func (s *Service) backUp(ctx context.Context, now time.Time) (result, error) {
	if err := s.requireMount(s.dir, snapshotsMounted); err != nil {
		return result{}, err
	}
	if times := s.list(); len(times) > 0 && !s.due(times[len(times)-1], now) {
		return result{at: times[len(times)-1]}, nil
	}
	key, err := s.key()
	if err == nil {
		err = s.write(ctx, s.path(now), key)
	}
	if err != nil {
		return result{}, err
	}
	times := s.list()
	var undeleted error
	for _, at := range times[:max(0, len(times)-keep.Get(s.host.State))] {
		if err := os.Remove(s.path(at)); err != nil {
			s.host.Log.Warn("an old backup could not be deleted", "error", err)
			undeleted = errors.Join(undeleted, err)
		}
	}
	s.host.Outcomes.Report(outcome.Background, "delete old backups", undeleted)
	s.Record(ctx)
	return result{at: now}, nil
}

func (s *Service) write(ctx context.Context, path string, key sealed.Secret) error {
	if err := os.MkdirAll(s.dir, 0o700); err != nil {
		return err
	}
	entries, _ := os.ReadDir(s.dir) // writing reports an unusable directory
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), "."+s.prefix) || e.Name() == s.prefix+"partial" { // left by a crash, now or in an earlier release
			_ = os.Remove(filepath.Join(s.dir, e.Name()))
		}
	}
	return atomicfile.Write(path, func(f io.Writer) error {
		w, err := sealed.NewWriter(guardedFile{ctx, s.dir, f}, key)
		if err != nil {
			return err
		}
		snapshot := s.host.State.Snapshot()
		defer snapshot.Release()
		if _, err := snapshot.WritePortable(w); err != nil {
			return err
		}
		return w.Close()
	})
}

// guardedFile fails at shutdown, and before it takes the Raft log's last free space.
type guardedFile struct {
	ctx context.Context
	dir string
	f   io.Writer
}

func (g guardedFile) Write(p []byte) (int, error) {
	if err := errors.Join(g.ctx.Err(), storage.Spare(g.dir, int64(len(p)))); err != nil {
		return 0, err
	}
	return g.f.Write(p)
}
