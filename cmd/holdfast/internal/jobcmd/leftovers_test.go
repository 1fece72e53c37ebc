package jobcmd

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/client"
	"holdfast/cmd/holdfast/internal/cli"
)

var taskTime = time.Unix(1e9, 0)

// twoSteps serves the tasks a[1], a[2] and r. Each has the files out/x and x.html, unless its outputs have expired.
func twoSteps(t *testing.T, declared string, expired []string, reused bool) http.Handler {
	var archive bytes.Buffer
	files := tar.NewWriter(&archive)
	for _, name := range []string{"out/x", "x.html"} {
		check(t, files.WriteHeader(&tar.Header{Name: name, Mode: 0o644, ModTime: taskTime}))
	}
	check(t, files.Close())
	mux := http.NewServeMux()
	respond := func(w http.ResponseWriter, body any) {
		w.Header().Set("Content-Type", "application/json")
		_ = json.NewEncoder(w).Encode(body)
	}
	outputs := &client.Blob{Digest: fmt.Sprintf("%x", sha256.Sum256(archive.Bytes())), Size: int64(archive.Len())}
	mux.HandleFunc("/v1/blobs/", func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write(archive.Bytes()) })
	mux.HandleFunc("/v1/downloads", func(w http.ResponseWriter, _ *http.Request) { respond(w, client.BlobContents{}) })
	mux.HandleFunc("/v1/tasks/", func(w http.ResponseWriter, _ *http.Request) {
		respond(w, client.Task{Spec: &client.TaskSpec{Outputs: []string{"out/", "*.html", declared}}})
	})
	mux.HandleFunc("/v1/jobs/j1/tasks", func(w http.ResponseWriter, r *http.Request) {
		var list client.JobTaskList
		for _, task := range []client.JobTask{{ID: "t1", Step: "a", Index: new(int64(1))}, {ID: "t2", Step: "a", Index: new(int64(2))}, {ID: "t3", Step: "r"}} {
			task.State, task.Reused = "succeeded", reused
			if !slices.Contains(expired, task.ID) {
				task.Outputs = outputs
			}
			if step := r.FormValue("step"); step == "" || step == task.Step {
				list.Tasks = append(list.Tasks, task)
			}
		}
		respond(w, list)
	})
	return mux
}

