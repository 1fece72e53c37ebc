package download

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/text/unicode/norm"

	"holdfast/client"
)

// leftovers decides what becomes of the files at a download's destination that it does not overwrite.
//
// A download that replaces some of an earlier run's outputs must not leave the rest, because they would pass for
// one result. Runs that have no task in common are parts of an array, and may share a directory.
//
// The record says which files came from which run. --replace deletes only those, and only if they are unchanged.
// Where the record does not know the files that are overwritten, names and times can still stop a download.
type leftovers struct {
	client    *client.Client
	job       *client.Job
	options   Options
	downloads []taskDownload
	record    *downloadRecord

	// By step.
	tasks    map[string]string // the ID of one that is downloaded
	matchers map[string]func(name string) bool
	differs  map[string]bool // a file would be overwritten with another version
	reuses   map[string]bool // a directory exists for a task that an earlier job ran

	replaced   map[stepRun]bool // whose outputs the download replaces, in whole or in part
	recognized bool             // the record has files in the places of the download's own

	toDelete  []string
	stale     []string // --replace would delete them
	undecided []string // stale too, but edited or unrecorded, so they may be the user's
}

// stepRun is one step of one job.
type stepRun struct{ step, run string }

// earlierFile is a recorded file of a step that the download does not have.
type earlierFile struct {
	recordedFile
	path     string
	step     client.JobStep
	name     string // as its task would call it
	inTarget bool   // the download has its task
}

func newLeftovers(cl *client.Client, j *client.Job, o Options, downloads []taskDownload, record *downloadRecord) *leftovers {
	tasks := map[string]string{}
	for _, d := range downloads {
		tasks[d.Step] = cmp.Or(tasks[d.Step], d.ID)
	}
	return &leftovers{
		client: cl, job: j, options: o, downloads: downloads, record: record, tasks: tasks,
		matchers: map[string]func(string) bool{}, differs: map[string]bool{}, reuses: map[string]bool{}, replaced: map[stepRun]bool{},
	}
}

// find takes the downloads that are staged, and fails if runs would be mixed.
func (l *leftovers) find(ctx context.Context, staged []taskDownload) error {
	if l.options.Merge {
		return nil
	}
	for _, f := range l.earlierFiles(ctx, staged) {
		switch {
		case l.isStale(ctx, f):
			l.addStale(f.path)
		case l.options.Replace && l.record.isUnchanged(f.path) && l.isOtherRun(ctx, f):
			l.toDelete = append(l.toDelete, f.path)
		}
	}
	l.findDroppedSteps()
	if !l.recognized {
		if err := l.findUnrecorded(ctx, staged); err != nil {
			return err
		}
	}
	const mixed = "%s is not from this download of job %s, and would be mixed with its outputs: "
	switch {
	case len(l.undecided) > 0:
		return fmt.Errorf(mixed+"holdfast deletes only its own unchanged downloads, so move such files away, choose another directory, or keep them with --merge", l.undecided[0], l.job.ID)
	case len(l.stale) > 0:
		return fmt.Errorf(mixed+"choose another directory, or give holdfast job files --replace to delete such files or --merge to keep them", l.stale[0], l.job.ID)
	}
	return nil
}

// earlierFiles goes through the record, and notes the runs that the download replaces.
func (l *leftovers) earlierFiles(ctx context.Context, staged []taskDownload) (files []earlierFile) {
	steps, targetAt, stagedAt := l.options.Steps(l.job), targetsOf(l.downloads), targetsOf(staged)
	for _, key := range slices.Sorted(maps.Keys(l.record.files)) {
		f := earlierFile{recordedFile: l.record.files[key], path: filepath.Join(l.options.Dir, key)}
		taskDir, belongs := l.locate(&f, steps)
		if _, err := os.Lstat(f.path); !belongs || err != nil {
			continue
		}
		d := stagedAt(taskDir)
		if d == nil {
			if outputsAreGone := targetAt(taskDir) != nil; !outputsAreGone {
				files = append(files, f)
			}
			continue
		}
		f.inTarget = true
		fresh, err := os.Lstat(filepath.Join(d.staged, f.name))
		overwritten := err == nil && !fresh.IsDir()
		if !overwritten {
			files = append(files, f)
		}
		// Unrelated commands often have one step name, and their outputs one destination.
		if !overwritten && (d.to == filepath.Clean(l.options.Dir) || !l.matcher(ctx, f.step.Name)(f.name)) {
			continue
		}
		l.recognized = true
		if repeated := overwritten && f.describes(fresh) && !d.Reused; !repeated {
			l.replaced[stepRun{f.step.Name, f.Run}] = true
		}
	}
	return files
}

