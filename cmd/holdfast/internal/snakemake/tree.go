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
)

const (
	// DefaultTreeBytes is how much content every job gets besides its inputs.
	DefaultTreeBytes = 256 << 20

	maxEntries = 100_000 // each job looks at them all, here and in its task
)

// credentialExtensions mark files that are sent only as declared inputs, like hidden ones.
var credentialExtensions = []string{".token", ".key", ".pem"}

// entry is a file, or a directory that is empty or withheld. Equal entries have equal content.
type entry struct {
	Name     string      `json:"name"`
	Size     int64       `json:"size,omitempty"`
	ModTime  int64       `json:"time,omitempty"` // in Unix nanoseconds; not of a directory
	Mode     fs.FileMode `json:"mode,omitempty"`
	Dir      bool        `json:"dir,omitempty"`
	Withheld bool        `json:"withheld,omitempty"`
}

func fileEntry(name string, info fs.FileInfo) entry {
	return entry{Name: name, Size: info.Size(), ModTime: info.ModTime().UnixNano(), Mode: info.Mode().Perm()}
}

// tree is what every job gets of the user's directories.
type tree struct {
	layout
	entries  map[string]entry
	dirTimes map[string]int64 // of the directories that were read
	partial  map[string]bool  // directories that lack some content

	elsewhere []string // names that the profile's own inputs and outputs take
	warn      func(string)
}

func newTree(l layout, elsewhere []string, warn func(string)) *tree {
	return &tree{
		layout: l, elsewhere: elsewhere, warn: warn,
		entries: map[string]entry{}, dirTimes: map[string]int64{}, partial: map[string]bool{},
	}
}

// add lists a directory. It follows links, and skips what vanishes: other jobs change the
// tree meanwhile.
func (t *tree) add(dir string) error {
	ignored, err := client.Ignored(dir)
	if err != nil {
		return err
	}
	info, err := os.Stat(dir)
	if err != nil {
		return err
	}
	top := t.name(dir)
	return t.addDir(top, []fs.FileInfo{info}, func(name string, isDir bool) bool {
		return ignored(strings.TrimPrefix(name, top+"/"), isDir)
	})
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

// addDir takes the directory's own information last in ancestors.
func (t *tree) addDir(dir string, ancestors []fs.FileInfo, ignored func(name string, isDir bool) bool) error {
	if _, done := t.dirTimes[dir]; done {
		return nil
	}
	children, err := os.ReadDir(t.file(dir))
	if err != nil {
		t.withhold(entry{Name: dir, Dir: true})
		return nil
	}
	delete(t.entries, dir) // a hidden directory that turns out to be one of the trees
	t.dirTimes[dir] = ancestors[len(ancestors)-1].ModTime().UnixNano()
	before := len(t.entries)
	for _, child := range children {
		if err := t.addChild(path.Join(dir, child.Name()), ancestors, ignored); err != nil {
			return err
		}
	}
	if len(t.entries) == before && dir != "." {
		t.entries[dir] = entry{Name: dir, Dir: true}
	}
	return nil
}

func (t *tree) addChild(name string, ancestors []fs.FileInfo, ignored func(name string, isDir bool) bool) error {
	if len(t.entries) >= maxEntries {
		return fmt.Errorf("the workflow's directory has over %d files, such as %s: list what jobs need not see in %s", maxEntries, t.file(name), client.IgnoreFile)
	}
	base := path.Base(name)
	info, err := os.Stat(t.file(name))
	if err != nil || base == ".snakemake" || strings.HasPrefix(base, ".holdfast-") {
		return nil
	}
	switch {
	case ignored(name, info.IsDir()) || withinAny(name, t.elsewhere):
		t.markPartial(name)
	case !blob.ValidName(name):
		t.warn(fmt.Sprintf("jobs cannot get %q because of its name: rename it, or list it in %s", name, client.IgnoreFile))
		t.markPartial(name)
	case info.IsDir() && isPrivate(base):
		if _, isTree := t.dirTimes[name]; !isTree {
			t.withhold(entry{Name: name, Dir: true})
		}
	case info.IsDir():
		loops := slices.ContainsFunc(ancestors, func(a fs.FileInfo) bool { return os.SameFile(a, info) })
		if !loops {
			return t.addDir(name, append(slices.Clip(ancestors), info), ignored)
		}
	case isPrivate(base) || isKeptFromOthers(info, ancestors[0]) || !info.Mode().IsRegular():
		t.withhold(fileEntry(name, info))
	default:
		t.entries[name] = fileEntry(name, info)
	}
	return nil
}

// isPrivate reports whether a name may hold credentials. Snakemake's marker gives a directory its time.
func isPrivate(base string) bool {
	hidden := strings.HasPrefix(base, ".") && base != ".snakemake_timestamp"
	return hidden || slices.Contains(credentialExtensions, path.Ext(base))
}

// isKeptFromOthers reports whether only its owner can read a file, as for a token. That
// means nothing if the same holds for the whole tree.
func isKeptFromOthers(file, top fs.FileInfo) bool {
	const othersRead = 0o044
	return file.Mode()&othersRead == 0 && top.Mode()&othersRead != 0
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
	return ok && !e.Withheld
}

// remove takes out what is below a directory that is sent by itself. Withheld entries can
// stay, because the task creates them only where nothing is.
func (t *tree) remove(dir string) {
	maps.DeleteFunc(t.entries, func(name string, e entry) bool { return !e.Withheld && blob.Within(name, dir) })
}

func withinAny(name string, dirs []string) bool {
	return slices.ContainsFunc(dirs, func(dir string) bool { return blob.Within(name, path.Clean(dir)) })
}
