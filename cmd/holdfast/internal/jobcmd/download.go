package jobcmd

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/errgroup"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/cmd/holdfast/internal/taskio"
)

// parallelDownloads hides round trips. It is half of what a node allows one principal.
const parallelDownloads = 4

// fetchFunc downloads the outputs of some tasks.
type fetchFunc func(context.Context, []taskDownload) error

// downloader fetches a job's outputs, the small ones many at a time.
type downloader struct {
	client *client.Client
	meter  *taskio.Meter
	files  atomic.Int64
	singly atomic.Bool // a request for many has failed, as it does on an older server
}

func (d *downloader) fetch(ctx context.Context, downloads []taskDownload) error {
	groups := groupSmall(downloads)
	missed := make([][]taskDownload, len(groups))
	err := inParallel(ctx, len(groups), func(ctx context.Context, i int) (err error) {
		missed[i], err = d.fetchTogether(ctx, groups[i])
		return err
	})
	if err != nil {
		return err
	}
	rest := slices.Concat(missed...)
	return inParallel(ctx, len(rest), func(ctx context.Context, i int) error {
		t := rest[i]
		got, err := d.meter.Download(ctx, d.client, *t.Outputs, nil, cmp.Or(t.staged, t.to))
		return d.count(t, got, err)
	})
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
		got, err := d.meter.Extract(bytes.NewReader(content), t.Outputs.Size, nil, cmp.Or(t.staged, t.to))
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
