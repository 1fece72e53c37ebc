package jobcmd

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
	"holdfast/client/atomicfile"
)

// maxDownloadRecords is for how many destinations the latest downloads are remembered.
const maxDownloadRecords = 1000

// downloadRecord says which files of a destination came from which step. It is in the user's
// cache. Losing it only keeps --replace from deleting them.
type downloadRecord struct {
	cache, destination string
	files              map[string]recordedFile // by their paths below the destination
}

type recordedFile struct {
	Step    string `json:"step"` // from stepIdentity; "" if several steps have the same file
	Size    int64  `json:"size"`
	ModTime int64  `json:"mtime_ns"`
}

// stepIdentity is the same for each run of a step.
func stepIdentity(j *client.Job, step string) string { return j.Name + "/" + step }

func describeFile(step string, info fs.FileInfo) recordedFile {
	return recordedFile{step, info.Size(), info.ModTime().UnixNano()}
}

// loadDownloadRecord returns an empty record if there is none, or if it is damaged.
func loadDownloadRecord(cache, destination string) *downloadRecord {
	r := &downloadRecord{cache: cache, destination: destination, files: map[string]recordedFile{}}
	text, err := os.ReadFile(r.path())
	var files map[string]recordedFile
	if err == nil && json.Unmarshal(text, &files) == nil {
		maps.Copy(r.files, files)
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
func (r *downloadRecord) add(step, dir, to string) {
	_ = fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return nil
		}
		info, err := entry.Info()
		if err != nil {
			return nil
		}
		key, file := r.key(filepath.Join(to, name)), describeFile(step, info)
		old := r.files[key]
		if old.Step != step && old == describeFile(old.Step, info) {
			file.Step = ""
		}
		r.files[key] = file
		return nil
	})
}

// isUnchanged reports whether a file is as a download of a step has left it.
func (r *downloadRecord) isUnchanged(identity, file string) bool {
	info, err := os.Lstat(file)
	return err == nil && r.files[r.key(file)] == describeFile(identity, info)
}

// isFromOtherStep reports whether a file came from a step of another name, in whichever job.
func (r *downloadRecord) isFromOtherStep(name, file string) bool {
	recorded, known := r.files[r.key(file)]
	return known && !strings.HasSuffix(recorded.Step, "/"+name)
}

// splitFiles divides a file or directory into what an earlier download has left, and the rest.
func splitFiles(start string, isDownloaded func(file string) bool) (downloaded, others []string) {
	_ = filepath.WalkDir(start, func(file string, entry fs.DirEntry, err error) error {
		if err == nil && (entry.IsDir() || isClutter(entry.Name())) {
			return nil
		}
		if err == nil && isDownloaded(file) {
			downloaded = append(downloaded, file)
		} else {
			others = append(others, file)
		}
		return nil
	})
	switch {
	case len(downloaded) == 0:
		return nil, []string{start}
	case len(others) == 0:
		return []string{start}, nil
	}
	return downloaded, others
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
