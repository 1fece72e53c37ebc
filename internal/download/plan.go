package download

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"holdfast/client"
)

// Options say which outputs of a job are downloaded, and where to.
type Options struct {
	Dir  string
	Step string // "" selects all
	// Replace deletes what earlier downloads have left, and Merge keeps it. Without either, runs are not mixed.
	Replace, Merge bool
	// SkipBuckets leaves out the steps whose outputs went to a bucket.
	SkipBuckets bool
}

// CountGaps returns how many elements of the selected steps have not succeeded.
func (o Options) CountGaps(j *client.Job) (missing int) {
	for _, s := range j.Steps {
		if o.Step == "" || o.Step == s.Name {
			missing += s.Tasks.Total - s.Tasks.Succeeded
		}
	}
	return missing
}

// WhyIncomplete returns "" if what is wanted of a job has succeeded. A step without outputs counts too, as it may check the others.
func (o Options) WhyIncomplete(j *client.Job) string {
	missing, unfinished, unlisted := o.CountGaps(j), false, ""
	for _, s := range j.Steps {
		if o.Step == "" || o.Step == s.Name {
			unfinished = unfinished || s.Tasks.Finished() < s.Tasks.Total
			if s.Tasks.SizeUnknown {
				unlisted = s.Name
			}
		}
	}
	switch {
	case unlisted != "":
		return fmt.Sprintf("step %s has not got its items; see holdfast job get %s", unlisted, j.ID)
	case missing == 0:
		return ""
	case unfinished:
		return fmt.Sprintf("job %s is still %s, and %d task(s) have not succeeded yet; download again after holdfast job wait %[1]s", j.ID, j.State, missing)
	}
	return fmt.Sprintf("%d task(s) did not succeed; see holdfast job get %s", missing, j.ID)
}

// Steps returns those whose outputs are wanted. Temporary outputs come only on request.
func (o Options) Steps(j *client.Job) []client.JobStep {
	return slices.DeleteFunc(slices.Clone(j.Steps), func(s client.JobStep) bool {
		return !s.HasOutputs || o.leavesInBucket(s) || s.Name != o.Step && (o.Step != "" || s.TemporaryOutputs)
	})
}

func (o Options) leavesInBucket(s client.JobStep) bool { return o.SkipBuckets && s.OutputTo != "" }

// taskDownload is the outputs of one task, and where they go.
type taskDownload struct {
	client.JobTask
	to string
	// staged is where they wait if to exists already, or "".
	staged string
}

// Plan is the outputs that a download of a job will fetch.
type Plan struct {
	client    *client.Client
	job       *client.Job
	options   Options
	downloads []taskDownload
	expired   []client.JobTask
}

// PlanJob lists the outputs of a job's succeeded tasks. It changes nothing.
func PlanJob(ctx context.Context, cl *client.Client, j *client.Job, o Options) (*Plan, error) {
	downloads, expired, err := listDownloads(ctx, cl, j, o)
	if err != nil {
		return nil, err
	}
	if len(expired) > 0 && o.Replace {
		return nil, fmt.Errorf("the outputs of task %s have expired, so --replace could delete their only copy: choose another directory", expired[0].ID)
	}
	return &Plan{client: cl, job: j, options: o, downloads: downloads, expired: expired}, nil
}

// Bytes returns the size of all archives.
func (p *Plan) Bytes() (total int64) {
	for _, d := range p.downloads {
		total += d.Outputs.Size
	}
	return total
}

// Result is what a download has done.
type Result struct {
	Files   int64
	Deleted []string // files of earlier downloads
	// RecordErr says why the download could not be recorded. A later one then cannot delete its files.
	RecordErr error
}

// Run downloads the outputs, and records them in the directory cache unless that is "". It fails
// if any are gone or have expired, but downloads the rest. The result is valid despite an error.
func (p *Plan) Run(ctx context.Context, progress io.Writer, cache string) (Result, error) {
	dir := p.options.Dir
	fetcher := &downloader{client: p.client, extractor: Extractor{Progress: progress}, gone: map[string]error{}}
	record := loadDownloadRecord(cache, dir)
	left := newLeftovers(p.client, p.job, p.options, p.downloads, record)
	err := placeDownloads(ctx, dir, p.downloads, left, fetcher.fetch)
	result := Result{RecordErr: record.save()} // also after a part of the download
	if err != nil {
		return result, err
	}
	result.Files, result.Deleted = fetcher.files.Load(), left.toDelete
	return result, errors.Join(fetcher.incomplete(dir, p.downloads), expiredError(dir, p.downloads, p.expired))
}