// locate sets a file's step and name, and returns the directory of its task. It is false for a file of no step that is wanted.
func (l *leftovers) locate(f *earlierFile, steps []client.JobStep) (taskDir string, belongs bool) {
	at := slices.IndexFunc(steps, func(s client.JobStep) bool { return f.isOf(s.Name) })
	if at < 0 {
		return "", false
	}
	f.step, taskDir = steps[at], l.options.stepDir(l.job, steps[at].Name)
	name, err := filepath.Rel(taskDir, f.path)
	f.name = filepath.ToSlash(name)
	if dir, below, nested := strings.Cut(f.name, "/"); f.step.Array && nested {
		taskDir, f.name = filepath.Join(taskDir, dir), below
	}
	return taskDir, err == nil && filepath.IsLocal(name)
}

func (l *leftovers) addStale(file string) {
	switch {
	case !l.record.isUnchanged(file):
		l.undecided = append(l.undecided, file)
	case l.options.Replace:
		l.toDelete = append(l.toDelete, file)
	default:
		l.stale = append(l.stale, file)
	}
}

// findDroppedSteps finds the files of a replaced run's steps that this job does not have, as after a renaming.
func (l *leftovers) findDroppedSteps() {
	if l.options.Step != "" {
		return
	}
	for _, key := range slices.Sorted(maps.Keys(l.record.files)) {
		f, file := l.record.files[key], filepath.Join(l.options.Dir, key)
		hasStep := slices.ContainsFunc(l.job.Steps, func(s client.JobStep) bool { return f.isOf(s.Name) })
		if hasStep || f.Step == "" || f.Run == "" || !l.replacesRun(f.Run) {
			continue
		}
		if _, err := os.Lstat(file); err == nil {
			l.addStale(file)
		}
	}
}

// replacesRun reports whether the download replaces outputs of any step of a run.
func (l *leftovers) replacesRun(run string) bool {
	return slices.ContainsFunc(l.job.Steps, func(s client.JobStep) bool { return l.replaced[stepRun{s.Name, run}] })
}

// isStale reports whether a file would pass for a part of the download.
func (l *leftovers) isStale(ctx context.Context, f earlierFile) bool {
	if f.Run == runIdentity(l.job) {
		noLongerFound := f.step.FindsItems && f.step.State == "succeeded"
		return f.inTarget || noLongerFound // otherwise it is all that is left of a task whose outputs have expired, or that runs again
	}
	if l.someTask(f.step.Name) == "" {
		return l.replacesRun(f.Run) || f.step.Tasks.Succeeded == 0 && l.job.Terminal()
	}
	// Arrays with different keys overwrite nothing of each other, and yet are not parts of one.
	hasOtherKey := f.step.Array && f.Naming != "" && f.Naming != taskNaming(f.step)
	// Neither are the found items of two runs, once the download replaces something of the first, such as its list.
	hasOtherList := f.step.FindsItems && l.replacesRun(f.Run)
	isReplaced := hasOtherKey || hasOtherList || l.replaced[stepRun{f.step.Name, f.Run}]
	return isReplaced && (l.hasOwnDir(f.step.Name) || l.matcher(ctx, f.step.Name)(f.name))
}

