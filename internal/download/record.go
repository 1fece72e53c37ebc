package download

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"holdfast/client"
	"holdfast/internal/atomicfile"
)

// maxDownloadRecords is for how many destinations the latest downloads are remembered.
const maxDownloadRecords = 1000

// downloadRecord says which files of a destination came from which job and step. It is in the user's
// cache. Without it, --replace deletes nothing, and other runs' files are told only by their names.
type downloadRecord struct {
	cache, destination string
	files              map[string]recordedFile // by their paths below the destination
}

type recordedFile struct {
	Step    string `json:"step"`             // from stepIdentity; "" if several steps have the same file
	Run     string `json:"run,omitempty"`    // from runIdentity
	Naming  string `json:"naming,omitempty"` // from taskNaming
	Size    int64  `json:"size"`
	ModTime int64  `json:"mtime_ns"`
}

// stepIdentity is the same for each run of a step.
func stepIdentity(j *client.Job, step string) string { return j.Name + "/" + step }

// runIdentity also tells apart the jobs of different clusters.
func runIdentity(j *client.Job) string { return fmt.Sprintf("%s@%d", j.ID, j.SubmittedAt.UnixNano()) }

// taskNaming says what names the directories of a step's tasks, or is "" if it is no array.
func taskNaming(s client.JobStep) string {
	if !s.Array {
		return ""
	}
	return "[" + strings.ToLower(strings.Join(s.Key, ",")) + "]" // empty for indexes
}

// isOf reports whether the file came from a step of some name, in whichever job.
func (f recordedFile) isOf(step string) bool { return strings.HasSuffix(f.Step, "/"+step) }

// describes reports whether a file is as its download has left it.
func (f recordedFile) describes(info fs.FileInfo) bool {
	return f.Size == info.Size() && f.ModTime == info.ModTime().UnixNano()
}

// loadDownloadRecord returns an empty record if there is none, or if it is damaged.
func loadDownloadRecord(cache, destination string) *downloadRecord {
	r := &downloadRecord{cache: cache, destination: destination, files: map[string]recordedFile{}}
	text, err := os.ReadFile(r.path())
	var files map[string]recordedFile
	if err == nil && json.Unmarshal(text, &files) == nil {
		maps.Copy(r.files, files)
		maps.DeleteFunc(r.files, func(name string, _ recordedFile) bool { return !filepath.IsLocal(name) })
	}
	return r
}

// path is empty without a cache, and until the destination exists.
func (r *downloadRecord) path() string {
	dir, err := filepath.Abs(r.destination)
	if err == nil {
		dir, err = filepath.EvalSymlinks(dir)
	}
	if err != nil || r.cache == "" {
		return ""
	}
	return filepath.Join(r.cache, fmt.Sprintf("%x.json", sha256.Sum256([]byte(dir))))
}

func (r *downloadRecord) key(file string) string {
	name, _ := filepath.Rel(r.destination, file) // it is below that
	return name
}

// add records the files of a directory, which are at to or about to be moved there.
func (r *downloadRecord) add(j *client.Job, step, dir, to string) {
	identity, run := stepIdentity(j, step), runIdentity(j)
	naming := ""
	if at := slices.IndexFunc(j.Steps, func(s client.JobStep) bool { return s.Name == step }); at >= 0 {
		naming = taskNaming(j.Steps[at])
	}
	_ = fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return nil
		}
		info, err := entry.Info()
		if err != nil {
			return nil
		}
		key, file := r.key(filepath.Join(to, name)), recordedFile{identity, run, naming, info.Size(), info.ModTime().UnixNano()}
		if old, known := r.files[key]; known && !old.isOf(step) && old.describes(info) {
			file.Step = ""
		}
		r.files[key] = file
		return nil
	})
}

func (r *downloadRecord) has(file string) bool {
	_, known := r.files[r.key(file)]
	return known
}

// isUnchanged reports whether a file is as and where a download has left it. One behind a link has been moved.
func (r *downloadRecord) isUnchanged(file string) bool {
	info, err := os.Lstat(file)
	if err != nil || !r.files[r.key(file)].describes(info) {
		return false
	}
	for dir := filepath.Dir(r.key(file)); dir != "."; dir = filepath.Dir(dir) {
		if info, err := os.Lstat(filepath.Join(r.destination, dir)); err != nil || !info.IsDir() {
			return false
		}
	}
	return true
}

// save leaves out the files that are gone.
func (r *downloadRecord) save() error {
	path := r.path()
	if path == "" || len(r.files) == 0 {
		return nil
	}
	maps.DeleteFunc(r.files, func(name string, _ recordedFile) bool {
		_, err := os.Lstat(filepath.Join(r.destination, name))
		return err != nil
	})
	text, err := json.Marshal(r.files)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(r.cache, 0o700); err != nil {
		return err
	}
	pruneDownloadRecords(r.cache, maxDownloadRecords)
	return atomicfile.WriteFile(path, text)
}

// pruneDownloadRecords removes the older half of a full cache.
func pruneDownloadRecords(cache string, most int) {
	entries, _ := os.ReadDir(cache)
	if len(entries) < most {
		return
	}
	written := map[string]time.Time{}
	for _, entry := range entries {
		if info, err := entry.Info(); err == nil {
			written[entry.Name()] = info.ModTime()
		}
	}
	names := slices.SortedFunc(maps.Keys(written), func(a, b string) int { return written[a].Compare(written[b]) })
	for _, name := range names[:len(names)/2] {
		_ = os.Remove(filepath.Join(cache, name)) // another download may have been quicker
	}
}
