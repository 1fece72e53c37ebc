package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"strings"
	"sync"
	"time"
)

const (
	lockRenewal = 30 * time.Second
	lockLife    = 3 * time.Minute // without a renewal, after which its writer counts as dead
)

// ErrBusy means that another backup is being written to the location.
var ErrBusy = errors.New("another backup is being written there")

// releasedPrefix starts the name of a file that ends a lock which could not be deleted. Its
// dot makes earlier releases ignore it.
const releasedPrefix = "locks/.released-"

// lock is one writer's claim on a location, which may refuse to delete or overwrite files.
type lock struct {
	loc   Location
	id    string
	files []string // locks/ID, and locks/ID.N for each renewal that could not overwrite the last
}

func (l *lock) touch(ctx context.Context, name string) error {
	return l.loc.put(ctx, name, func(io.Writer) error { return nil })
}

func (l *lock) renew(ctx context.Context) error {
	err := l.touch(ctx, l.files[len(l.files)-1])
	if !errors.Is(err, fs.ErrPermission) {
		return err
	}
	next := fmt.Sprintf("%s.%d", l.files[0], len(l.files))
	l.files = append(l.files, next)
	return l.touch(ctx, next)
}

func (l *lock) release(ctx context.Context) {
	const timeout = 10 * time.Second
	ctx = context.WithoutCancel(ctx)
	removing, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if l.loc.remove(removing, l.files...) == nil {
		return
	}
	ctx, cancel = context.WithTimeout(ctx, timeout)
	defer cancel()
	_ = l.touch(ctx, releasedPrefix+l.id) // or it expires
}

// checkAlone returns ErrBusy if another writer has a live lock, and deletes expired ones.
func (l *lock) checkAlone(ctx context.Context) error {
	locks, err := l.loc.list(ctx, "locks")
	if err != nil {
		return err
	}
	now := locks[l.files[0]] // by the location's clock
	mayDelete := true
	for name, at := range locks {
		writer, _, _ := strings.Cut(strings.TrimPrefix(name, "locks/"), ".")
		_, released := locks[releasedPrefix+writer]
		isLock := writer != "" // and not a release or a temporary file
		switch {
		case writer == l.id:
		case now.Sub(at).Abs() > lockLife:
			if mayDelete {
				mayDelete = l.loc.remove(ctx, name) == nil
			}
		case isLock && !released:
			return fmt.Errorf("%s: %w; if its writer has crashed, try again in %v", l.loc, ErrBusy, lockLife)
		}
	}
	return nil
}

// locked runs write while no other writer works at a location. Each writer leaves a
// file and then looks for those of others, so two may both give up but never both go on.
func locked(ctx context.Context, loc Location, write func(context.Context) error) error {
	own := &lock{loc: loc, id: rand.Text()}
	own.files = []string{"locks/" + own.id}
	if err := own.touch(ctx, own.files[0]); err != nil {
		return fmt.Errorf("write to %s: %w", loc, err)
	}
	defer own.release(ctx)
	err := own.checkAlone(ctx)
	if err != nil {
		return err
	}
	var renewing sync.WaitGroup
	defer renewing.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	renewing.Go(func() {
		for last := time.Now().Round(0); ; { // the wall clock also counts a suspended machine's time
			select {
			case <-time.After(time.Second):
			case <-ctx.Done():
				return
			}
			if now := time.Now().Round(0); now.Sub(last) > lockLife-lockRenewal {
				cancel(fmt.Errorf("the lock in %s could not be renewed: run the backup again", loc))
			} else if now.Sub(last) > lockRenewal {
				try, stop := context.WithTimeout(ctx, lockRenewal/2)
				if own.renew(try) == nil {
					last = now
				}
				stop()
			}
		}
	})
	if err = write(ctx); err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}
