package bucketoutput

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"holdfast/fsm"
	s3 "holdfast/internal/bucket"
	"holdfast/internal/bucket/buckettest"
)

func TestEveryFileBecomesAnObject(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	contents := map[string]string{"empty": "", "a b+c%20&<ü>?#": "odd", `d/back\slash`: "b", "large": strings.Repeat("0123456789", minPartBytes/10+1)}
	for i := range 2 * fsm.MaxBatchUploads {
		contents[fmt.Sprint("many/", i)] = fmt.Sprint(i)
	}
	dir := writeFiles(t, contents)
	in := func(name string) string { return filepath.Join(dir, name) }
	must(0, errors.Join(os.Link(in("many/1"), in("hard")), os.Symlink("/work/many/2", in("soft")), os.Symlink("many", in("latest")),
		os.Symlink("/etc/passwd", in("outside")), os.Mkdir(in("hollow"), 0o755), os.WriteFile(in(ManifestName), []byte("an input"), 0o644)))(t)
	contents["hard"], contents["soft"] = "1", "2"

	var last atomic.Pointer[string]
	r.on(func(_ http.ResponseWriter, req *http.Request) bool {
		if buckettest.IsCompletion(req) {
			last.Store(&req.URL.Path)
		}
		if signed := req.URL.Query().Has("X-Amz-Signature"); signed != buckettest.IsPart(req) {
			t.Errorf("%s %s: the worker sends the parts, and nothing else", req.Method, req.URL.Path)
		}
		return false
	})
	files := must(collect(t, dir, 1<<30, "."))(t)
	manifest := must(r.upload(r.start(false), files))(t)
	contents[ManifestName] = string(manifest)
	for name, content := range contents {
		r.expect(name, content)
	}
	if keys := r.bucket.Keys(""); len(keys) != len(contents) || *last.Load() != "/lab/out/"+ManifestName {
		t.Errorf("%d objects for %d files, and the last was %s", len(keys), len(contents), *last.Load())
	}
	if !strings.Contains(string(manifest), `{"name":"hollow","type":"directory"`) || !strings.Contains(files.Note(), `"latest"`) {
		t.Errorf("the note is %q, and the manifest begins %.300s", files.Note(), manifest)
	}
	r.expectNothingUnfinished()
}

func TestObjectsOfOthersNeedTheFlag(t *testing.T) {
	t.Parallel()
	for _, count := range []int{1, 2 * fewNames} { // looked up, and listed
		r := newRig(t)
		outputs := func(content string) *Files {
			contents := map[string]string{"z": content}
			for i := range count {
				contents[fmt.Sprint(i)] = content
			}
			return filesOf(t, contents)
		}
		must(r.upload(r.start(false), outputs("first")))(t)
		must(r.upload(r.start(false), outputs("second")))(t)
		r.expect("z", "second")

		r.bucket.Put("out/z", []byte("the user's"))
		if _, err := r.upload(r.start(false), outputs("third")); err == nil || !strings.Contains(err.Error(), `"s3://lab/out/z" exists`) {
			t.Errorf("without the flag: %v", err)
		}
		r.expect("z", "the user's")
		r.expect("0", "second")
		must(r.upload(r.start(true), outputs("fourth")))(t)
		r.expect("z", "fourth")
		r.expectNothingUnfinished()
	}
}

func TestObjectThatAppearsMeanwhileIsKept(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.on(func(_ http.ResponseWriter, req *http.Request) bool {
		if buckettest.IsPart(req) {
			r.bucket.Put("out/a", []byte("the user's"))
		}
		return false
	})
	a := r.start(false)
	if _, err := r.upload(a, filesOf(t, map[string]string{"a": "new"})); err == nil || !strings.Contains(err.Error(), "--overwrite") {
		t.Errorf("got %v", err)
	}
	r.expect("a", "the user's")
	r.end(a)
	must(0, r.abortAbandoned(t.Context()))(t)
	r.expectNothingUnfinished()
}

func TestCopyOfAResultIsTheUsers(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	must(r.upload(r.start(false), filesOf(t, map[string]string{"a": "first"})))(t)
	r.bucket.SecretKey = ""                                    // the requests are changed on their way
	r.on(func(_ http.ResponseWriter, req *http.Request) bool { // as if it had been copied with its metadata
		req.URL.Path = strings.Replace(req.URL.Path, "out/copy", "out/a", 1)
		return false
	})
	if _, err := r.upload(r.start(false), filesOf(t, map[string]string{"copy": "second"})); err == nil || !strings.Contains(err.Error(), "--overwrite") {
		t.Errorf("got %v", err)
	}
}

