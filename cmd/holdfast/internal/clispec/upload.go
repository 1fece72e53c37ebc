package clispec

import (
	"context"
	"errors"
	"io"
	"path/filepath"
	"slices"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/cmd/holdfast/internal/cli"
)

// Upload sends the local inputs of tasks as one transfer, with a progress bar.
// Relative paths start at dir.
func Upload(ctx context.Context, a *cli.App, cl *client.Client, dir string, stdin Stdin, specs ...*client.TaskSpec) error {
	defer watchUploads(a, dir, specs)()
	defer a.WatchRoundTrips(dir, specs)()
	return withUploadOptions(a, dir, stdin, func(o client.UploadOptions) error {
		o.ForTasks = true
		return cl.UploadInputs(ctx, o, specs...)
	})
}

// UploadWorkspace is Upload for a workspace, whose inputs get into its saves and templates.
func UploadWorkspace(ctx context.Context, a *cli.App, cl *client.Client, spec *client.TaskSpec) error {
	defer watchUploads(a, "", []*client.TaskSpec{spec})()
	return withUploadOptions(a, "", Stdin{}, func(o client.UploadOptions) error { return cl.UploadInputs(ctx, o, spec) })
}

func withUploadOptions(a *cli.App, dir string, stdin Stdin, send func(client.UploadOptions) error) error {
	p := a.Progress("uploading")
	defer p.Clear()
	o := client.UploadOptions{Dir: dir, Progress: p.Bytes, Warn: func(message string) { p.Clear(); a.Warn("%s", cli.Clean(message)) }}
	o.WithholdStdin = stdin.withheld
	if file, ok := stdin.large.(*io.SectionReader); ok {
		o.Stdin = blob.Section(file, 0, file.Size())
		o.StdinBytes = file.Size()
	} else {
		o.StdinStream = stdin.large
	}
	return send(o)
}

// Uploading returns a reader that uploads the local inputs of next's specs. From the
// first spec that has any it reads ahead, so that many specs share one transfer.
func Uploading(ctx context.Context, a *cli.App, cl *client.Client, file string, next Reader) Reader {
	const readAhead = 10_000
	var queue []*Entry
	var end error
	return func() (Entry, error) {
		if len(queue) == 0 && end == nil {
			entry, err := next()
			if err != nil || !slices.ContainsFunc(entry.Spec.Inputs, func(in client.Input) bool { return in.Path != "" }) {
				return entry, err
			}
			var specs []*client.TaskSpec
			for ; end == nil; entry, end = next() {
				queued := entry
				if queue, specs = append(queue, &queued), append(specs, &queued.Spec); len(queue) == readAhead {
					break
				}
			}
			if len(specs) == 1 { // among several, the server refuses only those that do not fit
				err = UploadTask(ctx, a, cl, filepath.Dir(file), Stdin{}, specs[0])
			} else {
				err = Upload(ctx, a, cl, filepath.Dir(file), Stdin{}, specs...)
			}
			if err != nil {
				queue, end = nil, err
			}
		}
		if len(queue) == 0 {
			return Entry{}, end
		}
		entry := queue[0]
		queue = queue[1:]
		return *entry, nil
	}
}

// UploadTask is upload for one task, and refuses inputs that it could not hold.
func UploadTask(ctx context.Context, a *cli.App, cl *client.Client, dir string, stdin Stdin, spec *client.TaskSpec) error {
	job := client.JobSpec{Steps: []client.StepSpec{{TaskSpec: *spec}}}
	err := UploadJob(ctx, a, cl, dir, stdin, &job)
	*spec = job.Steps[0].TaskSpec
	return err
}

// UploadJob is UploadTask for a job's steps and their items.
func UploadJob(ctx context.Context, a *cli.App, cl *client.Client, dir string, stdin Stdin, job *client.JobSpec) error {
	defer watchUploads(a, dir, job.TaskSpecs())()
	watchItems(a, dir, job)
	defer a.WatchRoundTrips(dir, job.TaskSpecs())()
	err := withUploadOptions(a, dir, stdin, func(o client.UploadOptions) error {
		o.CheckFit = true
		return cl.UploadJobInputs(ctx, o, job)
	})
	if errors.Is(err, client.ErrInputsDoNotFit) {
		return cli.Usagef("%w\nNothing was uploaded", err)
	}
	return err
}

// UploadFailed is SelfFailed, unless the user has to correct the command.
func UploadFailed(ctx context.Context, err error) error {
	if errors.Is(err, client.ErrInputsDoNotFit) {
		return err
	}
	return cli.SelfFailed(ctx, err)
}
