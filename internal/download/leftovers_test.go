package download

import (
	"archive/tar"
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/client"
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

// destination is a directory with the user's cache of downloads.
type destination struct {
	t          *testing.T
	dir, cache string
	later      time.Duration // between the tasks' files and those of earlier downloads
}

func (d destination) create(names string, at time.Time) {
	for name := range strings.FieldsSeq(names) {
		name = filepath.Join(d.dir, name)
		check(d.t, os.MkdirAll(filepath.Dir(name), 0o755))
		check(d.t, os.WriteFile(name, nil, 0o644))
		check(d.t, os.Chtimes(name, at, at))
	}
}

// downloaded creates files as a download of a job would. Without a step, the first directory names it.
func (d destination) downloaded(job, step, names string, key ...string) {
	d.create(names, taskTime.Add(d.later))
	record := loadDownloadRecord(d.cache, d.dir)
	for name := range strings.FieldsSeq(names) {
		staged := d.t.TempDir()
		check(d.t, os.MkdirAll(filepath.Dir(filepath.Join(staged, name)), 0o755))
		check(d.t, os.Link(filepath.Join(d.dir, name), filepath.Join(staged, name)))
		top, _, _ := strings.Cut(name, "/")
		s := client.JobStep{Name: cmp.Or(step, top), Array: cmp.Or(step, top) == "a", Key: key}
		record.add(&client.Job{ID: job, Steps: []client.JobStep{s}}, s.Name, staged, d.dir)
	}
	check(d.t, record.save())
}

func TestDownloadsAmongOtherFiles(t *testing.T) {
	const mixed, notOurs = "--replace to delete such files", "move such files away"
	replace, arrayOnly := Options{Replace: true}, Options{Step: "a"}
	replaceArray, replaceSingle := Options{Step: "a", Replace: true}, Options{Step: "r", Replace: true}
	for name, c := range map[string]struct {
		unrecorded                      string // directories with this job's files, which the record lacks
		earlier, part, own, otherStep   string // files from the downloads of two other jobs, of this one, and of another step
		others, edited                  string // the user's files, and their edits
		options                         Options
		expired, earlierKey             string
		reused, anyOutput, inCurrentDir bool
		sameFiles                       bool

		fails, deleted string
	}{
		"a withdrawn sample":              {earlier: "1/x.html 2/x.html 3/x.html", options: arrayOnly, fails: mixed},
		"the same, where one works":       {earlier: "1/x.html 3/x.html", options: arrayOnly, inCurrentDir: true, anyOutput: true, fails: mixed},
		"the same, below its step":        {earlier: "a/1/x.html a/3/x.html", fails: mixed},
		"the same, merged":                {earlier: "a/1/x.html a/3/x.html", options: Options{Merge: true}},
		"the same, replaced":              {earlier: "a/1/x.html a/3/out/x", others: "a/3/notes.md", options: replace, deleted: "a/3/out/x"},
		"the same, edited":                {earlier: "a/1/x.html a/3/x.html", edited: "a/3/x.html", options: replace, fails: notOurs},
		"a withdrawn file":                {earlier: "x.html out/y", options: Options{Step: "r"}, fails: mixed},
		"a file from before a retry":      {own: "a/1/y.html", fails: mixed},
		"a sample that a reuse withdrew":  {earlier: "a/1/x.html a/3/x.html", sameFiles: true, reused: true, fails: mixed},
		"a renamed step":                  {earlier: "a/1/x.html old/x.html", fails: mixed},
		"the same, deleted":               {earlier: "a/1/x.html old/x.html", others: "old/notes", options: replace, deleted: "old/x.html"},
		"a step of another job":           {earlier: "a/1/x.html", part: "qc/x.html", options: replace},
		"a run with another key":          {earlier: "liver/x.html", earlierKey: "sample", options: arrayOnly, fails: mixed},
		"another command with a key":      {earlier: "liver/bam", earlierKey: "sample", options: arrayOnly},
		"another part":                    {earlier: "3/x.html", options: arrayOnly},
		"another part, with its report":   {earlier: "a/3/x.html r/x.html"},
		"one part is done again":          {earlier: "1/x.html 2/x.html", part: "3/x.html", options: arrayOnly},
		"another part, replaced":          {earlier: "3/x.html", others: "2024/x.html", options: replaceArray, deleted: "3/x.html"},
		"another command's outputs":       {earlier: "1/bam 3/bam", options: replaceArray},
		"another step's download":         {otherStep: "1/y.html 3/x.html", options: replaceArray},
		"another task's, where one works": {earlier: "y.html", options: replaceSingle, inCurrentDir: true},
		"the same, elsewhere":             {earlier: "out/y y.html", others: "notes.html out/notes", options: replaceSingle, deleted: "out/y y.html"},
		"notes":                           {earlier: "a/1/x.html", others: "a/1/notes.md a/1/out/notes.md a/plots/p.html r/notes.html", options: replace},
		"notes, with the output *":        {earlier: "1/old 1/x.html", others: "1/notes.md notes.md", options: replaceArray, anyOutput: true, deleted: "1/old"},
		"the user's, beside a task's":     {others: "1/raw/reads", options: replaceArray},
		"a step that has expired":         {expired: "t1 t2", fails: "all outputs of step a have expired"},
		"the step beside it":              {expired: "t1 t2", options: Options{Step: "r"}},
		"one that was downloaded":         {expired: "t1 t2", own: "a/1/x.html r/x.html", fails: "all outputs of step a have expired"},
		"one over another run":            {expired: "t1 t2", earlier: "a/1/x.html r/x.html", fails: mixed},
		"one with replace":                {expired: "t1 t2", earlier: "a/1/x.html", options: replace, fails: "only copy"},
		"an expired task":                 {expired: "t1", fails: "is incomplete"},

		"no record: notes":            {others: "a/1/notes a/plots/p.html r/notes r/x.html", options: replace},
		"no record: an index":         {unrecorded: "a/1", others: "a/1/out/x.idx"},
		"no record: another part":     {unrecorded: "a/1 a/2", others: "a/3/x.html r/x.html"},
		"no record: a longer array":   {others: "1/x.html 3/x.html", options: arrayOnly, fails: notOurs},
		"no record: the same, reused": {unrecorded: "a/1 a/2", others: "a/3/x.html", reused: true, fails: notOurs},
		"no record: another output":   {others: "a/1/out/x a/1/out/y", options: replace, fails: notOurs},
		"no record: an expired step":  {expired: "t1 t2", others: "a/1/x.html r/x.html", fails: notOurs},
	} {
		cl := serveOnSocket(t, twoSteps(t, map[bool]string{true: "*", false: "log"}[c.anyOutput], strings.Fields(c.expired), c.reused))
		t.Run(name, func(t *testing.T) {
			d := destination{t, t.TempDir(), t.TempDir(), time.Hour}
			c.options.Dir = d.dir
			if c.sameFiles {
				d.later = 0
			}
			if c.inCurrentDir {
				t.Chdir(d.dir)
				c.options.Dir = "."
			}
			for task := range strings.FieldsSeq(c.unrecorded) {
				d.create(task+"/out/x "+task+"/x.html", taskTime)
			}
			d.downloaded("j7", c.options.Step, c.earlier, strings.Fields(c.earlierKey)...)
			d.downloaded("j8", c.options.Step, c.part)
			d.downloaded("j1", c.options.Step, c.own)
			d.downloaded("j9", "other", c.otherStep)
			d.create(c.others+" "+c.edited, taskTime.Add(2*time.Hour))
			before := listFiles(t, d.dir)
			j := &client.Job{ID: "j1", FinishedAt: &taskTime, Steps: []client.JobStep{
				{Name: "a", Array: true, HasOutputs: true, Tasks: client.JobCounts{Total: 2, Succeeded: 2}}, {Name: "r", HasOutputs: true, Tasks: client.JobCounts{Total: 1, Succeeded: 1}},
			}}
			got, err := runJob(t, cl, j, c.options, d.cache)
			if (err != nil) != (c.fails != "") || !strings.Contains(fmt.Sprint(err), c.fails) || got.RecordErr != nil {
				t.Errorf("error %v, with %+v", err, got)
			}
			if len(got.Deleted) != len(strings.Fields(c.deleted)) {
				t.Errorf("it reports the deletion of %q", got.Deleted)
			}
			after := listFiles(t, d.dir)
			if refused := c.fails == mixed || c.fails == notOurs; refused && !slices.Equal(before, after) || err == nil && got.Files == 0 {
				t.Errorf("%q became %q", before, after)
			}
			if deleted := slices.DeleteFunc(before, func(name string) bool { return slices.Contains(after, name) }); strings.Join(deleted, " ") != c.deleted {
				t.Errorf("deleted %q", deleted)
			}
		})
	}
}

func TestADownloadBehindALinkIsTheUsers(t *testing.T) {
	d := destination{t, t.TempDir(), t.TempDir(), time.Hour}
	d.downloaded("j7", "a", "1/x 2/x")
	moved := filepath.Join(t.TempDir(), "archive")
	check(t, os.Rename(filepath.Join(d.dir, "2"), moved))
	check(t, os.Symlink(moved, filepath.Join(d.dir, "2")))
	record := loadDownloadRecord(d.cache, d.dir)
	if inPlace, linked := record.isUnchanged(filepath.Join(d.dir, "1/x")), record.isUnchanged(filepath.Join(d.dir, "2/x")); !inPlace || linked {
		t.Errorf("unchanged in place: %t; behind a link: %t", inPlace, linked)
	}
}

func TestAnEditThatKeepsTheTimeIsSeen(t *testing.T) {
	d := destination{t, t.TempDir(), t.TempDir(), 0}
	d.downloaded("j7", "a", "1/x")
	file := filepath.Join(d.dir, "1/x")
	check(t, os.WriteFile(file, []byte("mine"), 0o644))
	check(t, os.Chtimes(file, taskTime, taskTime))
	if loadDownloadRecord(d.cache, d.dir).isUnchanged(file) {
		t.Error("--replace would delete it")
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