// A server has authorized a completion, and stalls until a successor has written its result.
// guards P2
func TestStalledCompletionCannotOverwrite(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	var once atomic.Bool
	stalled, resume, result := make(chan struct{}), make(chan struct{}), make(chan error, 1)
	r.on(func(_ http.ResponseWriter, req *http.Request) bool {
		if buckettest.IsCompletion(req) && once.CompareAndSwap(false, true) {
			close(stalled)
			<-resume
		}
		return false
	})
	replaced, stale := r.start(false), filesOf(t, map[string]string{"a": "stale"})
	go func() {
		_, err := r.upload(replaced, stale)
		result <- err
	}()
	<-stalled
	r.end(replaced)
	_, err := r.upload(r.start(false), filesOf(t, map[string]string{"a": "fresh"}))
	close(resume)
	if late := <-result; err != nil || late == nil {
		t.Errorf("the successor: %v; the replaced attempt: %v", err, late)
	}
	r.expect("a", "fresh")
	r.expectNothingUnfinished()
}

// guards P2
func TestReplacedAttemptCompletesNothing(t *testing.T) {
	t.Parallel()
	for _, step := range []func(*http.Request) bool{buckettest.IsBeginning, buckettest.IsPart} {
		r := newRig(t)
		a := r.start(false)
		r.on(func(_ http.ResponseWriter, req *http.Request) bool {
			if step(req) {
				r.end(a)
			}
			return false
		})
		if _, err := r.upload(a, filesOf(t, map[string]string{"a": "stale"})); err == nil || len(r.bucket.Keys("")) > 0 {
			t.Errorf("%v, with the objects %q", err, r.bucket.Keys(""))
		}
		must(0, r.abortAbandoned(t.Context()))(t)
		r.expectNothingUnfinished()
	}
}

func TestFaultsOfSingleRequests(t *testing.T) {
	t.Parallel()
	type fault struct {
		of      func(*http.Request) bool
		times   int32
		respond func(*rig, http.ResponseWriter, *http.Request)
	}
	loseResponse := func(r *rig, _ http.ResponseWriter, req *http.Request) {
		r.bucket.ServeHTTP(httptest.NewRecorder(), req)
		panic(http.ErrAbortHandler)
	}
	refuse := func(status int, code string) func(*rig, http.ResponseWriter, *http.Request) {
		return func(_ *rig, w http.ResponseWriter, req *http.Request) { buckettest.Refuse(status, code)(w, req) }
	}
	for name, f := range map[string]fault{
		"the response to a beginning is lost":  {buckettest.IsBeginning, 1, loseResponse},
		"all tries of a beginning are lost":    {buckettest.IsBeginning, 3, loseResponse},
		"the response to a part is lost":       {buckettest.IsPart, 1, loseResponse},
		"the response to a completion is lost": {buckettest.IsCompletion, 1, loseResponse},
		"a completion has an error with 200":   {buckettest.IsCompletion, 3, refuse(http.StatusOK, "InternalError")},
		"a link has expired":                   {buckettest.IsPart, 1, refuse(http.StatusForbidden, "AccessDenied")},
		"a part is throttled":                  {buckettest.IsPart, 2, refuse(http.StatusServiceUnavailable, "SlowDown")},
		"a lifecycle rule aborts the upload": {buckettest.IsPart, 1, func(r *rig, w http.ResponseWriter, req *http.Request) {
			r.bucket.AbortAll()
			r.bucket.ServeHTTP(w, req)
		}},
		"a part is damaged on the way": {buckettest.IsPart, 1, func(r *rig, w http.ResponseWriter, req *http.Request) {
			req.Body = io.NopCloser(strings.NewReader("damaged"))
			r.bucket.ServeHTTP(w, req)
		}},
		"HEAD hides a missing key": {func(req *http.Request) bool { return req.Method == http.MethodHead }, 2, refuse(http.StatusForbidden, "AccessDenied")},
		"a response has no end": {buckettest.IsCompletion, 1, func(_ *rig, w http.ResponseWriter, _ *http.Request) {
			for range 1 << 14 {
				if _, err := w.Write(make([]byte, 64<<10)); err != nil {
					return
				}
			}
			t.Error("a server has read a response of 1 GiB")
		}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := newRig(t)
			var met atomic.Int32
			r.on(func(w http.ResponseWriter, req *http.Request) bool {
				takesEffect := f.of(req) && met.Add(1) <= f.times
				if takesEffect {
					f.respond(r, w, req)
				}
				return takesEffect
			})
			must(r.upload(r.start(false), filesOf(t, map[string]string{"a": "content"})))(t)
			if met.Load() < f.times {
				t.Error("the fault did not take effect")
			}
			r.expect("a", "content")
			r.expectNothingUnfinished()
		})
	}
}

