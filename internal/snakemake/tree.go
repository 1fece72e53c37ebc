package snakemake

import (
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/internal/private"
)

const (
	// DefaultTreeBytes is how much content every job gets besides its inputs.
	DefaultTreeBytes = 256 << 20

	maxEntries = 100_000 // each job looks at them all, here and in its task
)

// entry is a file, a link, or a directory that is empty or withheld. Equal entries have equal content.
type entry struct {
	Name     string      `json:"name"`
	Size     int64       `json:"size,omitempty"`
	ModTime  int64       `json:"time,omitempty"` // in Unix nanoseconds; not of a directory
	Mode     fs.FileMode `json:"mode,omitempty"`
	Dir      bool        `json:"dir,omitempty"`
	Link     string      `json:"link,omitempty"` // the name of its target
	Withheld bool        `json:"withheld,omitempty"`
}

func fileEntry(name string, info fs.FileInfo) entry {
	if info.IsDir() {
		return entry{Name: name, Dir: true}
	}
	return entry{Name: name, Size: info.Size(), ModTime: info.ModTime().UnixNano(), Mode: info.Mode().Perm()}
}

// tree is what every job gets of the user's directories.
type tree struct {
	layout
	entries  map[string]entry
	dirTimes map[string]int64 // of the directories that were read
	partial  map[string]bool  // directories that lack some content

	targets []visit // of the links that were found

	realTrees []string // the trees' paths without links
	codeDirs  []string // likewise, the Snakefile's directory, which is sent wherever it is
	elsewhere []string // names that the profile's own inputs and outputs take
	warn      func(string)
}

// visit is a name to list, with what it inherits from the directories above it.
type visit struct {
	name     string
	route    string // the path from the top of its tree, which may lead through links
	withheld bool
	ignored  func(route string, isDir bool) bool
	private  private.Rule
}

// listTree lists the layout's trees. It skips what vanishes: other jobs change them meanwhile.
func listTree(l layout, snakefiles, elsewhere []string, warn func(string)) (*tree, error) {
	t := &tree{
		layout: l, elsewhere: elsewhere, warn: warn,
		entries: map[string]entry{}, dirTimes: map[string]int64{}, partial: map[string]bool{},
	}
	for _, dir := range l.trees {
		real, err := filepath.EvalSymlinks(dir)
		if err != nil {
			return nil, err
		}
		t.realTrees = append(t.realTrees, real)
	}
	for _, file := range snakefiles {
		if real, err := filepath.EvalSymlinks(filepath.Dir(file)); err == nil {
			t.codeDirs = append(t.codeDirs, real)
		}
	}
	for _, dir := range l.trees {
		ignored, err := client.Ignored(dir)
		if err != nil {
			return nil, err
		}
		rule := private.Beside(append([]string{dir}, snakefiles...)...)
		if err := t.addDir(visit{name: t.name(dir), ignored: ignored, private: rule}); err != nil {
			return nil, err
		}
	}
	return t, t.addTargets()
}

// addMetadata lists Snakemake's records of finished jobs. By their checksums it knows that
// an input which was only touched is unchanged.
func (t *tree) addMetadata(dir string) error {
	// Without this directory, version 7 takes the records for those of an older version.
	incomplete := t.name(filepath.Join(dir, "incomplete"))
	t.entries[incomplete] = entry{Name: incomplete, Dir: true}
	return filepath.WalkDir(filepath.Join(dir, "metadata"), func(file string, found fs.DirEntry, err error) error {
		if err != nil || !found.Type().IsRegular() {
			return nil // Snakemake removes records meanwhile
		}
		if info, err := found.Info(); err == nil && !strings.HasPrefix(found.Name(), ".") {
			t.entries[t.name(file)] = fileEntry(t.name(file), info)
		}
		return nil
	})
}

func (t *tree) addDir(dir visit) error {
	if _, done := t.dirTimes[dir.name]; done {
		return nil
	}
	info, statErr := os.Stat(t.file(dir.name))
	children, err := os.ReadDir(t.file(dir.name))
	if err != nil || statErr != nil {
		t.withhold(entry{Name: dir.name, Dir: true})
		return nil
	}
	delete(t.entries, dir.name) // a hidden directory that turns out to be one of the trees
	t.dirTimes[dir.name] = info.ModTime().UnixNano()
	before := len(t.entries)
	for _, child := range children {
		v := dir
		v.name = path.Join(dir.name, child.Name())
		v.route = path.Join(dir.route, child.Name())
		if err := t.addEntry(v); err != nil {
			return err
		}
	}
	if len(t.entries) == before && dir.name != "." {
		t.entries[dir.name] = entry{Name: dir.name, Dir: true}
	}
	return nil
}

