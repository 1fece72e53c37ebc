package backup

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/klauspost/compress/s2"

	"holdfast/client"
	"holdfast/internal/bucket"
	"holdfast/internal/lazyregexp"
	"holdfast/internal/sealed"
)

// maxPasses bounds how often the state is saved again because chunks that it
// lists were deleted before they could be copied.
const maxPasses = 3

// Source is a cluster to back up. A *client.Client is one.
type Source interface {
	SaveState(ctx context.Context, w io.Writer) ([]client.StoredChunk, error)
	ReadChunk(ctx context.Context, chunk client.StoredChunk) ([]byte, error)
}

// Options control Create.
type Options struct {
	// Series is part of the backup's name, and should identify the cluster.
	Series string
	// Keep, if positive, deletes all but so many backups of the series afterwards.
	// An incomplete backup never displaces the newest complete one.
	Keep int
	// VerifyInterval is the time in which the backups of a series, each taking its share,
	// read all the chunks that they reuse, and replace damaged ones. 0 is seven days.
	VerifyInterval time.Duration
	// Recheck reads all of them now, and the index and state of every backup.
	Recheck bool
	// Fits, if set, may refuse the bytes of content that the location lacks, before any is copied.
	// A backup that then still runs out of space deletes what it has copied, instead of keeping it to resume.
	Fits     func(bytes int64) error
	Progress Progress
	Now      func() time.Time // nil is time.Now

	minVerifyBytes int64 // for tests
}

// Created is the result of Create.
type Created struct {
	Info
	CopiedBytes int64    `json:"copied_bytes"` // of content that the location lacked
	Deleted     []string `json:"deleted,omitempty"`
	Notice      string   `json:"notice,omitempty"` // names the volumes and workspaces whose latest changes it may lack

	Damaged []Inspection `json:"damaged,omitempty"` // with Recheck: backups whose index or state is damaged
}

