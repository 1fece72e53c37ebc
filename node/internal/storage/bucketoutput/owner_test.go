package bucketoutput

import (
	"bytes"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"holdfast/fsm"
	"holdfast/internal/bucket/buckettest"
	"holdfast/node/internal/framework/attempt"
)

func doing(command string) func(*fsm.Spec) {
	return func(spec *fsm.Spec) { spec.Command = []string{command} }
}

func into(url string, outputs ...string) func(*fsm.Spec) {
	return func(spec *fsm.Spec) { spec.OutputTo.URL, spec.Outputs = url, outputs }
}

// parts returns some files with the same content.
func parts(t *testing.T, count int, content string) *Files {
	contents := map[string]string{}
	for i := range count {
		contents[fmt.Sprint("d/", i)] = content
	}
	return filesOf(t, contents)
}

// publish uploads some files, ends their task, and returns its notes.
func (r *rig) publish(a *attempt.Attempt, files *Files) string {
	r.t.Helper()
	u := newUploader(a, fewTimes)
	must(u.upload(r.t.Context(), files))(r.t)
	must(r.apply(r.t.Context(), "test", fsm.CmdCancel, fsm.Cancel{Tasks: []fsm.TaskID{a.Key.Task}}))(r.t)
	return strings.Join(u.notes, "; ")
}

func (r *rig) refuse(refused func(*http.Request) bool) {
	r.on(func(w http.ResponseWriter, req *http.Request) bool {
		refuses := refused(req)
		if refuses {
			buckettest.Refuse(http.StatusForbidden, "AccessDenied")(w, req)
		}
		return refuses
	})
}

func TestManifestIsWithdrawnBeforeItsObjectsChange(t *testing.T) {
	t.Parallel()
	for _, mayDelete := range []bool{true, false} {
		r := newRig(t)
		r.publish(r.start(false), parts(t, 20, "old"))
		manifest, _ := r.bucket.Get("out/" + ManifestName)
		failingRerun := func(refused func(*http.Request) bool) {
			r.refuse(refused)
			a := r.start(false)
			if _, err := r.upload(a, parts(t, 20, "new")); err == nil {
				t.Fatal("the fault did not take effect")
			}
			r.end(a)
		}
		failingRerun(buckettest.IsPart)
		r.expect(ManifestName, string(manifest))

		var completions atomic.Int32
		failingRerun(func(req *http.Request) bool {
			if !buckettest.IsCompletion(req) {
				return !mayDelete && buckettest.IsDelete(req) && !buckettest.IsUploadStep(req)
			}
			if text, exists := r.bucket.Get("out/" + ManifestName); len(text) > 0 || exists == mayDelete {
				t.Errorf("an object changes under the manifest %.80q", text)
			}
			return completions.Add(1) > 5
		})
		r.intercept.Store(nil)
		r.publish(r.start(false), parts(t, 20, "old"))
		if text, _ := r.bucket.Get("out/" + ManifestName); bytes.Count(text, []byte("etag")) != 20 || completions.Load() <= 5 {
			t.Errorf("after %d completions and a whole run, the manifest is %q", completions.Load(), text)
		}
	}
}

func TestManifestsOfNestedDirectories(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	expect := func(want ...string) {
		t.Helper()
		if got := r.bucket.Keys(""); !slices.Equal(got, want) {
			t.Errorf("the bucket has %q, want %q", got, want)
		}
	}
	const outer, inner = "out/" + ManifestName, "out/d/" + ManifestName
	r.publish(r.start(false), parts(t, 1, "outer"))
	r.publish(r.start(false, into(testURL+"d/")), filesOf(t, map[string]string{"0": "inner"}))
	expect(inner, "out/d/0")
	r.publish(r.start(false), parts(t, 1, "outer"))
	expect(outer, "out/d/0")
	r.publish(r.start(false, into(testURL+"d/")), filesOf(t, map[string]string{"1": "inner"}))
	r.publish(r.start(false), parts(t, 1, "again"))
	expect(outer, inner, "out/d/0", "out/d/1")
}

func TestReplacingALeftoverKeepsTheManifestOfALaterTask(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.publish(r.start(false), filesOf(t, map[string]string{"d/leftover": "first"}))
	r.publish(r.start(false), filesOf(t, map[string]string{"result": "second"}))
	manifest, _ := r.bucket.Get("out/" + ManifestName)

	r.publish(r.start(false, into(testURL+"d/")), filesOf(t, map[string]string{"leftover": "third"}))
	r.expect("d/leftover", "third")
	r.expect(ManifestName, string(manifest))
}