func TestDownloadsAmongOtherFiles(t *testing.T) {
	const mixed, alsoHas = "would be mixed", "also has"
	for name, c := range map[string]struct {
		downloaded, others              string // what is there: directories of this job's tasks, and other files
		recorded, otherStep, edited     string // among the others: from a download of this step or of another, and changed since
		options                         filesOptions
		expired                         string
		reused, anyOutput, inCurrentDir bool

		fails, says, deleted string
	}{
		"notes":                       {others: "a/1/notes a/plots/p.html r/notes r/x.html", says: alsoHas},
		"an index of a download":      {downloaded: "a/1", others: "a/1/out/x.idx", says: alsoHas},
		"another range of indexes":    {others: "a/3/x.html r/x.html", says: alsoHas},
		"another range, again":        {downloaded: "a/1 a/2", others: "a/3/x.html", says: alsoHas},
		"a longer array":              {others: "a/1/x.html a/3/x.html", fails: mixed},
		"a longer array, reused":      {downloaded: "a/1 a/2", others: "a/3/x.html", reused: true, fails: mixed},
		"an output of another run":    {others: "r/y.html", fails: mixed},
		"one in a directory":          {others: "a/1/out/x a/1/out/y", fails: mixed},
		"an expired step":             {expired: "t1 t2", says: "all its outputs have expired"},
		"one that was downloaded":     {expired: "t1 t2", downloaded: "a/1 a/2 r", says: "all its outputs have expired"},
		"one over another run":        {expired: "t1 t2", others: "a/1/x.html r/x.html", fails: mixed},
		"one with replace":            {expired: "t1 t2", others: "a/1/x.html", options: filesOptions{replace: true}, fails: "only copy"},
		"an expired task":             {expired: "t1", fails: "is incomplete"},
		"one step":                    {others: "y.html", options: filesOptions{step: "r"}, says: alsoHas},
		"one step, replaced":          {others: "notes out/y y.html", recorded: "out/y y.html", options: filesOptions{step: "r", replace: true}, deleted: "out/y y.html"},
		"the same, where one works":   {others: "out/y y.html", recorded: "out/y y.html", options: filesOptions{step: "r", replace: true}, inCurrentDir: true, deleted: "out/y", says: alsoHas},
		"the same, with the output *": {others: "notes", options: filesOptions{step: "r", replace: true}, anyOutput: true, says: alsoHas},
		"one array, replaced":         {others: "2024/notes 2024/x.html 3/x.html 4/x.html", recorded: "3/x.html", options: filesOptions{step: "a", replace: true}, deleted: "3/x.html", says: alsoHas},
		"the user's, beside a task's": {others: "1/out/d/y 1/raw/reads 1/y.html", options: filesOptions{step: "a", replace: true}, deleted: "1/out/d/y 1/y.html", says: alsoHas},
		"the same, with any output":   {others: "1/old 1/reads", recorded: "1/old", options: filesOptions{step: "a", replace: true}, anyOutput: true, deleted: "1/old", says: alsoHas},
		"another array's download":    {others: "1/bam 1/y.html", otherStep: "1/bam 1/y.html", options: filesOptions{step: "a", replace: true}, says: alsoHas},
		"the user's, like outputs":    {others: "notes.html out/notes", options: filesOptions{step: "r", replace: true}, says: alsoHas},
		"another step's download":     {others: "y.html z.html", recorded: "z.html", otherStep: "y.html z.html", options: filesOptions{step: "r", replace: true}, says: alsoHas},
		"an edited download":          {others: "out/d/y out/d/z", recorded: "out/d/y out/d/z", edited: "out/d/z", options: filesOptions{step: "r", replace: true}, deleted: "out/d/y", says: alsoHas},
	} {
		cl := serveOnSocket(t, twoSteps(t, map[bool]string{true: "*", false: "log"}[c.anyOutput], strings.Fields(c.expired), c.reused))
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			c.options.dir = dir
			if c.inCurrentDir {
				t.Chdir(dir)
			}
			create := func(name string, at time.Time) {
				name = filepath.Join(dir, name)
				check(t, os.MkdirAll(filepath.Dir(name), 0o755))
				check(t, os.WriteFile(name, nil, 0o644))
				check(t, os.Chtimes(name, at, at))
			}
			for task := range strings.FieldsSeq(c.downloaded) {
				create(task+"/out/x", taskTime)
				create(task+"/x.html", taskTime)
			}
			for name := range strings.FieldsSeq(c.others) {
				create(name, taskTime.Add(time.Hour))
			}
			cache := t.TempDir()
			record := loadDownloadRecord(filepath.Join(cache, "holdfast", "downloads"), dir)
			download := func(step, names string) {
				staged := t.TempDir()
				for name := range strings.FieldsSeq(names) {
					check(t, os.MkdirAll(filepath.Dir(filepath.Join(staged, name)), 0o755))
					check(t, os.Link(filepath.Join(dir, name), filepath.Join(staged, name)))
				}
				record.add("/"+step, staged, dir)
			}
			download("other", c.otherStep)
			download(c.options.step, c.recorded)
			check(t, record.save())
			for name := range strings.FieldsSeq(c.edited) {
				create(name, taskTime.Add(2*time.Hour))
			}
			before := listFiles(t, dir)
			var said strings.Builder
			a := &cli.App{Out: io.Discard, Err: &said, Env: func(name string) (string, bool) {
				value, set := map[string]string{"XDG_CACHE_HOME": cache}[name]
				return value, set
			}}
			j := &client.Job{ID: "j1", FinishedAt: &taskTime, Steps: []client.JobStep{
				{Name: "a", Array: true, HasOutputs: true, Tasks: client.JobCounts{Succeeded: 2}}, {Name: "r", HasOutputs: true, Tasks: client.JobCounts{Succeeded: 1}},
			}}
			got, err := jobFiles(t.Context(), a, cl, j, c.options)
			if (err != nil) != (c.fails != "") || !strings.Contains(fmt.Sprint(err), c.fails) || !strings.Contains(said.String(), c.says) {
				t.Errorf("error %v, after %q", err, said.String())
			}
			after := listFiles(t, dir)
			if c.fails == mixed && !slices.Equal(before, after) || err == nil && got.files == 0 {
				t.Errorf("%q became %q", before, after)
			}
			if deleted := slices.DeleteFunc(before, func(name string) bool { return slices.Contains(after, name) }); strings.Join(deleted, " ") != c.deleted {
				t.Errorf("deleted %q", deleted)
			}
		})
	}
}

func TestOldDownloadRecordsArePruned(t *testing.T) {
	cache := t.TempDir()
	for i, name := range []string{"d", "a", "c", "b"} {
		file, at := filepath.Join(cache, name), taskTime.Add(time.Duration(i)*time.Hour)
		check(t, os.WriteFile(file, nil, 0o600))
		check(t, os.Chtimes(file, at, at))
		pruneDownloadRecords(cache, 4)
	}
	if left := listFiles(t, cache); !slices.Equal(left, []string{"b", "c"}) {
		t.Errorf("%q are left", left)
	}
}

func listFiles(t *testing.T, dir string) (names []string) {
	check(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			names = append(names, name)
		}
		return err
	}))
	return names
}
