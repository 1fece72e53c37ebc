package client

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"holdfast/client/blob"
	"holdfast/internal/textfile"
)

// A checkout refers to places by their absolute paths: a virtual environment to itself, to its
// editable installs and to its Python, and a git worktree to its repository.

const (
	// checkoutLevel is the feature level of TaskSpec.Links and StdinWithheld.
	checkoutLevel = 15

	// MaxLinks bounds TaskSpec.Links.
	MaxLinks = 16

	venvConfig   = "pyvenv.cfg"
	condaHistory = "conda-meta/history"
	gitFile      = ".git"
)

func (f *findings) noteCheckout(name string, list *ignoreList) {
	for _, marker := range []string{venvConfig, condaHistory} {
		if dir, found := strings.CutSuffix(name, marker); found && (dir == "" || strings.HasSuffix(dir, "/")) && !list.ignores(name, false) {
			f.environments = append(f.environments, path.Clean(dir))
		}
	}
	f.hasGitFile = f.hasGitFile || name == gitFile && !list.ignores(name, false)
}

// completeCheckout links the local paths of a step's directories to them, and warns of what they will still miss.
func (u *inputUpload) completeCheckout(ctx context.Context, step uploadStep) error {
	var dirs []pendingInput
	for i := range step.spec.Inputs {
		if p, local := u.pending[&step.spec.Inputs[i]]; local && p.to.Archive {
			dirs = append(dirs, p)
		}
	}
	hasEnvironment := func(p pendingInput) bool { return len(p.content.found.environments) > 0 }
	needsLinks := step.spec.Image == "" && slices.ContainsFunc(dirs, hasEnvironment) // an image has another Python
	if needsLinks {
		limits, err := u.clusterLimits(ctx)
		if err != nil {
			return err
		}
		if limits.Level >= checkoutLevel {
			addLinks(step.spec, dirs)
		}
	}
	for _, dir := range dirs {
		if needsLinks && hasEnvironment(dir) {
			u.warnOnce(step.environmentWarning(dir))
		}
		if dir.content.found.hasGitFile {
			u.warnOnce(step.worktreeWarning(dir, func(name string) bool { return u.provides(step.spec.Inputs, name) }))
		}
	}
	return nil
}

func (u *inputUpload) warnOnce(message string) {
	if message == "" || u.Warn == nil || u.warned[message] {
		return
	}
	if u.warned == nil {
		u.warned = map[string]bool{}
	}
	u.warned[message] = true
	u.Warn(message)
}

// localPaths returns the absolute paths under which programs may know a directory. A sandbox can have none of Windows.
func localPaths(dir string) []string {
	abs, _ := absolutePath(dir)
	resolved, _ := filepath.EvalSymlinks(abs)
	return slices.DeleteFunc(slices.Compact([]string{abs, resolved}), func(p string) bool { return !path.IsAbs(p) })
}

func addLinks(spec *TaskSpec, dirs []pendingInput) {
	wanted := map[string]string{}
	for _, dir := range dirs {
		for _, at := range localPaths(dir.content.local) {
			wanted[at] = dir.to.Name
		}
	}
	links := map[string]string{}
	maps.Copy(links, spec.Links) // specs may share it
	taken := slices.Concat(systemPaths, []string{"/etc", workDir}, slices.Collect(maps.Keys(links)), mountTargets(spec))
	for _, at := range slices.Sorted(maps.Keys(wanted)) { // a directory comes before those inside it
		overlaps := func(other string) bool { return blob.Within(at, other) || blob.Within(other, at) }
		isAboveOwn := slices.ContainsFunc(systemDirs, func(dir string) bool { return blob.Within(dir, at) })
		if len(links) < MaxLinks && at != "/" && !isAboveOwn && !slices.ContainsFunc(taken, overlaps) {
			links[at] = wanted[at]
			taken = append(taken, at)
		}
	}
	if len(links) > 0 {
		spec.Links = links
	}
}

// hasPath reports whether a task may have something at an absolute path, outside its working directory.
func (s uploadStep) hasPath(target string) bool {
	return withinAny(target, systemPaths) || s.isGiven(target)
}

// isGiven reports whether a path is in one of a task's mounts, volumes or links.
func (s uploadStep) isGiven(target string) bool {
	return withinAny(target, slices.AppendSeq(mountTargets(s.spec), maps.Keys(s.spec.Links)))
}

func withinAny(target string, dirs []string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return blob.Within(target, dir) })
}

// environmentWarning says why a directory's virtual environment will not work, or returns "".
func (s uploadStep) environmentWarning(dir pendingInput) string {
	local := dir.content.local
	isThere := func(at string) bool { return at == path.Join(workDir, dir.to.Name) || s.isGiven(at) }
	if paths := localPaths(local); len(paths) > 0 && !slices.ContainsFunc(paths, isThere) {
		return fmt.Sprintf("input %q: the task cannot have it at %s, so the scripts and editable installs of %s will not work, nor will its activation: run %s, or create the environment in the task",
			local, paths[0], dir.content.found.environments[0], path.Join(dir.to.Name, dir.content.found.environments[0], "bin/python"))
	}
	for _, env := range dir.content.found.environments {
		home := lineAfter(filepath.Join(local, env, venvConfig), "home =")
		if path.IsAbs(home) && !s.hasPath(path.Clean(home)) {
			return fmt.Sprintf("input %q: %s needs the Python in %s, which the task will not have: add that directory with --input or --mount, or list %s in %s",
				local, env, path.Dir(home), env, filepath.Join(local, IgnoreFile))
		}
	}
	return ""
}

// worktreeWarning says why git will not work in a directory, or returns "".
func (s uploadStep) worktreeWarning(dir pendingInput, provides func(string) bool) string {
	local := dir.content.local
	repository := lineAfter(filepath.Join(local, gitFile), "gitdir:")
	if repository == "" || s.hasPath(path.Clean(repository)) || s.linkWorks(path.Join(dir.to.Name, gitFile), repository, provides) {
		return ""
	}
	return fmt.Sprintf("input %q is a git worktree or submodule, and git will not work in the task, which lacks its repository %s: use a clone, or list %s in %s",
		local, repository, gitFile, filepath.Join(local, IgnoreFile))
}

// lineAfter returns the rest of a file's first line with a prefix, or "".
func lineAfter(file, prefix string) string {
	if info, err := os.Stat(file); err != nil || !info.Mode().IsRegular() {
		return ""
	}
	text, _ := textfile.ReadFile(file, 64<<10) // the upload reports what cannot be read
	for line := range strings.Lines(string(text)) {
		if rest, found := strings.CutPrefix(line, prefix); found {
			return strings.TrimSpace(rest)
		}
	}
	return ""
}
