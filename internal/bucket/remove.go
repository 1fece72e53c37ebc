package bucket

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"iter"
	"sync"

	"github.com/minio/minio-go/v7"
	"golang.org/x/sync/errgroup"
)

const (
	// parallelRemovals deletes 2,400 objects a second from a bucket that is 20 ms away. Unlike a
	// request for many objects, it works with every service.
	parallelRemovals = 48
	// maxFailuresInARow tells a bucket that deletes nothing from one in which some objects are locked.
	maxFailuresInARow = 200
)

// Remove deletes an object, if it exists. Amazon S3 reports success for a missing
// key, but Google Cloud Storage does not.
func (b *Bucket) Remove(ctx context.Context, key string) error {
	err := persist(ctx, func() error { return b.RemoveObject(ctx, b.Name, key, minio.RemoveObjectOptions{}) })
	if err == nil || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return fmt.Errorf("delete s3://%s/%s: %w", b.Name, key, err)
}

// RemoveAll deletes objects in parallel, and returns the keys of those that are gone and the first
// error. It goes on past objects that cannot be deleted, unless many in a row fail.
func (b *Bucket) RemoveAll(ctx context.Context, keys iter.Seq[string]) ([]string, error) {
	var mu sync.Mutex
	var removed []string
	failures := 0
	var group errgroup.Group
	group.SetLimit(parallelRemovals)
	for key := range keys {
		mu.Lock()
		hopeless := failures >= maxFailuresInARow
		mu.Unlock()
		if hopeless {
			break
		}
		group.Go(func() error {
			err := b.Remove(ctx, key)
			mu.Lock()
			defer mu.Unlock()
			failures++
			if err == nil {
				failures = 0
				removed = append(removed, key)
			}
			return err
		})
	}
	err := group.Wait()
	return removed, err
}