func (t *tree) addEntry(v visit) error {
	if len(t.entries) >= maxEntries {
		return fmt.Errorf("the workflow's directory has over %d files, such as %s: list what jobs need not see in %s", maxEntries, v.route, client.IgnoreFile)
	}
	base := path.Base(v.route)
	info, err := os.Lstat(t.file(v.name))
	linked := err == nil && isLink(info)
	if linked {
		info, err = os.Stat(t.file(v.name))
	}
	if err != nil || base == ".snakemake" || strings.HasPrefix(base, ".holdfast-") {
		return nil
	}
	// Other uploads ignore .env by default. Here a job must notice that it lacks the file.
	ignored := v.route != ".env" && v.ignored(v.route, info.IsDir())
	switch {
	case ignored || withinAny(v.name, t.elsewhere):
		t.markPartial(v.name)
	case !blob.ValidName(v.name):
		t.warn(fmt.Sprintf("because of its name, %q reaches only the jobs that have its directory as an input: rename it, or list it in %s", v.route, client.IgnoreFile))
		t.markPartial(v.name)
	case slices.Contains(t.trees, t.file(v.name)) && !isOutside(v.name) && (v.withheld || v.private.Matches(info)):
		return nil // the user chose it, so it is listed by itself
	case private.Name(base):
		t.withhold(fileEntry(v.name, info))
	case linked || isOutside(v.name) && info.IsDir():
		return t.follow(v, info, linked)
	default:
		return t.addContent(v, info)
	}
	return nil
}

// follow lists what may lead to another name.
func (t *tree) follow(v visit, info fs.FileInfo, linked bool) error {
	target := t.addLink(v.name)
	if target == v.name {
		v.withheld = v.withheld || linked
		return t.addContent(v, info)
	}
	v.name = target
	t.targets = append(t.targets, v)
	return nil
}

func (t *tree) addContent(v visit, info fs.FileInfo) error {
	v.withheld = v.withheld || v.private.Matches(info)
	switch {
	case info.IsDir():
		return t.addDir(v)
	case v.withheld || !info.Mode().IsRegular():
		t.withhold(fileEntry(v.name, info))
	default:
		t.entries[v.name] = fileEntry(v.name, info)
	}
	return nil
}

// lists reports whether a name is in the tree, with or without its content.
func (t *tree) lists(name string) bool {
	_, isEntry := t.entries[name]
	_, isDir := t.dirTimes[name]
	return isEntry || isDir
}

func (t *tree) withhold(e entry) {
	e.Withheld = true
	t.entries[e.Name] = e
	t.markPartial(e.Name)
}

func (t *tree) markPartial(name string) {
	for name != "." {
		name = path.Dir(name)
		t.partial[name] = true
	}
}

// limit withholds the largest files, until the others have at most maxBytes.
func (t *tree) limit(maxBytes int64) {
	bySize := slices.SortedFunc(maps.Values(t.entries), func(a, b entry) int {
		return cmp.Or(cmp.Compare(a.Size, b.Size), cmp.Compare(a.Name, b.Name))
	})
	var total int64
	for _, e := range bySize {
		if e.Withheld {
			continue
		}
		total += e.Size
		if total > maxBytes {
			t.withhold(e)
		}
	}
}

// has reports whether a file or directory is in the tree with all its content.
func (t *tree) has(name string) bool {
	if _, isDir := t.dirTimes[name]; isDir {
		return !t.partial[name]
	}
	e, ok := t.entries[name]
	return ok && !e.Withheld && !t.partial[name]
}

// remove takes out what is below a directory that is sent by itself. Withheld entries can
// stay, because the task creates them only where nothing is.
func (t *tree) remove(dir string) {
	maps.DeleteFunc(t.entries, func(name string, e entry) bool { return !e.Withheld && blob.Within(name, dir) })
}

func withinAny(name string, dirs []string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return blob.Within(name, path.Clean(dir)) })
}