// isOtherRun reports whether --replace deletes a file that is not stale, such as another part of an array.
func (l *leftovers) isOtherRun(ctx context.Context, f earlierFile) bool {
	if l.hasOwnDir(f.step.Name) {
		return true
	}
	if f.Step != stepIdentity(l.job, f.step.Name) || !l.matcher(ctx, f.step.Name)(f.name) {
		return false
	}
	withinOutput := strings.Contains(f.name, "/") && !l.matchesAnyName(ctx, f.step.Name)
	return f.step.Array || withinOutput || l.patternsSuffice(ctx, f.step.Name)
}

// hasOwnDir is false for a step whose outputs go to the destination itself, which may hold anything.
func (l *leftovers) hasOwnDir(step string) bool {
	return l.options.stepDir(l.job, step) != filepath.Clean(l.options.Dir)
}

// remove deletes the chosen files, and the directories that this empties.
func (l *leftovers) remove() error {
	targetAt, destination := targetsOf(l.downloads), filepath.Clean(l.options.Dir)
	for _, name := range l.toDelete {
		if err := os.Remove(name); err != nil {
			return err
		}
		for dir := filepath.Dir(name); dir != destination && targetAt(dir) == nil; dir = filepath.Dir(dir) {
			if err := os.Remove(dir); err != nil {
				break // it has other files
			}
		}
	}
	return nil
}

// remember records downloads that are in place, or staged.
func (l *leftovers) remember(downloads []taskDownload) {
	for _, d := range downloads {
		l.record.add(l.job, d.Step, cmp.Or(d.staged, d.to), d.to)
	}
}

// findUnrecorded is for a destination that was filled on another machine, or whose record is lost.
func (l *leftovers) findUnrecorded(ctx context.Context, staged []taskDownload) error {
	for _, d := range staged {
		if err := l.inTaskDir(ctx, d); err != nil {
			return err
		}
	}
	targetAt := targetsOf(l.downloads)
	for _, s := range l.options.Steps(l.job) {
		l.inStepDir(ctx, s, targetAt)
	}
	return nil
}

func (l *leftovers) inTaskDir(ctx context.Context, d taskDownload) error {
	// If this task's files are here already, the others were added after its download, as an index would be.
	repeated, differs := compareFiles(d.staged, d.to)
	if differs {
		l.differs[d.Step] = true
	}
	l.reuses[d.Step] = l.reuses[d.Step] || d.Reused
	if repeated || d.to == filepath.Clean(l.options.Dir) {
		return nil
	}
	extra, err := extraEntries(d.to, d.staged)
	for _, name := range extra {
		outputs, _ := l.outputsAt(ctx, d.Step, d.to, name)
		l.undecided = append(l.undecided, outputs...)
	}
	return err
}

func (l *leftovers) inStepDir(ctx context.Context, s client.JobStep, targetAt func(string) *taskDownload) {
	dir := l.options.stepDir(l.job, s.Name)
	hasOtherRun := l.differs[s.Name] || l.reuses[s.Name]
	if l.someTask(s.Name) == "" { // otherwise what is there may be an earlier download
		hasOtherRun = len(l.differs) > 0 || s.Tasks.Succeeded == 0 && l.job.Terminal()
	}
	if !hasOtherRun || targetAt(dir) != nil || !l.hasOwnDir(s.Name) && !l.patternsSuffice(ctx, s.Name) {
		return
	}
	if !s.Array {
		outputs, _ := l.outputsAt(ctx, s.Name, dir, ".")
		l.undecided = append(l.undecided, outputs...)
		return
	}
	entries, _ := os.ReadDir(dir) // it may not exist yet
	for _, e := range entries {
		name := filepath.Join(dir, e.Name())
		_, notNumber := strconv.ParseUint(e.Name(), 10, 64)
		likeTask := e.IsDir() && !isClutter(e.Name()) && (len(s.Key) > 0 || notNumber == nil)
		if !likeTask || targetAt(name) != nil {
			continue
		}
		if outputs, others := l.outputsAt(ctx, s.Name, name, "."); !others || l.hasOwnDir(s.Name) {
			l.undecided = append(l.undecided, outputs...)
		}
	}
}

