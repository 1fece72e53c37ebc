package jobcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/text/unicode/norm"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/cmd/holdfast/internal/cli"
)

// leftovers decides what becomes of the entries at a download's destination that are not from its job.
//
// The directories of steps and tasks belong to the job: --replace deletes anything else there, and without
// it, what another run has left stops the download. The destination itself may hold anything of the
// user's, so only what matches the declared outputs counts there, and it stops nothing. Of that,
// --replace deletes only what is unchanged since an earlier download of the step.
//
// A task's directory directly in the destination, such as data/sample1, may be shared with the user
// and with other steps. There --replace deletes only the outputs of other runs of the step.
type leftovers struct {
	client    *client.Client
	job       *client.Job
	options   filesOptions
	downloads []taskDownload
	record    *downloadRecord

	// By step.
	matchers map[string]func(name string) bool
	differs  map[string]bool // a file would be overwritten with another version
	reuses   map[string]bool // a directory exists for a task that an earlier job ran

	toDelete, stale, kept []string
}

func newLeftovers(cl *client.Client, j *client.Job, o filesOptions, downloads []taskDownload, record *downloadRecord) *leftovers {
	return &leftovers{
		client: cl, job: j, options: o, downloads: downloads, record: record,
		matchers: map[string]func(string) bool{}, differs: map[string]bool{}, reuses: map[string]bool{},
	}
}

// find takes the downloads that are staged, and fails if runs would be mixed.
func (l *leftovers) find(ctx context.Context, staged []taskDownload) error {
	for _, d := range staged {
		if err := l.inTaskDir(ctx, d); err != nil {
			return err
		}
	}
	isTarget := targetsOf(l.downloads)
	for _, s := range l.options.steps(l.job) {
		l.inStepDir(ctx, s, isTarget)
	}
	if len(l.stale) > 0 {
		return fmt.Errorf("%s is not from job %s, and would be mixed with its outputs: choose another directory, or delete such files with holdfast job files --replace", cli.Clean(l.stale[0]), l.job.ID)
	}
	return nil
}

func (l *leftovers) report(a *cli.App) {
	if len(l.toDelete) > 0 {
		a.Note("deleted %d entries that are not from job %s, starting with %s", len(l.toDelete), l.job.ID, cli.Clean(l.toDelete[0]))
	}
	if len(l.kept) > 0 {
		a.Warn("%s also has %d entries that are not from this download of job %s, starting with %s: for a clean copy, give --to a new or empty directory",
			l.options.dir, len(l.kept), l.job.ID, cli.Clean(l.kept[0]))
	}
}

// addOwned is for an entry in a directory that belongs to the job.
func (l *leftovers) addOwned(name string, isStale bool) {
	switch {
	case l.options.replace:
		l.toDelete = append(l.toDelete, name)
	case isStale:
		l.stale = append(l.stale, name)
	default:
		l.kept = append(l.kept, name)
	}
}

// addShared is for an entry of the destination itself that looks like an output.
func (l *leftovers) addShared(step, name string, mayDelete bool) {
	if !mayDelete {
		l.kept = append(l.kept, name)
		return
	}
	l.deleteDownloaded(name, func(file string) bool { return l.record.isUnchanged(stepIdentity(l.job, step), file) })
}

// replaceInSharedTaskDir is for an extra entry of a task's directory that is directly in the destination.
func (l *leftovers) replaceInSharedTaskDir(ctx context.Context, d taskDownload, entry string) {
	byPattern := l.patternsSuffice(ctx, d.Step)
	l.deleteDownloaded(filepath.Join(d.to, entry), func(file string) bool {
		if l.record.isUnchanged(stepIdentity(l.job, d.Step), file) {
			return true
		}
		name, _ := filepath.Rel(d.to, file) // it is below that
		isOutput := byPattern && l.matcher(ctx, d.Step)(filepath.ToSlash(name))
		return isOutput && !l.record.isFromOtherStep(d.Step, file)
	})
}

func (l *leftovers) deleteDownloaded(name string, isDownloaded func(file string) bool) {
	downloaded, others := splitFiles(name, isDownloaded)
	l.toDelete = append(l.toDelete, downloaded...)
	l.kept = append(l.kept, others...)
}

// remember records the downloads of the steps that have no directory of their own.
func (l *leftovers) remember(downloads []taskDownload) {
	for _, d := range downloads {
		if l.options.stepDir(l.job, d.Step) == filepath.Clean(l.options.dir) {
			l.record.add(stepIdentity(l.job, d.Step), cmp.Or(d.staged, d.to), d.to)
		}
	}
}

func (l *leftovers) inTaskDir(ctx context.Context, d taskDownload) error {
	extra, err := extraEntries(d.to, d.staged)
	if err != nil {
		return err
	}
	// If this task's files are here already, the others were added after its download, as an index would be.
	repeated, differs := compareFiles(d.staged, d.to)
	if differs {
		l.differs[d.Step] = true
	}
	l.reuses[d.Step] = l.reuses[d.Step] || d.Reused
	for _, name := range extra {
		if d.to == filepath.Clean(l.options.dir) {
			l.inDestination(ctx, d, name)
			continue
		}
		if l.options.replace && l.options.stepDir(l.job, d.Step) == filepath.Clean(l.options.dir) {
			l.replaceInSharedTaskDir(ctx, d, name)
			continue
		}
		outputs, _ := l.outputsAt(ctx, d.Step, d.to, name)
		l.addOwned(filepath.Join(d.to, name), len(outputs) > 0 && !repeated)
	}
	return nil
}

