package cli

import (
	"cmp"
	"crypto/sha256"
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

// An input's file that lies in an output comes back even if the task never touched it. The CLI
// records which versions it sent, so that such a file cannot replace a later one. Each uploaded
// input has its record beside the profiles, for the commands that download later.

// These bound all records together. The oldest go first.
const (
	maxSentRecords = 1000
	maxSentBytes   = 64 << 20
)

// fileVersion is a hash of a file's place, size and time, or of a link's place and target.
type fileVersion [12]byte

// SentFiles is a set of versions of local files.
type SentFiles map[fileVersion]bool

// versionAt describes a file as if it were at place, which is absolute and has no links in its parents.
func versionAt(place, file string, info fs.FileInfo) fileVersion {
	text := fmt.Sprintf("%s\x00%d %d", place, info.Size(), info.ModTime().UnixNano())
	if info.Mode().Type() == fs.ModeSymlink {
		target, _ := os.Readlink(file) // a link that has just gone matches nothing
		text = place + "\x00\x00" + target
	}
	sum := sha256.Sum256([]byte(text))
	return fileVersion(sum[:len(fileVersion{})])
}

// placeOf follows the links in a path's parents, so that a file has one place under all its names.
func placeOf(file string) (string, error) {
	abs, err := filepath.Abs(file)
	if err != nil {
		return "", err
	}
	dir, err := filepath.EvalSymlinks(filepath.Dir(abs))
	return filepath.Join(dir, filepath.Base(abs)), err
}

// Has reports whether a downloaded file is what was once sent from a local path.
func (s SentFiles) Has(local, downloaded string, info fs.FileInfo) bool {
	place, err := placeOf(local)
	return err == nil && s[versionAt(place, downloaded, info)]
}

// add adds a link also as its target, because it may come back as a copy of that.
func (s SentFiles) add(file string) {
	place, err := placeOf(file)
	if err != nil {
		return // the upload reports it
	}
	for _, stat := range []func(string) (fs.FileInfo, error){os.Lstat, os.Stat} {
		if info, err := stat(file); err == nil && !info.IsDir() {
			s[versionAt(place, file, info)] = true
		}
	}
}

// roundTrips returns the files of a local input that lie in some outputs. It skips what it cannot read.
func roundTrips(local, name string, outputs []string) SentFiles {
	var cleaned, tops []string
	for _, output := range outputs {
		top := path.Clean(output)
		cleaned = append(cleaned, top)
		for blob.IsPattern(top) {
			top = path.Dir(top)
		}
		tops = append(tops, top)
	}
	sent := SentFiles{}
	isOutput, err := blob.Matcher(cleaned...)
	if err != nil {
		return sent // the server refuses it
	}
	if info, err := os.Stat(local); err == nil && !info.IsDir() {
		if strings.HasSuffix(name, "/") {
			name += filepath.Base(local)
		}
		if isOutput(path.Clean(name)) {
			sent.add(local)
		}
		return sent
	}
	ignored, err := client.Ignored(local)
	if err != nil {
		return sent
	}
	var walk func(dir string)
	walk = func(dir string) {
		entries, _ := os.ReadDir(filepath.Join(local, dir))
		for _, entry := range entries {
			below := path.Join(dir, entry.Name())
			inTask := path.Join(name, below)
			isOnTheWay := slices.ContainsFunc(tops, func(top string) bool { return blob.Within(top, inTask) })
			isInside := slices.ContainsFunc(tops, func(top string) bool { return blob.Within(inTask, top) })
			if !isOnTheWay && !isInside || ignored(below, entry.IsDir()) {
				continue
			}
			if entry.IsDir() || isOnTheWay { // a download follows a link on the way to an output
				walk(below)
			}
			if !entry.IsDir() && isOutput(inTask) {
				sent.add(filepath.Join(local, below))
			}
		}
	}
	walk(".")
	return sent
}

// WatchRoundTrips is called before the specs' inputs are uploaded, with the start of their
// relative paths. The function that it returns is called afterwards, and writes the records.
func (a *App) WatchRoundTrips(dir string, specs []*client.TaskSpec) (done func()) {
	type use struct{ local, name, outputs string }
	seen := map[use]bool{} // many specs may share an input
	found := map[*client.Input]SentFiles{}
	for _, spec := range specs {
		for i, in := range spec.Inputs {
			if in.Path == "" || in.Declared || len(spec.Outputs) == 0 {
				continue
			}
			u := use{in.Path, cmp.Or(in.Name, in.DefaultName()), strings.Join(spec.Outputs, "\x00")}
			if !filepath.IsAbs(u.local) {
				u.local = filepath.Join(dir, u.local)
			}
			if !seen[u] {
				seen[u] = true
				found[&spec.Inputs[i]] = roundTrips(u.local, u.name, spec.Outputs)
			}
		}
	}
	return func() {
		recorded := false
		for in, sent := range found {
			if len(sent) > 0 && in.Blob != "" {
				a.recordSent(in.Blob, sent)
				recorded = true
			}
		}
		if recorded {
			trimSent(a.sentDir())
		}
	}
}

// sentDir is "" without a home directory.
func (a *App) sentDir() string {
	if a.ProfilesPath() == "" {
		return ""
	}
	return filepath.Join(filepath.Dir(a.ProfilesPath()), "sent")
}

// sentPath takes any text, because the digest may come from a server.
func (a *App) sentPath(digest string) string {
	return filepath.Join(a.sentDir(), fmt.Sprintf("%x", sha256.Sum256([]byte(digest))))
}

func (a *App) recordSent(digest string, sent SentFiles) {
	if a.sent == nil {
		a.sent = SentFiles{}
	}
	maps.Copy(a.sent, sent)
	if a.sentDir() == "" {
		return
	}
	a.readSent(digest, sent) // the same content may have gone to a task with other outputs
	var record []byte
	for version := range sent {
		record = append(record, version[:]...)
	}
	_ = WritePrivate(a.sentPath(digest), record) // this command's own download does without it
}

func (a *App) readSent(digest string, into SentFiles) {
	record, _ := os.ReadFile(a.sentPath(digest)) // most inputs have none
	for version := range slices.Chunk(record, len(fileVersion{})) {
		if len(version) == len(fileVersion{}) {
			into[fileVersion(version)] = true
		}
	}
}

func trimSent(dir string) {
	entries, _ := os.ReadDir(dir) // there may be none
	var records []fs.FileInfo
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil {
			records = append(records, info)
		}
	}
	slices.SortFunc(records, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })
	var total int64
	for i, record := range records {
		total += record.Size()
		if i >= maxSentRecords || total > maxSentBytes {
			_ = os.Remove(filepath.Join(dir, record.Name())) // the next upload tries again
		}
	}
}

// Sent returns the versions that this machine has sent with some uploaded inputs, as far as they lie in outputs.
func (a *App) Sent(inputs []client.Input) SentFiles {
	sent := SentFiles{}
	maps.Copy(sent, a.sent)
	for _, in := range inputs {
		if in.Blob != "" && a.sentDir() != "" {
			a.readSent(in.Blob, sent)
		}
	}
	return sent
}
