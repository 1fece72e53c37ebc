package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"holdfast/client"
	"holdfast/client/blob"
)

func init() {
	specPlaces["inputs"], specPlaces["outputs"], specPlaces["disk_bytes"], specPlaces["stdin_blob"] = "input", "output", "disk", "stdin"
	specPlaces["optional_outputs"] = "optional-output"
	registerSpecFlags(specFeature{flags: fileFlags, grants: func(t *client.TaskSpec) (words []string) {
		for _, in := range t.Inputs {
			words = append(words, "input "+in.Name)
		}
		for _, output := range t.Outputs {
			words = append(words, "output "+output)
		}
		if t.DiskBytes > 0 {
			words = append(words, "disk "+size(t.DiskBytes))
		}
		return words
	}})
}

func fileFlags(f *pflag.FlagSet) func(*client.TaskSpec) error {
	inputs := f.StringArray("input", nil, "upload a file or directory into /work, as PATH[:NAME] (repeatable)")
	outputs := f.StringArray("output", nil, "path in /work to store and copy back, or a pattern such as '*.csv'; DIR/ is created first (repeatable)")
	optional := f.StringArray("optional-output", nil, "like --output, but the task succeeds without it (repeatable)")
	follow := f.Bool("follow-links", false, "upload the targets of links that lead out of an --input directory")
	disk := f.String("disk", "", "put /work on disk with this size, such as 20GiB (default half of --memory, in memory)")
	return func(t *client.TaskSpec) (err error) {
		for _, word := range *inputs {
			in := parseInput(word)
			if _, err := os.Stat(in.Path); err != nil && strings.Contains(word, "{") && (f.Changed("each-line") || f.Changed("each-row")) {
				return fmt.Errorf("--input %q is the same for all tasks: for a file of each item, use --each-input", word)
			} else if err != nil {
				return fmt.Errorf("--input %q: %w", in.Path, errors.Unwrap(err))
			}
			in.FollowLinks = *follow
			t.Inputs = append(t.Inputs, in)
		}
		for _, output := range slices.Concat(*outputs, *optional) {
			t.Outputs = append(t.Outputs, filepath.ToSlash(output))
		}
		t.OptionalOutputs = slices.Clone(t.Outputs[len(t.Outputs)-len(*optional):])
		if t.DiskBytes, err = parseSize(*disk); err != nil {
			return fmt.Errorf("--disk: %w", err)
		}
		return nil
	}
}

// parseInput splits PATH[:NAME], unless the colon belongs to a drive or an existing file.
func parseInput(word string) client.Input {
	colon := strings.LastIndexByte(word, ':')
	if _, err := os.Lstat(word); err == nil || colon < len(filepath.VolumeName(word)) {
		return client.Input{Path: word}
	}
	return client.Input{Path: word[:colon], Name: filepath.ToSlash(word[colon+1:])}
}

// upload sends the specs' local inputs as one transfer, with a progress bar.
// Relative paths start at dir. stdin is specFlags.largeStdin, or nil.
func (a *app) upload(ctx context.Context, cl *client.Client, dir string, stdin io.Reader, specs ...*client.TaskSpec) error {
	defer a.watchUploads(dir, specs)()
	return a.withUploadOptions(ctx, dir, stdin, func(o client.UploadOptions) error { return cl.UploadInputs(ctx, o, specs...) })
}

func (a *app) withUploadOptions(ctx context.Context, dir string, stdin io.Reader, send func(client.UploadOptions) error) error {
	p := a.progress("uploading")
	defer p.clear()
	o := client.UploadOptions{Dir: dir, Progress: p.bytes, Warn: func(message string) { p.clear(); a.warn("%s", clean(message)) }}
	if stdin != nil {
		f, err := os.CreateTemp("", "holdfast-stdin-") // an upload reads its source twice
		if err != nil {
			return err
		}
		if os.Remove(f.Name()) != nil { // Windows cannot remove an open file
			defer os.Remove(f.Name())
		}
		defer f.Close()
		n, err := spool(ctx, f, stdin)
		if err != nil {
			return fmt.Errorf("copy standard input to a temporary file: %w", err)
		}
		o.Stdin = blob.Section(f, 0, n)
	}
	return send(o)
}

// spool copies r to f. When ctx ends it abandons a read that may never return.
func spool(ctx context.Context, f *os.File, r io.Reader) (int64, error) {
	done := make(chan error, 1)
	go func() {
		_, err := io.Copy(f, io.LimitReader(r, blob.MaxChunks*blob.MaxChunkBytes+1)) // the upload refuses that much
		done <- err
	}()
	select {
	case <-ctx.Done():
		return 0, ctx.Err()
	case err := <-done:
		if err != nil {
			return 0, err
		}
		return f.Seek(0, io.SeekCurrent)
	}
}

// uploading returns a reader that uploads the local inputs of next's specs. From the
// first spec that has any it reads ahead, so that many specs share one transfer.
func (a *app) uploading(ctx context.Context, cl *client.Client, file string, next specReader) specReader {
	const readAhead = 10_000
	var queue []*specEntry
	var end error
	return func() (specEntry, error) {
		if len(queue) == 0 && end == nil {
			entry, err := next()
			if err != nil || !slices.ContainsFunc(entry.spec.Inputs, func(in client.Input) bool { return in.Path != "" }) {
				return entry, err
			}
			var specs []*client.TaskSpec
			for ; end == nil; entry, end = next() {
				queued := entry
				if queue, specs = append(queue, &queued), append(specs, &queued.spec); len(queue) == readAhead {
					break
				}
			}
			if len(specs) == 1 { // among several, the server refuses only those that do not fit
				err = a.uploadTask(ctx, cl, filepath.Dir(file), nil, specs[0])
			} else {
				err = a.upload(ctx, cl, filepath.Dir(file), nil, specs...)
			}
			if err != nil {
				queue, end = nil, err
			}
		}
		if len(queue) == 0 {
			return specEntry{}, end
		}
		entry := queue[0]
		queue = queue[1:]
		return *entry, nil
	}
}

// bytes shows a transfer. It is a client.TransferProgress.
func (p *progress) bytes(done, total int64) {
	switch {
	case done == 0:
		p.begin = p.now()
	case !p.on || p.now().Sub(p.shown) < redraw:
	case total <= 0:
		p.show("hashing " + size(done))
	default:
		const cells = 30
		rate := float64(done) / max(p.now().Sub(p.begin).Seconds(), 0.001)
		full := strings.Repeat("=", int(cells*min(done, total)/total))
		p.show(fmt.Sprintf("%s [%-*s] %s/%s  %s/s", p.what, cells, full, size(done), size(total), size(int64(rate))))
	}
}