func TestLeaderAbortsOnlyWhatIsAbandoned(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	begin := func(name string) (end func()) {
		a := r.start(false)
		must(call(t.Context(), a, beginStep, beginRequest{Names: []string{name}}))(t)
		return func() { r.end(a) }
	}
	endRunning, endOther := begin("running"), begin("ended")
	endOther()
	r.on(func(w http.ResponseWriter, req *http.Request) bool {
		buckettest.Refuse(http.StatusForbidden, "ExpiredToken")(w, req)
		return true
	})
	if err := r.abortAbandoned(t.Context()); err == nil || !strings.Contains(err.Error(), `"s3.lab"`) || fsm.UploadBatches.Len(r.state) != 2 {
		t.Errorf("with an expired key: %v", err)
	}
	r.intercept.Store(nil)
	must(0, r.abortAbandoned(t.Context()))(t)
	if left := r.bucket.Unfinished(); !slices.Equal(left, []string{"out/running"}) {
		t.Errorf("unfinished: %q", left)
	}

	endRunning()
	r.keyGone.Store(true)
	must(0, r.abortAbandoned(t.Context()))(t)
	if fsm.UploadBatches.Len(r.state) > 0 {
		t.Error("a batch without a key would keep its namespace from being deleted")
	}
}

func TestWorkerStaysInItsDirectory(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a := r.start(false)
	for _, name := range []string{"../x", "/x", "a//b", "", ".", "a/", `o/..\..\b\raw`, `..\x`, `a\`, "%2e%2E/x", "..%2Fx", "..%5cx", ".. /x"} {
		if _, err := call(t.Context(), a, beginStep, beginRequest{Names: []string{name}}); err == nil {
			t.Errorf("began an upload to %q", name)
		}
	}
	began := must(call(t.Context(), a, beginStep, beginRequest{Names: []string{"a"}}))(t)
	ref := batchRef{ID: began.ID}
	if _, err := call(t.Context(), r.start(false), signStep, signRequest{Batch: ref, Part: 1}); err == nil {
		t.Error("another task got a link to the upload")
	}
	if _, err := call(t.Context(), a, signStep, signRequest{Batch: ref, Upload: 1, Part: 1}); err == nil {
		t.Error("got a link beyond the batch")
	}
}

func TestUnfitOutputsChangeNothing(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	for name, want := range map[string]string{"z\xff": "not UTF-8", "z\n": "control character", strings.Repeat("z23456789/", 102) + "z": "more than 1024 bytes"} {
		if _, err := r.upload(r.start(false), filesOf(t, map[string]string{"a": "", name: ""})); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.20q: %v", name, err)
		}
	}
	if _, err := r.upload(r.start(false), filesOf(t, map[string]string{"a/b": "", `a\b`: ""})); err == nil || !strings.Contains(err.Error(), "one object") {
		t.Errorf("two spellings of a name: %v", err)
	}
	if r.bucket.Len() > 0 {
		t.Errorf("the bucket has %q", r.bucket.Keys(""))
	}
	dir := writeFiles(t, map[string]string{"hole": ""})
	must(0, os.Truncate(filepath.Join(dir, "hole"), 1<<30))(t)
	if _, err := collect(t, dir, 1<<20, "hole"); err == nil || !strings.Contains(err.Error(), "holes") {
		t.Errorf("a hole of 1 GiB in a directory of 1 MiB: %v", err)
	}
}

func TestPartsFitTheLargestObject(t *testing.T) {
	for _, size := range []int64{0, minPartBytes * s3.MaxParts, minPartBytes*s3.MaxParts + 1, 5 << 40} {
		if step := partBytes(size); step < minPartBytes || step > 5<<30 || (size+step-1)/step > s3.MaxParts {
			t.Errorf("%d bytes have parts of %d", size, step)
		}
	}
}

func TestParseURL(t *testing.T) {
	for text, want := range map[string]string{
		"s3://lab": "s3://lab/", "s3://lab/a b": "s3://lab/a b/", "s3://lab/a/b/": "s3://lab/a/b/",
		"out/": "", "https://lab/a/": "", "s3://": "", "s3://lab//": "", "s3://lab/a/../b/": "", "s3://lab/./": "", `s3://lab/a/..\b/`: "", "s3://lab/*/": "", "s3://lab/{sample}/": "", "s3://lab/\x1b/": "",
		"s3://lab/" + strings.Repeat("a", maxPrefixBytes): "",
	} {
		if got, err := ParseURL(text); (err != nil) != (want == "") || err == nil && got != want {
			t.Errorf("%q: %q, %v", text, got, err)
		}
	}
}

func TestProgramSelectsItsObjects(t *testing.T) {
	t.Parallel()
	for selection, want := range map[string][]string{"": nil, "d/changed\nelsewhere\n": {"out/d/changed", "out/d/link"}} {
		r := newRig(t)
		dir := writeFiles(t, map[string]string{"d/changed": "", "d/input": "", "elsewhere": "", ownPrefix + "outcome": "", selectionName: selection})
		must(0, os.Symlink("changed", filepath.Join(dir, "d/link")))(t)
		r.publish(r.start(false), must(collect(t, dir, 1<<30, ownPrefix+"outcome", "d"))(t))
		if got := r.bucket.Keys(""); !slices.Equal(got, want) {
			t.Errorf("%q selects %q", selection, got)
		}
	}
}
