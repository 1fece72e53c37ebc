package jobcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"
	"golang.org/x/text/unicode/norm"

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

Files of the same names are overwritten. If those directories hold other files, as
from another run, the command stops and changes nothing, unless you give --replace.`,
		Example: "  holdfast job files j12 --to results\n  holdfast job files j13 --to results --replace",
	}
	var o filesOptions
	c.Flags().StringVar(&o.dir, "to", "", "`directory` to download into (default the job's ID)")
	c.Flags().BoolVar(&o.replace, "replace", false, "delete whatever else the directories of the job's steps and tasks hold")
	return onJobStep(a, c, func(ctx context.Context, cl *client.Client, j *client.Job, step string) error {
		o.dir, o.step = cmp.Or(o.dir, j.ID), step
		files, err := jobFiles(ctx, a, cl, j, o)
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
		return a.Emit(map[string]any{"folder": o.dir, "files": files, "missing_tasks": missing}, func() { a.Say("%s: %d files", o.dir, files) })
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
	// staged is where they wait if to is the task's own directory and exists already, or "".
	staged string
}

// jobFiles downloads the outputs of succeeded tasks, and returns the number of files.
func jobFiles(ctx context.Context, a *cli.App, cl *client.Client, j *client.Job, o filesOptions) (files int64, err error) {
	downloads, expired, err := listDownloads(ctx, cl, j, o)
	if err != nil {
		return 0, err
	}
	if expired != "" && o.replace {
		return 0, fmt.Errorf("the outputs of task %s have expired, so --replace could delete their only copy: choose another directory", expired)
	}
	if owned, _ := strangers(j, o, downloads); len(owned) > 0 && !o.replace {
		return 0, mixedRuns(j, owned[0])
	}
	meter := taskio.DownloadMeter(a, 0)
	defer meter.Clear()
	for _, d := range downloads {
		meter.Total += d.Outputs.Size
	}
	fetcher := &downloader{client: cl, meter: meter, gone: map[string]error{}}
	err = placeDownloads(ctx, j, o, downloads, fetcher.fetch)
	files = fetcher.files.Load()
	if err != nil {
		return files, err
	}
	owned, beside := strangers(j, o, downloads)
	for i := 0; o.replace && i < len(owned); i++ {
		if err := os.RemoveAll(owned[i]); err != nil {
			return files, err
		}
	}
	if len(beside) > 0 {
		a.Warn("%s also has %d directories that are not from job %s, starting with %s", o.dir, len(beside), j.ID, cli.Clean(beside[0]))
	}
	err = fetcher.incomplete(o.dir, downloads)
	if expired != "" {
		err = errors.Join(err, fmt.Errorf("%s is incomplete: some outputs have expired, starting with those of task %s", o.dir, expired))
	}
	return files, err
}

func mixedRuns(j *client.Job, name string) error {
	return fmt.Errorf("%s is not from job %s, and would be mixed with its outputs: choose another directory, or delete such files with holdfast job files --replace", cli.Clean(name), j.ID)
}

// stepDir returns the directory of a step's outputs.
func (o filesOptions) stepDir(j *client.Job, step string) string {
	if o.step == "" && len(j.Steps) > 1 {
		return filepath.Join(o.dir, step)
	}
	return filepath.Clean(o.dir)
}

// listDownloads also returns the ID of the first task whose outputs have expired, or "".
func listDownloads(ctx context.Context, cl *client.Client, j *client.Job, o filesOptions) (downloads []taskDownload, expired string, _ error) {
	steps, hasOutputs := map[string]client.JobStep{}, map[string]bool{}
	for _, s := range j.Steps {
		if o.step == "" && len(j.Steps) > 1 && !isFileName(s.Name) {
			return nil, "", fmt.Errorf("step %q cannot name a directory here: select it with --step", s.Name)
		}
		steps[s.Name], hasOutputs[s.Name] = s, s.HasOutputs && !s.TemporaryOutputs
	}
	var without []client.JobTask
	for t, err := range cl.JobOutputs(ctx, j.ID, o.step) {
		switch s := steps[t.Step]; {
		case err != nil:
			return nil, "", err
		case t.State != "succeeded" || s.TemporaryOutputs && s.Name != o.step || o.leavesInBucket(s):
		case t.Outputs == nil || len(s.Key) > 0 && t.Dir == "":
			without = append(without, t)
		case t.Dir != "" && !isFileName(t.Dir):
			return nil, "", fmt.Errorf("the key of task %s cannot name a directory here: use holdfast files %[1]s", t.ID)
		default:
			downloads = append(downloads, taskDownload{JobTask: t, to: filepath.Join(o.stepDir(j, t.Step), cmp.Or(t.Dir, ArrayIndex(t.Index)))})
			hasOutputs[t.Step] = true // an older server does not say
		}
	}
	if len(downloads) == 0 {
		return nil, "", fmt.Errorf("job %s has no stored outputs: no task that succeeded declared any, or they have expired or were temporary", j.ID)
	}
	if at := slices.IndexFunc(without, func(t client.JobTask) bool { return hasOutputs[t.Step] }); at >= 0 {
		expired = without[at].ID
	}
	return downloads, expired, nil
}

func isFileName(name string) bool {
	return filepath.IsLocal(name) && name != "." && filepath.Base(name) == name
}

// strangers finds what would look like results of a job, but gets none of its downloads. Those in the
// directories of its steps are owned. Those beside its tasks' in o.dir may be anything of the user's.
func strangers(j *client.Job, o filesOptions, downloads []taskDownload) (owned, beside []string) {
	fold := func(name string) string { return norm.NFC.String(strings.ToLower(name)) }
	exact, folded := map[string]bool{}, map[string]string{}
	for _, d := range downloads {
		exact[d.to] = true
		folded[fold(d.to)] = d.to
	}
	isTarget := func(name string) bool { // also on a file system that ignores case
		return exact[name] || sameFile(folded[fold(name)], name)
	}
	for _, s := range o.steps(j) {
		dir := o.stepDir(j, s.Name)
		if exact[dir] {
			continue
		}
		entries, _ := os.ReadDir(dir) // it may not exist yet
		for _, e := range entries {
			name := filepath.Join(dir, e.Name())
			_, notNumber := strconv.ParseUint(e.Name(), 10, 64)
			switch {
			case isTarget(name) || isClutter(e.Name()):
			case s.Array && !e.IsDir():
			case dir != filepath.Clean(o.dir):
				owned = append(owned, name)
			case s.Array && (len(s.Key) > 0 || notNumber == nil):
				beside = append(beside, name)
			}
		}
	}
	return owned, beside
}

func sameFile(a, b string) bool {
	first, err := os.Lstat(a)
	second, otherErr := os.Lstat(b)
	return err == nil && otherErr == nil && os.SameFile(first, second)
}

// isClutter reports whether a file manager or an interrupted download has left an entry.
func isClutter(name string) bool {
	return name == ".DS_Store" || name == "Thumbs.db" || strings.HasPrefix(name, ".holdfast-")
}

// placeDownloads fetches first into a staging area for the directories that exist, so that a refusal changes nothing.
func placeDownloads(ctx context.Context, j *client.Job, o filesOptions, downloads []taskDownload, fetch fetchFunc) error {
	var again, fresh []taskDownload
	for _, d := range downloads {
		if _, err := os.Lstat(d.to); err == nil && d.to != filepath.Clean(o.dir) {
			again = append(again, d)
		} else {
			fresh = append(fresh, d)
		}
	}
	if len(again) > 0 {
		if err := refresh(ctx, j, o, again, fetch); err != nil {
			return err
		}
	}
	if _, err := fetch(ctx, fresh); err != nil {
		return fmt.Errorf("%s is incomplete: %w", o.dir, err)
	}
	return nil
}

// refresh updates directories that exist. It leaves alone those whose outputs are gone.
func refresh(ctx context.Context, j *client.Job, o filesOptions, downloads []taskDownload, fetch fetchFunc) error {
	staging, err := os.MkdirTemp(o.dir, ".holdfast-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(staging)
	for i := range downloads {
		downloads[i].staged = filepath.Join(staging, strconv.Itoa(i))
		if err := os.Mkdir(downloads[i].staged, 0o755); err != nil {
			return err
		}
	}
	downloads, err = fetch(ctx, downloads)
	if err != nil {
		return err
	}
	var extra []string
	for _, d := range downloads {
		more, err := extraEntries(d.to, d.staged)
		if err != nil {
			return err
		}
		if len(more) > 0 && !o.replace {
			return mixedRuns(j, more[0])
		}
		extra = append(extra, more...)
	}
	for _, name := range extra {
		if err := os.RemoveAll(name); err != nil {
			return err
		}
	}
	for _, d := range downloads {
		if err := taskio.Merge(d.staged, d.to); err != nil {
			return fmt.Errorf("move the outputs of task %s into %s: %w", d.ID, d.to, err)
		}
	}
	return nil
}

// extraEntries lists what a directory has and another lacks. It follows no link below them.
func extraEntries(dir, other string) (extra []string, _ error) {
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || name == "." {
			return err
		}
		theirs, err := os.Lstat(filepath.Join(other, name))
		switch {
		case err == nil && theirs.IsDir() == entry.IsDir():
			return nil
		case err != nil && !errors.Is(err, fs.ErrNotExist):
			return err
		case !isClutter(entry.Name()):
			extra = append(extra, filepath.Join(dir, name))
		}
		if entry.IsDir() {
			return fs.SkipDir
		}
		return nil
	})
	return extra, err
}