func TestEarlierResultsAreNamed(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.bucket.Put("out/d/readme", []byte("the user's"))
	const left = `s3://lab/out/ also has earlier results, which its manifest does not list: "d/2" of task t2, "d/3"`
	for i, c := range []struct {
		command string
		parts   int
		want    string
	}{
		{"a", 4, ""}, {"a", 4, ""}, {"a", 2, left}, {"a", 2, left},
		{"b", 4, `its outputs have replaced other results in the bucket: "d/0" of task t4, "d/1", "d/2" and 1 more`},
	} {
		if got := r.publish(r.start(false, doing(c.command)), parts(t, c.parts, "x")); got != c.want {
			t.Errorf("run %d has the notes %q, want %q", i+1, got, c.want)
		}
	}
}

func TestResultsOfOtherWorkAreKept(t *testing.T) {
	t.Parallel()
	for want, change := range map[string]func(*fsm.Spec){
		"task t1, which did other work": doing("other"),
		"another namespace":             func(spec *fsm.Spec) { spec.Shape.Namespace = "team" },
	} {
		r := newRig(t)
		r.state.Must(fsm.CmdPutNamespace, fsm.PutNamespace{Name: "team"})
		manifest := must(r.upload(r.start(false), parts(t, 1, "first")))(t)
		if _, err := r.upload(r.start(false, change), parts(t, 2, "second")); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
		r.expect("d/0", "first")
		r.expect(ManifestName, string(manifest))
		r.publish(r.start(true, change), parts(t, 2, "third")) // the refused task does not hold the directory
		r.expect("d/0", "third")
	}
}

func TestWhichClaimsExcludeEachOther(t *testing.T) {
	t.Parallel()
	for i, c := range []struct {
		a, b func(*fsm.Spec)
		want bool
	}{
		{into(testURL, "a"), into(testURL, "b"), true},
		{into(testURL+"1/", "a"), into(testURL+"10/", "a"), false},
		{into(testURL, "all"), into(testURL+"1/", "a"), false},
		{into(testURL, "1/a"), into(testURL+"1/", "a"), true},
		{into(testURL+"1/", "a"), into(testURL, "*"), true},
		{into(testURL, ownPrefix+"outcome", "d/"), into(testURL, ownPrefix+"outcome", "d/"), false},
		{into(testURL, ownPrefix+"outcome", "d/"), into(testURL, "d/"), true},
	} {
		r := newRig(t)
		claim := func(a *attempt.Attempt) error {
			row := fsm.UploadBatch{Namespace: "default", Dir: a.Spec.OutputTo.URL, Task: a.Key.Task, Attempt: 1, Lane: fsm.ClaimLane, ID: "claim", Claim: claimOf(a.Spec)}
			return r.propose(t.Context(), fsm.CmdRecordUploads, fsm.RecordUploads{Batch: row})
		}
		first, second := r.start(false, c.a), r.start(false, c.b)
		must(0, claim(first))(t)
		if err := claim(second); (err != nil) != c.want {
			t.Errorf("case %d: %v", i, err)
		}
		r.end(first)
		must(0, claim(second))(t)
		r.end(second)
		must(0, r.abortAbandoned(t.Context()))(t)
		r.expectNothingUnfinished()
	}
}

func TestOverlappingTasksPublishInTurn(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	var mu sync.Mutex
	var writers []string
	r.on(func(_ http.ResponseWriter, req *http.Request) bool {
		mu.Lock()
		defer mu.Unlock()
		if buckettest.IsBeginning(req) {
			writers = append(writers, req.Header.Get("X-Amz-Meta-"+taskField))
		}
		return false
	})
	var tasks sync.WaitGroup
	for _, a := range []*attempt.Attempt{r.start(false), r.start(false), r.start(false)} {
		files := parts(t, 20, a.Key.Task.String())
		tasks.Go(func() {
			if _, err := r.upload(a, files); err != nil {
				t.Error(err)
			}
		})
	}
	tasks.Wait()
	turns := slices.Compact(writers)
	if len(turns) != 3 {
		t.Fatalf("the tasks wrote in the order %v", turns)
	}
	for i := range 20 {
		r.expect(fmt.Sprint("d/", i), turns[2])
	}
	r.expectNothingUnfinished()
}
