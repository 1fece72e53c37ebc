package backups

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/backup"
	"holdfast/internal/bucket"
	"holdfast/internal/poll"
	"holdfast/internal/sealed"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/settings"
	"holdfast/node/internal/lib/diskspace"
	"holdfast/node/internal/lib/outcome"
	"holdfast/node/internal/storage/blobs"
)

type s3Location struct {
	blobs.S3Config
	Prefix  string `json:"prefix,omitempty"`
	KeepAll bool   `json:"keep_all,omitempty"` // backup.keep does not apply
}

// defaultPrefix is outside the directories of the blob store, which may share the bucket.
const defaultPrefix = "holdfast-backups"

func (l s3Location) directory() string { return strings.Trim(cmp.Or(l.Prefix, defaultPrefix), "/") }

// ConfiguredBucket returns the bucket of backup.s3, and the prefix that is used there.
func ConfiguredBucket(r fsm.Reader) (_ blobs.S3Config, prefix string) {
	location := s3Setting.Get(r)
	return location.S3Config, strings.TrimPrefix(location.directory()+"/", "/")
}

var (
	contentSetting = settings.Define("backup.content", "Whether each server's scheduled backups also hold the stored files, as long as that does not leave its disk low.", true, nil)
	s3Setting      = settings.Define("backup.s3", "An S3-compatible bucket for scheduled backups with the stored files, instead of the servers' disks. "+
		"It takes the fields of storage.s3, a prefix (default holdfast-backups), and keep_all for a bucket that refuses deletes.",
		s3Location{}, s3Location.Check)
	verifySetting = settings.Define("backup.verify_interval", "Time in which scheduled backups read back all the content that they reuse.",
		client.Duration(7*24*time.Hour), settings.DurationBetween(time.Minute, 365*24*time.Hour))
)

var deletingBackups = outcome.Define(outcome.Activity{
	Code:    "backups_not_deleted",
	Summary: "Scheduled backups succeed on {nodes}, but old ones cannot be deleted.",
	Next:    "If the bucket is meant to refuse deletes, add 'keep_all: true' to the setting backup.s3. Otherwise fix the cause; the next backup tries again.",
})

// forgetWarnings drops what was found out about a location that is no longer this server's.
func (s *Service) forgetWarnings() {
	s.host.Outcomes.Report(deletingBackups, "", nil)
	s.host.Outcomes.Report(blobs.FreeingSpace, s3Setting.Name, nil)
}

// contentTarget returns the value of BackupStatus.Content.
func (s *Service) contentTarget() string {
	switch {
	case interval.Get(s.host.State) == 0:
	case s3Setting.Get(s.host.State).URL != "":
		return fsm.BackupBucket
	case contentSetting.Get(s.host.State):
		return fsm.BackupDirectory
	}
	return ""
}

// SaveState implements backup.Source.
func (s *Service) SaveState(ctx context.Context, w io.Writer) ([]client.StoredChunk, error) {
	if err := s.host.Barrier(ctx); err != nil {
		return nil, err
	}
	return s.SaveOwnState(w)
}

// replayTimeout outlasts the wait for a leader after which a server replays its log by itself.
const replayTimeout = 20 * time.Second

// AwaitOwnState waits until a server that has started without a leader has its state back. It
// returns the time of the last write in it.
func (s *Service) AwaitOwnState(ctx context.Context) (time.Time, error) {
	ctx, cancel := context.WithTimeout(ctx, replayTimeout)
	defer cancel()
	err := poll.Pace{Min: 100 * time.Millisecond}.Until(ctx, func() error {
		if s.Replaying() {
			return errors.New("this server is still reading its log: try again")
		}
		if _, known := s.host.State.Cluster(); !known {
			return errors.New("this server never received the cluster's state: ask another")
		}
		return nil
	})
	return time.Unix(0, s.host.State.Now()), err
}

// SaveOwnState is SaveState of this server's state as it is.
func (s *Service) SaveOwnState(w io.Writer) ([]client.StoredChunk, error) {
	snapshot := s.host.State.Snapshot()
	defer snapshot.Release()
	if _, err := snapshot.WritePortable(w); err != nil {
		return nil, err
	}
	return slices.Collect(blobs.Chunks(snapshot.View())), nil
}

// ReadChunk implements backup.Source.
func (s *Service) ReadChunk(ctx context.Context, c client.StoredChunk) ([]byte, error) {
	data, err := blobs.Feature.Of(s.host).ReadChunk(ctx, c.Namespace, c.Digest)
	if e, ok := errors.AsType[*pipeline.Error](err); ok && e.Code == client.CodeNotFound {
		err = &client.Problem{Type: client.ProblemPrefix + e.Code, Status: http.StatusNotFound, Detail: e.Detail}
	}
	return data, err
}

