package jobcmd

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
	"holdfast/cmd/holdfast/internal/taskio"
)

type filesOptions struct {
	dir, step string
	replace   bool
	// skipBuckets leaves out the steps whose outputs went to a bucket.
	skipBuckets bool
}

func JobFilesCmd(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use: "files ID", Short: "Download a job's outputs", Args: cli.ExactArgs(1),
		Long: `Download the outputs of a job's succeeded tasks into DIR/STEP, or DIR/STEP/KEY or
DIR/STEP/INDEX for an array. STEP is left out if there is only one, or with --step.

Files of the same names are overwritten. If another run's outputs would remain in
those directories, the command stops and changes nothing. Other files get a warning.
--replace deletes both below DIR/STEP. In DIR/KEY and DIR/INDEX, it deletes only the
step's earlier downloads and what matches its declared outputs. In DIR itself, it deletes
only unchanged files that an earlier download of the same step has put there.`,
		Example: "  holdfast job files j12 --to results\n  holdfast job files j13 --to results --replace",
	}
	var o filesOptions
	c.Flags().StringVar(&o.dir, "to", "", "`directory` to download into (default the job's ID)")
	c.Flags().BoolVar(&o.replace, "replace", false, "delete other runs' outputs, and whatever else is below DIR/STEP")
	return onJobStep(a, c, func(ctx context.Context, cl *client.Client, j *client.Job, step string) error {
		o.dir, o.step = cmp.Or(o.dir, j.ID), step
		got, err := jobFiles(ctx, a, cl, j, o)
		if err != nil {
			return err
		}
		warnAboutJob(a, j)
		missing := 0
		for _, s := range o.steps(j) {
			missing += s.Tasks.Total - s.Tasks.Succeeded
		}
		if missing > 0 && j.Terminal() {
			a.Warn("%s is incomplete: %d task(s) with outputs did not succeed; see holdfast job get %s", o.dir, missing, j.ID)
		}
		return a.Emit(map[string]any{"folder": o.dir, "files": got.files, "missing_tasks": missing + got.expiredTasks}, func() { a.Say("%s: %d files", o.dir, got.files) })
	})
}

// steps returns those whose outputs are wanted. Temporary outputs come only on request.
func (o filesOptions) steps(j *client.Job) []client.JobStep {
	return slices.DeleteFunc(slices.Clone(j.Steps), func(s client.JobStep) bool {
		return !s.HasOutputs || o.leavesInBucket(s) || s.Name != o.step && (o.step != "" || s.TemporaryOutputs)
	})
}

func (o filesOptions) leavesInBucket(s client.JobStep) bool { return o.skipBuckets && s.OutputTo != "" }

// taskDownload is the outputs of one task, and where they go.
type taskDownload struct {
	client.JobTask
	to string
	// staged is where they wait if to exists already, or "".
	staged string
}

// downloadCounts is the result of jobFiles.
type downloadCounts struct {
	files        int64
	expiredTasks int
}

// jobFiles downloads the outputs of succeeded tasks.
func jobFiles(ctx context.Context, a *cli.App, cl *client.Client, j *client.Job, o filesOptions) (got downloadCounts, err error) {
	downloads, expired, err := listDownloads(ctx, cl, j, o)
	if err != nil {
		return got, err
	}
	if len(expired) > 0 && o.replace {
		return got, fmt.Errorf("the outputs of task %s have expired, so --replace could delete their only copy: choose another directory", expired[0].ID)
	}
	meter := taskio.DownloadMeter(a, 0)
	defer meter.Clear()
	for _, d := range downloads {
		meter.Total += d.Outputs.Size
	}
	fetcher := &downloader{client: cl, meter: meter, gone: map[string]error{}}
	record := loadDownloadRecord(a.CachePath("downloads"), o.dir)
	left := newLeftovers(cl, j, o, downloads, record)
	if err := placeDownloads(ctx, o.dir, downloads, left, fetcher.fetch); err != nil {
		return got, err
	}
	meter.Clear()
	left.report(a)
	if err := record.save(); err != nil && o.replace {
		a.Warn("a later --replace will keep these files, because their download cannot be recorded: %v", err)
	}
	got = downloadCounts{fetcher.files.Load(), len(expired)}
	return got, errors.Join(fetcher.incomplete(o.dir, downloads), reportExpired(a, o.dir, downloads, expired))
}

