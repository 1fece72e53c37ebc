package workdir

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"
	"time"

	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/internal/safetar"
)

// No link that leaves the working directory is followed. This file decides which of them fail the task.

var (
	// temporaryDirs end with every attempt.
	temporaryDirs = []string{"/tmp", "/var/tmp", "/dev/shm"}
	programDirs   = []string{"/usr", "/bin", "/sbin"}
	// systemDirs hold no results, even in a writable root.
	systemDirs = append([]string{"/lib", "/lib64", "/opt", "/etc", "/nix", "/proc", "/sys", "/dev", "/run"}, programDirs...)
)

// linkJudge looks at the links that an attempt's outputs cannot keep.
type linkJudge struct {
	root    *os.Root
	spec    *fsm.Spec
	outputs []string
	began   time.Time       // before the inputs were placed
	placed  time.Time       // after they were placed
	written map[string]bool // by directory; many links may lead to one
}

// loss explains a skipped entry if it is a link without which the outputs are incomplete. Otherwise it returns nil.
func (j *linkJudge) loss(skipped error) error {
	entry, ok := errors.AsType[*safetar.EntryError](skipped)
	if !ok {
		return nil
	}
	target, isLink := j.destination(entry.Name)
	isEmptyOutput := slices.Contains(j.outputs, entry.Name) && !withinAny(target, programDirs)
	if isLink && (isEmptyOutput || j.leadsToData(entry.Name, target)) {
		return safetar.Refuse(entry.Name, "a link to %.100q, which is not among them: put a copy in its place, as with cp -L, or remove it", target)
	}
	return nil
}

// unalias follows the spec's own links, which lead into the working directory.
func (j *linkJudge) unalias(target string) string {
	for _, link := range j.spec.Links {
		if blob.Within(target, link.Path) {
			return path.Join(Path, link.Name) + target[len(link.Path):]
		}
	}
	return target
}

// destination returns the absolute path in the sandbox to which a link leads, through any others in the working directory.
func (j *linkJudge) destination(name string) (_ string, isLink bool) {
	readlink := func(inSandbox string) (string, error) {
		inWork, inside := strings.CutPrefix("/"+inSandbox, Path+"/")
		if !inside {
			return "", fs.ErrNotExist
		}
		target, err := j.root.Readlink(inWork)
		return j.unalias(target), err
	}
	dir, _ := blob.ResolveLinks(readlink, []string{""}, path.Join(Path[1:], path.Dir(name)))
	target, err := readlink(path.Join(dir, path.Base(name)))
	if err != nil {
		return "", false
	}
	if resolved, ok := blob.ResolveLinks(readlink, []string{""}, path.Join(dir, path.Base(name))); ok {
		return path.Join("/", resolved), true
	}
	if path.IsAbs(target) { // it loops, or climbs above the root
		return path.Clean(target), true
	}
	return path.Join("/", dir, target), true
}

// leadsToData reports whether a link's target may be data that the reader of the outputs would lack.
func (j *linkJudge) leadsToData(name, target string) bool {
	spec := j.spec
	inMount := slices.ContainsFunc(spec.Mounts, func(m fsm.Mount) bool { return blob.Within(target, cmp.Or(m.Target, m.Source)) })
	inVolume := slices.ContainsFunc(spec.Shape.Volumes, func(v fsm.VolumeMount) bool { return blob.Within(target, v.Target) })
	isInterpreter := path.Base(path.Dir(name)) == "bin" && strings.HasPrefix(path.Base(name), "python") // of a virtual environment
	switch {
	case isInterpreter || blob.Within(path.Join(Path, name), target):
		return false
	case inMount || inVolume:
		return !isProgram(target) && !j.cameWithInputs(name)
	case blob.Within(target, Path): // a link to a file there is stored as that file
		inWork := strings.TrimPrefix(target, Path+"/")
		isInput := slices.ContainsFunc(spec.Inputs, func(in fsm.Input) bool { return path.Clean(in.Name) != "." && blob.Within(inWork, in.Name) })
		return !isInput && j.hasNewFiles(inWork)
	case withinAny(target, temporaryDirs) || spec.Scratch != nil && blob.Within(target, spec.Scratch.Target):
		return true
	}
	return spec.Writable && !withinAny(target, systemDirs) && !isProgram(target)
}

// isProgram goes by the path, because the sandbox has ended and its mounts are gone.
func isProgram(target string) bool {
	dir := path.Base(path.Dir(target))
	return dir == "bin" || dir == "sbin" || withinAny(target, programDirs)
}

// cameWithInputs reports whether a link is still the one that the task was given.
func (j *linkJudge) cameWithInputs(name string) bool {
	isInput := slices.ContainsFunc(j.spec.Inputs, func(in fsm.Input) bool { return path.Clean(in.Name) == "." || blob.Within(name, in.Name) })
	info, err := j.root.Lstat(name)
	return isInput && err == nil && !info.ModTime().After(j.placed)
}

// maxJudgedEntries bounds the search in one directory, and maxJudgedDirs their number. Beyond them, files count as new.
const (
	maxJudgedEntries = 100_000
	maxJudgedDirs    = 16
)

// hasNewFiles is false for a directory that is missing, or has only what came with the inputs, which keep their times.
func (j *linkJudge) hasNewFiles(dir string) bool {
	if info, err := j.root.Lstat(dir); err != nil || !info.IsDir() {
		return false
	}
	if written, known := j.written[dir]; known || len(j.written) == maxJudgedDirs {
		return written || !known
	}
	const clockTick = 10 * time.Millisecond // by which a file's time may lag
	since, entries, written := j.began.Add(-clockTick), 0, false
	_ = fs.WalkDir(blob.FS(j.root), dir, func(name string, _ fs.DirEntry, _ error) error { // it returns no error
		entries++
		info, err := j.root.Lstat(name)
		written = err != nil || entries > maxJudgedEntries || info.Mode().Type() != fs.ModeSymlink && info.ModTime().After(since)
		if written {
			return fs.SkipAll
		}
		return nil
	})
	j.written[dir] = written
	return written
}

func withinAny(name string, dirs []string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return blob.Within(name, dir) })
}