// backUpContent writes a backup with content if the location's newest is older than
// the interval, and describes the newest. So servers that share a location,
// and successive leaders, keep one schedule.
func (s *Service) backUpContent(ctx context.Context, now time.Time) (result, error) {
	key, err := s.key()
	if err != nil {
		return result{}, err
	}
	dir := filepath.Join(s.dir, "content")
	fits := s.roomIn(dir)
	loc := backup.Directory(dir, fits)
	kept := keep.Get(s.host.State)
	if target := s3Setting.Get(s.host.State); target.URL != "" {
		config, err := target.Resolve(s.host)
		if err != nil {
			return result{}, err
		}
		b, err := bucket.Open(config)
		if err != nil {
			return result{}, err
		}
		defer b.Close()
		prefix := target.directory()
		loc, fits = backup.Bucket(b, prefix), nil
		if target.KeepAll {
			kept = 0
		} else {
			defer func() { s.host.Outcomes.Report(blobs.FreeingSpace, s3Setting.Name, b.CheckVersions(ctx, prefix+"/")) }()
		}
	} else if err := cmp.Or(s.requireMount(s.dir, snapshotsMounted), s.requireMount(dir, contentMounted)); err != nil {
		return result{}, err
	}
	// A cluster that takes over the location must not delete the original's backups.
	series := fmt.Sprintf("%.8s", s.host.ClusterID) + backup.ScheduledSuffix
	names, err := backup.Names(ctx, loc)
	if err != nil {
		return result{}, fmt.Errorf("read %s: %w", loc, err)
	}
	for _, name := range slices.Backward(names) {
		if at, of, _ := backup.ParseName(name); of == series && !s.due(at, now) {
			if info, err := stat(ctx, loc, key, name); err == nil { // otherwise it is no backup
				return resultOf(info)
			}
		}
	}
	created, err := backup.Create(ctx, loc, key, s, backup.Options{
		Series: series, Keep: kept, VerifyInterval: time.Duration(verifySetting.Get(s.host.State)), Now: s.host.Now, Fits: fits,
	})
	if created == nil && fits != nil && errors.Is(err, syscall.ENOSPC) {
		return result{}, fmt.Errorf("the stored files do not fit in %s: free space or mount larger storage there, set backup.s3, or set backup.content to false: %w", dir, err)
	}
	if created == nil {
		return result{}, err
	}
	if created.Repaired > 0 {
		s.alertDamage(loc, created.Repaired)
	}
	if created.Missing == 0 {
		s.RecordContent(ctx)
	}
	s.host.Outcomes.Report(deletingBackups, "", err) // without Recheck, nothing else fails once a backup is written
	return resultOf(created.Info)
}

// awaitsRestoredContent reports whether a restore may still be copying content, which a backup would
// count as lost. After an interval the rest is backed up, because that content may never come.
func (s *Service) awaitsRestoredContent(now time.Time) bool {
	for chunk := range fsm.AwaitedChunks.Scan(s.host.State, "", "") {
		return !s.due(time.Unix(0, chunk.Since), now)
	}
	return false
}

// roomIn returns the check that keeps backups with content from making a disk low. What they leave is
// for snapshots and, on the server's own disk, for everything else.
func (s *Service) roomIn(dir string) func(bytes int64) error {
	own, _ := deviceOf(s.host.DataDir) // requireMount reports both errors
	if device, _ := deviceOf(dir); device == own {
		return s.host.Disk.EnsureNotLow
	}
	return diskspace.New(dir).EnsureNotLow
}

func stat(ctx context.Context, loc backup.Location, key sealed.Secret, name string) (backup.Info, error) {
	repo, err := backup.Open(ctx, loc, key)
	if err != nil {
		return backup.Info{}, err
	}
	return repo.Stat(ctx, name)
}

// resultOf returns an error too if the backup is incomplete.
func resultOf(info backup.Info) (result, error) {
	r := result{at: info.CreatedAt, repaired: info.Repaired}
	if info.Missing > 0 {
		return r, fmt.Errorf("backup %s lacks %d of %d chunks, which the cluster has lost or could not replace there: see 'holdfast cluster status'", info.Name, info.Missing, info.Chunks)
	}
	return r, nil
}

// RecordContent is Record for a backup that holds all content.
func (s *Service) RecordContent(ctx context.Context) {
	s.record(ctx, fsm.CheckpointBackup)
	s.record(ctx, fsm.CheckpointContent)
}