// Create adds a backup to a location, which may be new. A chunk that the cluster
// has lost does not stop it, and is counted in Missing. If only the deletion or the
// recheck of old backups fails, it returns both the result and an error.
func Create(ctx context.Context, loc Location, secret sealed.Secret, src Source, opt Options) (created *Created, err error) {
	if strings.ContainsAny(opt.Series, `/\`) {
		return nil, fmt.Errorf("the series %q must not contain a slash", opt.Series)
	}
	if opt.Now == nil {
		opt.Now = time.Now
	}
	opt.VerifyInterval = cmp.Or(opt.VerifyInterval, defaultVerifyInterval)
	opt.minVerifyBytes = cmp.Or(opt.minVerifyBytes, minVerifyBytes)
	err = locked(ctx, loc, func(ctx context.Context) error {
		r, err := Open(ctx, loc, secret)
		if errors.Is(err, ErrNoBackup) {
			r, err = initialize(ctx, loc, secret)
		}
		if err != nil {
			return err
		}
		created, err = r.create(ctx, src, opt)
		if opt.Fits != nil && errors.Is(err, syscall.ENOSPC) {
			return errors.Join(err, r.sweep(ctx))
		}
		if err != nil {
			return err
		}
		if opt.Keep > 0 {
			if created.Deleted, err = r.prune(ctx, created.Name, opt.Keep); err != nil {
				err = fmt.Errorf("backup %s was written, but old ones could not be deleted: %w", created.Name, err)
			}
		}
		if opt.Recheck {
			all, failed := r.InspectAll(ctx)
			created.Damaged = Damaged(all)
			if failed != nil {
				err = errors.Join(err, fmt.Errorf("backup %s was written, but not all backups could be checked: %w", created.Name, failed))
			}
		}
		return err
	})
	return created, err
}

func initialize(ctx context.Context, loc Location, secret sealed.Secret) (*Repository, error) {
	for _, dir := range []string{"backups", "chunks"} {
		if files, err := loc.list(ctx, dir); err != nil {
			return nil, err
		} else if len(files) > 0 {
			return nil, fmt.Errorf("%s has files in %s/ but no %s: put that file back, or choose an empty location", loc, dir, keyFile)
		}
	}
	err := (&Repository{loc: loc}).write(ctx, keyFile, secret, func(w io.Writer) error {
		_, err := io.WriteString(w, sealed.NewKey())
		return err
	})
	if err != nil {
		return nil, err
	}
	return Open(ctx, loc, secret)
}

func (r *Repository) create(ctx context.Context, src Source, opt Options) (*Created, error) {
	names, err := Names(ctx, r.loc)
	if err != nil {
		return nil, err
	}
	c := &Created{Info: Info{Version: formatVersion, CreatedAt: opt.Now().UTC()}}
	c.Name = unusedName(names, c.CreatedAt, opt.Series)
	check, err := r.newChecker(ctx, names, c.CreatedAt, opt)
	if err != nil {
		return nil, err
	}
	var chunks, missing []client.StoredChunk
	for pass := range maxPasses {
		if pass > 0 && r.loc.remove(ctx, stateFile(c.Name)) != nil { // then it may not be overwritten either
			names = append(names, c.Name)
			c.Name = unusedName(names, c.CreatedAt, opt.Series)
		}
		sum := sha256.New()
		err := r.write(ctx, stateFile(c.Name), r.secret, func(w io.Writer) (err error) {
			noting := client.WithNotice(ctx, func(notice string) { c.Notice = notice })
			chunks, err = src.SaveState(noting, io.MultiWriter(w, sum))
			return err
		})
		if err != nil {
			return nil, err
		}
		before := len(missing)
		if missing, err = r.copyChunks(ctx, src, chunks, check, opt, &c.CopiedBytes); err != nil {
			_ = r.loc.remove(ctx, stateFile(c.Name)) // or the next deletion of a backup does
			return nil, err
		}
		c.StateSHA256 = hex.EncodeToString(sum.Sum(nil))
		if len(missing) == 0 || pass > 0 && len(missing) == before {
			break
		}
	}
	c.Chunks, c.ContentBytes, c.Missing = len(chunks), sizeOf(chunks), len(missing)
	checked, repaired := check.outcome()
	c.Repaired = repaired
	if err := r.writeIndex(ctx, header{c.Info, checked}, chunks); err != nil {
		return nil, err
	}
	return c, nil
}

func unusedName(taken []string, at time.Time, series string) string {
	for ; ; at = at.Add(time.Millisecond) {
		name := at.Format(timeLayout) + "-" + series
		if !slices.Contains(taken, name) {
			return name
		}
	}
}

// copyChunks copies what the location lacks or has damaged, and returns what the source lacks too.
func (r *Repository) copyChunks(ctx context.Context, src Source, chunks []client.StoredChunk, check *checker, opt Options, copied *int64) ([]client.StoredChunk, error) {
	held, err := r.loc.list(ctx, "chunks")
	if err != nil {
		return nil, err
	}
	reused, lacking := map[string]int64{}, int64(0)
	for _, c := range chunks {
		file := r.chunkFile(c)
		if _, ok := held[file]; ok {
			reused[file] = c.Size
			continue
		}
		lacking += c.Size
		if check.expected[file] {
			check.markDamaged(file)
		}
	}
	if opt.Fits != nil {
		if err := opt.Fits(lacking); err != nil {
			return nil, err
		}
	}
	check.chooseShare(reused, opt.minVerifyBytes)

	var bytes atomic.Int64
	defer func() { *copied += bytes.Load() }()
	ensure := func(ctx context.Context, c client.StoredChunk) (bool, error) {
		file := r.chunkFile(c)
		var damage error
		if _, ok := held[file]; ok {
			_, damage = r.readChunk(ctx, c)
			if unusable(damage) { // a download that was cut looks the same
				_, damage = r.readChunk(ctx, c)
			}
			if damage == nil {
				check.markIntact(file)
			}
			if !unusable(damage) {
				return true, damage
			}
			check.markDamaged(file)
		}
		err := r.copyChunk(ctx, src, c)
		overwriteRefused := damage != nil && errors.Is(err, fs.ErrPermission)
		if client.IsNotFound(err) || overwriteRefused {
			return errors.Is(damage, bucket.ErrArchived), nil // an archived copy is still a copy
		}
		if err == nil {
			bytes.Add(c.Size)
			check.markIntact(file)
		}
		return true, err
	}

	var first, others []client.StoredChunk
	for _, c := range chunks {
		file := r.chunkFile(c)
		if written, ok := held[file]; !ok || check.due(file, written) {
			first = append(first, c)
		} else {
			others = append(others, c)
		}
	}
	checkedAll := check.checksAll()
	missing, err := eachChunk(ctx, first, opt.Progress, ensure)
	if err != nil || checkedAll || !check.checksAll() {
		return missing, err
	}
	more, err := eachChunk(ctx, others, opt.Progress, ensure) // because some were damaged
	return append(missing, more...), err
}

func (r *Repository) copyChunk(ctx context.Context, src Source, c client.StoredChunk) error {
	data, err := src.ReadChunk(ctx, c)
	if err != nil {
		return err
	}
	return r.write(ctx, r.chunkFile(c), r.key, func(w io.Writer) error {
		_, err := w.Write(s2.Encode(nil, data)) //lint:ignore SA1019 S2 is the stored format
		return err
	})
}

// prune deletes the backups of newest's series that are before it and beyond keep.
func (r *Repository) prune(ctx context.Context, newest string, keep int) (deleted []string, err error) {
	names, err := Names(ctx, r.loc)
	if err != nil {
		return nil, err
	}
	_, series, _ := ParseName(newest)
	haveComplete := false
	var refused error
	for _, name := range slices.Backward(names) {
		if _, s, _ := ParseName(name); s != series || name > newest { // a clock error must not cost new backups
			continue
		}
		info, err := r.Stat(ctx, name)
		if err != nil && !unusable(err) {
			return deleted, err
		}
		complete := err == nil && info.Missing == 0
		mayBeComplete := complete || errors.Is(err, bucket.ErrArchived)
		if keep--; keep < 0 && (haveComplete || !mayBeComplete) {
			switch err := r.loc.remove(ctx, indexFile(name)); {
			case err == nil:
				deleted = append(deleted, name)
			case errors.Is(err, fs.ErrPermission): // the retention of an older one may be over
				refused = cmp.Or(refused, err)
			default:
				return deleted, err
			}
		}
		haveComplete = haveComplete || complete
	}
	if len(deleted) == 0 {
		return nil, refused
	}
	return deleted, cmp.Or(r.sweep(ctx), refused)
}

// sweep deletes the snapshots and chunks that no index lists.
func (r *Repository) sweep(ctx context.Context) error {
	names, err := Names(ctx, r.loc)
	if err != nil {
		return err
	}
	needed := map[string]bool{}
	for _, name := range names {
		needed[indexFile(name)], needed[stateFile(name)] = true, true
		if _, err := r.readIndex(ctx, name, func(c client.StoredChunk) { needed[r.chunkFile(c)] = true }); err != nil {
			return err
		}
	}
	var unused []string
	for _, dir := range []string{"backups", "chunks"} {
		files, err := r.loc.list(ctx, dir)
		if err != nil {
			return err
		}
		for file := range files {
			if !needed[file] && ownFile.MatchString(file) {
				unused = append(unused, file)
			}
		}
	}
	return r.loc.remove(ctx, unused...)
}

// ownFile matches what sweep may delete, temporary files included, so that it
// spares other people's files.
var ownFile = lazyregexp.New(`^backups/\d{8}T\d{6}\.\d{3}Z-[^/]*\.hfsnap$|^chunks/[0-9a-f]{2}/[0-9a-f]{40}$|/\.[^/]+-\d+$`)
