package snakemake

import (
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"holdfast/client/blob"
)

// A symbolic link is a link in the task too, so that its target keeps its name. The names
// of the tree's entries therefore lead through no link.

// outsideDir has the targets that are outside the workflow, under their absolute paths.
const outsideDir = stateDir + "/outside"

func isOutside(name string) bool { return blob.Within(name, outsideDir) }

// locate returns the name in /work of an absolute path that leads through no link.
func (t *tree) locate(file string) string {
	for i, real := range t.realTrees {
		if within(file, real) {
			return t.name(filepath.Join(t.trees[i], strings.TrimPrefix(file, real)))
		}
	}
	return path.Join(outsideDir, filepath.ToSlash(file))
}

// addLink lists name as a link, if it leads to another name, and returns where it leads.
// A link on the way to the profile's own inputs and outputs becomes a directory instead,
// because the node creates their parents.
func (t *tree) addLink(name string) (target string) {
	real, err := filepath.EvalSymlinks(t.file(name))
	if err != nil {
		return name
	}
	info, err := os.Lstat(t.file(name))
	if err != nil {
		return name
	}
	target = t.locate(real)
	leadsBack := isOutside(name) && !isOutside(target)
	isNeeded := slices.ContainsFunc(t.elsewhere, func(other string) bool {
		return blob.Within(path.Clean(other), name) || blob.Within(name, path.Clean(other))
	})
	if !isLink(info) && !leadsBack || isNeeded || !blob.ValidName(target) || t.leadsToTree(name) {
		return name
	}
	t.entries[name] = entry{Name: name, Link: target, ModTime: info.ModTime().UnixNano()}
	return target
}

func isLink(info os.FileInfo) bool { return info.Mode()&os.ModeSymlink != 0 }

// leadsToTree reports whether a name is one of the trees, or one of their parents.
func (t *tree) leadsToTree(name string) bool {
	return slices.ContainsFunc(t.trees, func(tree string) bool { return blob.Within(t.name(tree), name) })
}

// reach lists the links on the way to a name, even if they are private or ignored, and
// returns where it leads.
func (t *tree) reach(name string) string {
	if name == "." || name == outsideDir {
		return name
	}
	parent := t.reach(path.Dir(name))
	t.open(parent)
	name = path.Join(parent, path.Base(name))
	if _, isDir := t.dirTimes[name]; isDir {
		return name
	}
	if target := t.addLink(name); target != name {
		return t.reach(target)
	}
	return name
}

// open replaces a withheld directory with its withheld entries, as the task will have one of them.
func (t *tree) open(dir string) {
	if e := t.entries[dir]; !e.Dir || !e.Withheld {
		return
	}
	t.entries[dir] = entry{Name: dir, Dir: true}
	children, _ := os.ReadDir(t.file(dir)) // the needed entry reports an error
	for _, child := range children[:min(len(children), maxEntries)] {
		name := path.Join(dir, child.Name())
		if info, err := os.Stat(t.file(name)); err == nil && !t.lists(name) && blob.ValidName(name) {
			t.withhold(fileEntry(name, info))
		}
	}
}

// addTargets lists the targets of links that are not listed yet. They are outside the
// workflow, hidden or ignored, so they are withheld.
func (t *tree) addTargets() error {
	for i := 0; i < len(t.targets); i++ { // it grows meanwhile
		v := t.targets[i]
		v.name = t.reach(v.name)
		v.withheld = !isOutside(v.name) || !slices.Contains(t.codeDirs, t.file(v.name))
		if e := t.entries[v.name]; t.lists(v.name) && !(e.Dir && e.Withheld) {
			continue
		}
		if err := t.addEntry(v); err != nil {
			return err
		}
	}
	return nil
}

// reachAll is reach for a job's inputs. It adds the targets of the links in those
// directories that the tree provides.
func (t *tree) reachAll(names []string) (reached []string) {
	seen := map[string]bool{}
	for i := 0; i < len(names); i++ { // it grows meanwhile
		name := t.reach(names[i])
		if seen[name] {
			continue
		}
		seen[name] = true
		reached = append(reached, name)
		if _, isDir := t.dirTimes[name]; !isDir || !t.has(name) {
			continue
		}
		for _, e := range t.entries {
			if e.Link != "" && blob.Within(e.Name, name) && !blob.Within(name, e.Link) {
				names = append(names, e.Link)
			}
		}
	}
	return reached
}