// inDestination is for an extra entry beside outputs that go to the destination itself.
func (l *leftovers) inDestination(ctx context.Context, d taskDownload, name string) {
	withinOutput := path.Dir(name) != "." && !l.matchesAnyName(ctx, d.Step)
	mayDelete := l.options.replace && (withinOutput || l.patternsSuffice(ctx, d.Step))
	if !mayDelete && !l.matcher(ctx, d.Step)(name) {
		return // which saves a walk through all of the user's directories
	}
	outputs, _ := l.outputsAt(ctx, d.Step, d.to, name)
	for _, output := range outputs {
		l.addShared(d.Step, filepath.Join(d.to, output), mayDelete)
	}
}

func (l *leftovers) inStepDir(ctx context.Context, s client.JobStep, isTarget func(string) bool) {
	dir := l.options.stepDir(l.job, s.Name)
	if isTarget(dir) {
		return
	}
	hasDownloads := l.someTask(s.Name) != ""
	// Arrays with separate indexes may be parts of one result.
	hasOtherRun := len(s.Key) > 0 || l.differs[s.Name] || l.reuses[s.Name]
	entries, _ := os.ReadDir(dir) // it may not exist yet
	for _, e := range entries {
		name := filepath.Join(dir, e.Name())
		_, notNumber := strconv.ParseUint(e.Name(), 10, 64)
		likeTask := len(s.Key) > 0 || notNumber == nil
		switch {
		case isTarget(name) || isClutter(e.Name()) || s.Array && !e.IsDir():
		case !hasDownloads:
			l.addOwned(name, len(l.differs) > 0 || s.Tasks.Succeeded == 0 && l.job.Terminal()) // otherwise it may be an earlier download
		case dir != filepath.Clean(l.options.dir):
			outputs, _ := l.outputsAt(ctx, s.Name, name, ".")
			l.addOwned(name, likeTask && hasOtherRun && len(outputs) > 0)
		case likeTask:
			l.addShared(s.Name, name, l.options.replace && l.hasOnlyOutputs(ctx, s.Name, name))
		}
	}
}

func (l *leftovers) hasOnlyOutputs(ctx context.Context, step, dir string) bool {
	if !l.patternsSuffice(ctx, step) {
		return false
	}
	outputs, others := l.outputsAt(ctx, step, dir, ".")
	return len(outputs) > 0 && !others
}

// patternsSuffice reports whether a step's declared outputs tell its files from the user's at the top of the
// destination. They do not if they match any name, nor where the user works: *.csv would match the sample sheet.
func (l *leftovers) patternsSuffice(ctx context.Context, step string) bool {
	destination, err := os.Stat(l.options.dir)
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
func (l *leftovers) someTask(step string) string {
	if at := slices.IndexFunc(l.downloads, func(d taskDownload) bool { return d.Step == step }); at >= 0 {
		return l.downloads[at].ID
	}
	return ""
}

// matcher tests a name against a step's declared outputs. If those cannot be read, any name may be one.
func (l *leftovers) matcher(ctx context.Context, step string) func(name string) bool {
	if match := l.matchers[step]; match != nil {
		return match
	}
	var declared []string
	if t, err := l.client.Get(ctx, l.someTask(step)); err == nil && t.Spec != nil {
		for _, output := range t.Spec.Outputs {
			declared = append(declared, path.Clean(output))
		}
	}
	match, err := blob.Matcher(declared...)
	if err != nil || len(declared) == 0 {
		match = func(string) bool { return true }
	}
	l.matchers[step] = match
	return match
}

// outputsAt lists what matches a step's declared outputs at or below a name in a task's directory, and reports whether there are other files.
func (l *leftovers) outputsAt(ctx context.Context, step, dir, start string) (outputs []string, others bool) {
	_ = filepath.WalkDir(filepath.Join(dir, start), func(file string, entry fs.DirEntry, err error) error {
		name, _ := filepath.Rel(dir, file) // it is below dir
		switch {
		case err != nil:
			others = true
		case name == "." || isClutter(entry.Name()):
		case l.matcher(ctx, step)(filepath.ToSlash(name)):
			outputs = append(outputs, name)
			if entry.IsDir() {
				return fs.SkipDir
			}
		case !entry.IsDir():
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

// targetsOf returns a test for the directories of some downloads, which also holds on a file system that ignores case.
func targetsOf(downloads []taskDownload) func(name string) bool {
	fold := func(name string) string { return norm.NFC.String(strings.ToLower(name)) }
	exact, folded := map[string]bool{}, map[string]string{}
	for _, d := range downloads {
		exact[d.to] = true
		folded[fold(d.to)] = d.to
	}
	return func(name string) bool { return exact[name] || sameFile(folded[fold(name)], name) }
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