// expiredError is nil unless some outputs have expired, since the rest would pass for all.
func expiredError(dir string, downloads []taskDownload, expired []client.JobTask) error {
	if len(expired) == 0 {
		return nil
	}
	first := expired[0]
	if slices.ContainsFunc(downloads, func(d taskDownload) bool { return d.Step == first.Step }) {
		return fmt.Errorf("%s is incomplete: some outputs have expired, starting with those of task %s", dir, first.ID)
	}
	return fmt.Errorf("%s is incomplete: all outputs of step %s have expired; select each step that you need with --step", dir, first.Step)
}

// stepDir returns the directory of a step's outputs.
func (o Options) stepDir(j *client.Job, step string) string {
	if o.Step == "" && len(j.Steps) > 1 {
		return filepath.Join(o.Dir, step)
	}
	return filepath.Clean(o.Dir)
}

// listDownloads also returns the tasks whose outputs have expired.
func listDownloads(ctx context.Context, cl *client.Client, j *client.Job, o Options) (downloads []taskDownload, expired []client.JobTask, _ error) {
	steps := map[string]client.JobStep{}
	for _, s := range j.Steps {
		if o.Step == "" && len(j.Steps) > 1 && !isFileName(s.Name) {
			return nil, nil, fmt.Errorf("step %q cannot name a directory here: select it with --step", s.Name)
		}
		steps[s.Name] = s
	}
	var without []client.JobTask
	for t, err := range cl.JobOutputs(ctx, j.ID, o.Step) {
		switch s := steps[t.Step]; {
		case err != nil:
			return nil, nil, err
		case OutcomeOf(t) == Missing || s.TemporaryOutputs && s.Name != o.Step || o.leavesInBucket(s):
		case OutcomeOf(t) == Expired || len(s.Key) > 0 && t.Dir == "":
			without = append(without, t)
		case t.Dir != "" && !isFileName(t.Dir):
			return nil, nil, fmt.Errorf("the key of task %s cannot name a directory here: use holdfast files %[1]s", t.ID)
		default:
			downloads = append(downloads, taskDownload{JobTask: t, to: filepath.Join(o.stepDir(j, t.Step), taskDir(t))})
		}
	}
	if why := o.WhyIncomplete(j); len(downloads) == 0 && why != "" {
		return nil, nil, fmt.Errorf("job %s has no stored outputs: %s", j.ID, why)
	}
	wanted := o.Steps(j)
	foundNothing := len(wanted) > 0 && !slices.ContainsFunc(wanted, func(s client.JobStep) bool { return s.Tasks.Total > 0 })
	if len(downloads) == 0 && !foundNothing {
		return nil, nil, fmt.Errorf("job %s has no stored outputs: no task that succeeded declared any, or they have expired or were temporary", j.ID)
	}
	expired = slices.DeleteFunc(without, func(t client.JobTask) bool { return !steps[t.Step].HasOutputs })
	return downloads, expired, nil
}

// taskDir returns the directory of a task within that of its step, or "" outside an array.
func taskDir(t client.JobTask) string {
	if t.Dir != "" || t.Index == nil {
		return t.Dir
	}
	return strconv.FormatInt(*t.Index, 10)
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
	_, err = fetch(ctx, fresh)
	left.remember(fresh) // whatever has arrived
	if err != nil {
		return fmt.Errorf("%s is incomplete: %w", dir, err)
	}
	if err := left.remove(); err != nil {
		return err
	}
	left.remember(again)
	for _, d := range again {
		if err := Merge(d.staged, d.to); err != nil {
			return fmt.Errorf("move the outputs of task %s into %s: %w", d.ID, d.to, err)
		}
	}
	return nil
}
