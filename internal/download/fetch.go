package download

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"holdfast/client"
	"holdfast/client/blob"
)

// parallelDownloads hides round trips. It is half of what a node allows one principal.
const parallelDownloads = 4

// fetchFunc downloads the outputs of some tasks, and returns those that it got.
type fetchFunc func(context.Context, []taskDownload) ([]taskDownload, error)

// downloader fetches a job's outputs, the small ones many at a time.
type downloader struct {
	client    *client.Client
	extractor Extractor
	files     atomic.Int64
	singly    atomic.Bool // a request for many has failed
	// gone says, by task ID, why outputs no longer exist, as when an object in a bucket has been changed.
	gone map[string]error
}

func (d *downloader) fetch(ctx context.Context, downloads []taskDownload) ([]taskDownload, error) {
	groups := groupSmall(downloads)
	missed := make([][]taskDownload, len(groups))
	err := inParallel(ctx, len(groups), func(ctx context.Context, i int) (err error) {
		missed[i], err = d.fetchTogether(ctx, groups[i])
		return err
	})
	if err != nil {
		return nil, err
	}
	rest := slices.Concat(missed...)
	var mu sync.Mutex
	err = inParallel(ctx, len(rest), func(ctx context.Context, i int) error {
		t := rest[i]
		got, err := d.extractor.Download(ctx, d.client, *t.Outputs, nil, cmp.Or(t.staged, t.to))
		if !client.IsNotFound(err) {
			return d.count(t, got, err)
		}
		mu.Lock()
		defer mu.Unlock()
		d.gone[t.ID] = err
		return nil
	})
	return slices.DeleteFunc(slices.Clone(downloads), d.isGone), err
}

func (d *downloader) isGone(t taskDownload) bool { return d.gone[t.ID] != nil }

// incomplete returns an error if fetch has left out any of the downloads into a directory.
func (d *downloader) incomplete(dir string, downloads []taskDownload) error {
	at := slices.IndexFunc(downloads, d.isGone)
	if at < 0 {
		return nil
	}
	first := downloads[at]
	return fmt.Errorf("%s is incomplete: the outputs of %d of %d tasks could not be downloaded, starting with task %s (%s): %w",
		dir, len(d.gone), len(downloads), first.ID, first.to, d.gone[first.ID])
}

// fetchTogether returns the downloads that need a request of their own.
func (d *downloader) fetchTogether(ctx context.Context, group []taskDownload) (missed []taskDownload, _ error) {
	if len(group) == 1 || d.singly.Load() {
		return group, nil
	}
	var list []client.Blob
	for _, t := range group {
		list = append(list, *t.Outputs)
	}
	contents, err := d.client.ReadBlobs(ctx, list)
	if err != nil {
		d.singly.Store(true)
		return group, nil
	}
	for _, t := range group {
		content, found := contents[t.Outputs.Digest]
		if !found {
			missed = append(missed, t)
			continue
		}
		got, err := d.extractor.Extract(bytes.NewReader(content), t.Outputs.Size, nil, cmp.Or(t.staged, t.to))
		if err := d.count(t, got, err); err != nil {
			return nil, err
		}
	}
	return missed, nil
}

func (d *downloader) count(t taskDownload, got blob.Stats, err error) error {
	if err != nil {
		return fmt.Errorf("download the outputs of task %s into %s: %w", t.ID, t.to, err)
	}
	d.files.Add(int64(got.Files))
	return nil
}

// groupSmall makes groups that fit client.ReadBlobs. A large download is alone in its group.
func groupSmall(downloads []taskDownload) (groups [][]taskDownload) {
	var small []taskDownload
	var size int64
	for _, t := range downloads {
		if t.Outputs.Size > client.MaxSmallBlobBytes {
			groups = append(groups, []taskDownload{t})
			continue
		}
		if len(small) == client.MaxBlobListLength || size+t.Outputs.Size > client.MaxBlobListBytes {
			groups = append(groups, small)
			small, size = nil, 0
		}
		small = append(small, t)
		size += t.Outputs.Size
	}
	if len(small) > 0 {
		groups = append(groups, small)
	}
	return groups
}

func inParallel(ctx context.Context, count int, do func(ctx context.Context, i int) error) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(parallelDownloads)
	for i := range count {
		group.Go(func() error { return do(ctx, i) })
	}
	return group.Wait()
}