// reportExpired fails for a step that has lost some outputs, because the rest would pass for all. A step without any gets a warning.
func reportExpired(a *cli.App, dir string, downloads []taskDownload, expired []client.JobTask) (err error) {
	for _, t := range slices.CompactFunc(expired, func(a, b client.JobTask) bool { return a.Step == b.Step }) {
		if slices.ContainsFunc(downloads, func(d taskDownload) bool { return d.Step == t.Step }) {
			err = cmp.Or(err, fmt.Errorf("%s is incomplete: some outputs have expired, starting with those of task %s", dir, t.ID))
		} else {
			a.Warn("step %s was not downloaded, because all its outputs have expired", cli.Clean(t.Step))
		}
	}
	return err
}

// stepDir returns the directory of a step's outputs.
func (o filesOptions) stepDir(j *client.Job, step string) string {
	if o.step == "" && len(j.Steps) > 1 {
		return filepath.Join(o.dir, step)
	}
	return filepath.Clean(o.dir)
}

// listDownloads also returns the tasks whose outputs have expired.
func listDownloads(ctx context.Context, cl *client.Client, j *client.Job, o filesOptions) (downloads []taskDownload, expired []client.JobTask, _ error) {
	steps, hasOutputs := map[string]client.JobStep{}, map[string]bool{}
	for _, s := range j.Steps {
		if o.step == "" && len(j.Steps) > 1 && !isFileName(s.Name) {
			return nil, nil, fmt.Errorf("step %q cannot name a directory here: select it with --step", s.Name)
		}
		steps[s.Name], hasOutputs[s.Name] = s, s.HasOutputs && !s.TemporaryOutputs
	}
	var without []client.JobTask
	for t, err := range cl.JobOutputs(ctx, j.ID, o.step) {
		switch s := steps[t.Step]; {
		case err != nil:
			return nil, nil, err
		case t.State != "succeeded" || s.TemporaryOutputs && s.Name != o.step || o.leavesInBucket(s):
		case t.Outputs == nil || len(s.Key) > 0 && t.Dir == "":
			without = append(without, t)
		case t.Dir != "" && !isFileName(t.Dir):
			return nil, nil, fmt.Errorf("the key of task %s cannot name a directory here: use holdfast files %[1]s", t.ID)
		default:
			downloads = append(downloads, taskDownload{JobTask: t, to: filepath.Join(o.stepDir(j, t.Step), cmp.Or(t.Dir, ArrayIndex(t.Index)))})
			hasOutputs[t.Step] = true // an older server does not say
		}
	}
	if len(downloads) == 0 {
		return nil, nil, fmt.Errorf("job %s has no stored outputs: no task that succeeded declared any, or they have expired or were temporary", j.ID)
	}
	expired = slices.DeleteFunc(without, func(t client.JobTask) bool { return !hasOutputs[t.Step] })
	return downloads, expired, nil
}

func isFileName(name string) bool {
	return filepath.IsLocal(name) && name != "." && filepath.Base(name) == name
}

// placeDownloads fetches first into a staging area for the directories that exist, so that a refusal
// changes nothing. It leaves alone those whose outputs are gone.
func placeDownloads(ctx context.Context, dir string, downloads []taskDownload, left *leftovers, fetch fetchFunc) error {
	staging := filepath.Join(dir, ".holdfast-"+rand.Text())
	defer os.RemoveAll(staging)
	var again, fresh []taskDownload
	for i, d := range downloads {
		if _, err := os.Lstat(d.to); err != nil {
			fresh = append(fresh, d)
			continue
		}
		d.staged = filepath.Join(staging, strconv.Itoa(i))
		if err := os.MkdirAll(d.staged, 0o700); err != nil {
			return err
		}
		again = append(again, d)
	}
	again, err := fetch(ctx, again)
	if err != nil {
		return err
	}
	if err := left.find(ctx, again); err != nil {
		return err
	}
	fresh, err = fetch(ctx, fresh)
	if err != nil {
		return fmt.Errorf("%s is incomplete: %w", dir, err)
	}
	left.remember(slices.Concat(fresh, again))
	for _, name := range left.toDelete {
		if err := os.RemoveAll(name); err != nil {
			return err
		}
	}
	for _, d := range again {
		if err := taskio.Merge(d.staged, d.to); err != nil {
			return fmt.Errorf("move the outputs of task %s into %s: %w", d.ID, d.to, err)
		}
	}
	return nil
}