// patternsSuffice reports whether a step's declared outputs tell its files from the user's at the top of the
// destination. They do not if they match any name, nor where the user works: *.csv would match the sample sheet.
func (l *leftovers) patternsSuffice(ctx context.Context, step string) bool {
	destination, err := os.Stat(l.options.Dir)
	dir, dirErr := os.Getwd()
	if err != nil || dirErr != nil || l.matchesAnyName(ctx, step) {
		return false
	}
	for {
		if info, err := os.Stat(dir); err == nil && os.SameFile(info, destination) {
			return false
		}
		if dir == filepath.Dir(dir) {
			return true
		}
		dir = filepath.Dir(dir)
	}
}

func (l *leftovers) matchesAnyName(ctx context.Context, step string) bool {
	return l.matcher(ctx, step)("any-directory/any-name")
}

// someTask returns the ID of a step's task that is downloaded, or "".
func (l *leftovers) someTask(step string) string { return l.tasks[step] }

// matcher tests a name against a step's declared outputs. If those cannot be read, any name may be one.
func (l *leftovers) matcher(ctx context.Context, step string) func(name string) bool {
	if match := l.matchers[step]; match != nil {
		return match
	}
	spec := new(client.TaskSpec)
	if t, err := l.client.Get(ctx, l.someTask(step)); err == nil && t.Spec != nil {
		spec = t.Spec
	}
	l.matchers[step] = outputMatcher(spec)
	return l.matchers[step]
}

// outputsAt lists the unrecorded files at or below a name in a task's directory that match a step's declared
// outputs, and reports whether there are files that do not match.
func (l *leftovers) outputsAt(ctx context.Context, step, dir, start string) (outputs []string, others bool) {
	_ = filepath.WalkDir(filepath.Join(dir, start), func(file string, entry fs.DirEntry, err error) error {
		name, _ := filepath.Rel(dir, file) // it is below dir
		switch {
		case err != nil:
			others = true
		case entry.IsDir() || isClutter(entry.Name()) || l.record.has(file):
		case l.matcher(ctx, step)(filepath.ToSlash(name)):
			outputs = append(outputs, file)
		default:
			others = true
		}
		return nil
	})
	return outputs, others
}

// compareFiles reports, by size and time, whether a directory has the staged files already, or other versions of some.
func compareFiles(staged, dir string) (repeated, differs bool) {
	lacks := false
	_ = fs.WalkDir(os.DirFS(staged), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || !entry.Type().IsRegular() {
			return nil
		}
		fresh, err := entry.Info()
		old, oldErr := os.Lstat(filepath.Join(dir, name))
		switch {
		case err != nil || oldErr != nil:
			lacks = true
		case fresh.Size() == old.Size() && fresh.ModTime().Equal(old.ModTime()):
			repeated = true
		default:
			differs = true
		}
		return nil
	})
	return repeated && !differs && !lacks, differs
}

// targetsOf returns a search for the download that has a directory, or nil. It also works on a file system that ignores case.
func targetsOf(downloads []taskDownload) func(name string) *taskDownload {
	fold := func(name string) string { return norm.NFC.String(strings.ToLower(name)) }
	exact, folded := map[string]*taskDownload{}, map[string]*taskDownload{}
	for i, d := range downloads {
		exact[d.to] = &downloads[i]
		folded[fold(d.to)] = &downloads[i]
	}
	return func(name string) *taskDownload {
		if d := exact[name]; d != nil {
			return d
		}
		if d := folded[fold(name)]; d != nil && sameFile(d.to, name) {
			return d
		}
		return nil
	}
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
			extra = append(extra, name)
		}
		if entry.IsDir() {
			return fs.SkipDir
		}
		return nil
	})
	return extra, err
}
