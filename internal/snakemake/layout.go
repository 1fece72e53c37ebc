package snakemake

import (
	"cmp"
	"fmt"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/internal/lazyregexp"
)

const workDir = "/work"

// layout maps the user's paths to names in /work. Usually /work is the directory in which
// Snakemake started. With files elsewhere it is their common ancestor, and holds only them,
// so that relative paths between them stay valid.
type layout struct {
	root  string   // what /work stands for
	trees []string // the directories that the task gets
	files []string // sources outside the trees
}

func newLayout(j *Job, sources []string) layout {
	l := layout{root: j.start, trees: []string{j.start}}
	if j.dir != j.start {
		l.trees = append(l.trees, j.dir)
	}
	for _, snakefile := range j.flag("--snakefile") {
		if filepath.IsAbs(snakefile) && !l.covers(snakefile) {
			l.trees = append(l.trees, filepath.Dir(snakefile))
		}
	}
	for _, source := range sources {
		if !l.covers(source) && !within(source, "/usr") {
			l.files = append(l.files, source)
		}
	}
	for _, place := range l.places() {
		for !within(place, l.root) && l.root != filepath.Dir(l.root) {
			l.root = filepath.Dir(l.root)
		}
	}
	return l
}

func (l layout) places() []string { return slices.Concat(l.trees, l.files) }

// covers reports whether the task gets an absolute path.
func (l layout) covers(file string) bool {
	return slices.ContainsFunc(l.places(), func(place string) bool { return within(file, place) })
}

// name returns the name in /work of an absolute path within the root.
func (l layout) name(file string) string {
	return cmp.Or(strings.TrimPrefix(filepath.ToSlash(strings.TrimPrefix(file, l.root)), "/"), ".")
}

// file is the reverse of name.
func (l layout) file(name string) string {
	if isOutside(name) {
		return filepath.Join("/", strings.TrimPrefix(name, outsideDir))
	}
	return filepath.Join(l.root, filepath.FromSlash(name))
}

// inTask returns where the task finds an absolute path.
func (l layout) inTask(file string) string {
	if l.covers(file) {
		return path.Join(workDir, l.name(file))
	}
	return file
}

// checkOutside accepts a file that is not transferred. It must be among the task's mounts
// or, if it is only read, programs.
func checkOutside(file string, spec *client.TaskSpec, written bool) error {
	if isMounted(file, spec, written) || !written && blob.Within(path.Clean(file), "/usr") {
		return nil
	}
	return fmt.Errorf("%s is outside the workflow's directory: use a path inside it, which may be a symbolic link, or add --mount to the profile", file)
}

func isMounted(file string, spec *client.TaskSpec, written bool) bool {
	inVolume := slices.ContainsFunc(spec.Volumes, func(v client.VolumeMount) bool { return blob.Within(path.Clean(file), v.Target) })
	return inVolume && !written || slices.ContainsFunc(spec.Mounts, func(m client.Mount) bool {
		return blob.Within(path.Clean(file), cmp.Or(m.Target, m.Source)) && (m.Writable || !written)
	})
}

// relocate changes a text's paths to those in the task. From version 8 on, Snakemake leaves
// a plain directory after cd unquoted, and plain configuration files too.
func (l layout) relocate(text string) string {
	var places []string
	for _, place := range l.places() {
		places = append(places, regexp.QuoteMeta(place))
	}
	pattern := regexp.MustCompile(`(?m)(?:^|[\s'"=])(` + strings.Join(places, "|") + `)(?:$|[/'"]| &&| -| /)`)
	var moved strings.Builder
	for {
		match := pattern.FindStringSubmatchIndex(text)
		if match == nil {
			return moved.String() + text
		}
		moved.WriteString(text[:match[2]])
		moved.WriteString(l.inTask(text[match[2]:match[3]]))
		text = text[match[3]:]
		// What follows a place is the rest of its path, not the start of another.
		if rest, ok := strings.CutPrefix(text, "/"); ok {
			moved.WriteByte('/')
			text = rest
		}
	}
}

// taskScript is the job script for the task, which has its own installation of Snakemake.
func (l layout) taskScript(j *Job) string {
	script := strings.Replace(j.script, j.properties, "{}", 1) // parameters may hold credentials
	script = interpreter().ReplaceAllString(l.relocate(script), "python3 -I "+launcher+" -m snakemake ")
	if j.mayRunOtherRules() {
		// Parameters and code can differ by their paths alone, which is no reason to run a rule again.
		script = rerunTriggers().ReplaceAllString(script, "--rerun-triggers mtime")
	}
	return script
}

var rerunTriggers = lazyregexp.New(`--rerun-triggers( '?[a-z][a-z-]*'?)+`)
