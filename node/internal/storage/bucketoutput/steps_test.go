package bucketoutput

import (
	"archive/tar"
	"bytes"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"holdfast/client"
	"holdfast/fsm"
	s3 "holdfast/internal/bucket"
	"holdfast/internal/bucket/buckettest"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/lib/rpc"
)

// leaveUnfinished begins an upload for a new task, and optionally ends that task's attempt.
func (r *rig) leaveUnfinished(url string, ended bool) {
	a := r.start(false, into(url))
	must(call(r.t.Context(), a, beginStep, beginRequest{Names: []string{"x"}}))(r.t)
	if ended {
		r.end(a)
	}
}

// guards P2
func TestClaimAbortsWhatEndedAttemptsCouldStillComplete(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	for _, url := range []string{"s3://lab/", testURL, testURL + "below/", "s3://lab/beside/"} {
		r.leaveUnfinished(url, true)
	}
	r.leaveUnfinished(testURL+"running/", false)
	must(0, r.destinationOf(r.start(false)).claim(t.Context(), false))(t)
	if left := slices.Sorted(slices.Values(r.bucket.Unfinished())); !slices.Equal(left, []string{"beside/x", "out/running/x"}) {
		t.Errorf("unfinished: %q", left)
	}
}

func TestBeginningAbortsOnlyItsLaneAndEndedAttempts(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a := r.start(false)
	begin := func(lane uint8, name string) {
		must(call(t.Context(), a, beginStep, beginRequest{Batch: batchRef{Lane: lane}, Names: []string{name}}))(t)
	}
	begin(0, "first")
	begin(1, "other")
	r.leaveUnfinished(testURL, true)
	begin(0, "second")
	if left := slices.Sorted(slices.Values(r.bucket.Unfinished())); !slices.Equal(left, []string{"out/other", "out/second"}) {
		t.Errorf("unfinished: %q", left)
	}
}

func TestEndedAttemptCannotClaim(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	a := r.start(false)
	d := r.destinationOf(a)
	r.end(a)
	if err := d.claim(t.Context(), false); !errors.As(err, new(*fsm.RefusedError)) {
		t.Errorf("got %v", err)
	}
}

func TestAbortingGoesOnPastARefusalAndGivesUpAfterAWeek(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.leaveUnfinished(testURL+"refused/", true)
	r.leaveUnfinished(testURL+"allowed/", true)
	r.refuse(func(req *http.Request) bool { return strings.Contains(req.URL.Path, "refused") })
	batches := fsm.UploadBatches.List(r.state, "")
	slices.SortFunc(batches, func(a, b fsm.UploadBatch) int { return int(a.Task) - int(b.Task) })
	if err := r.abortAll(t.Context(), batches); err == nil || !slices.Equal(r.bucket.Unfinished(), []string{"out/refused/x"}) || fsm.UploadBatches.Len(r.state) != 1 {
		t.Errorf("%v, and unfinished: %q", err, r.bucket.Unfinished())
	}
	batches[0].RecordedAt = r.host.AgeTime().Add(-abortFor - time.Second).UnixNano()
	if err := r.abortAll(t.Context(), batches[:1]); err != nil || fsm.UploadBatches.Len(r.state) > 0 {
		t.Errorf("after a week: %v", err)
	}
}

func TestDeletedBucketHasNothingToAbort(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.leaveUnfinished(testURL, true)
	r.on(func(w http.ResponseWriter, req *http.Request) bool {
		buckettest.Refuse(http.StatusNotFound, minio.NoSuchBucket)(w, req)
		return true
	})
	pause := must(r.abortDuty().Step(t.Context()))(t)
	if fsm.UploadBatches.Len(r.state) > 0 || pause != abortEvery {
		t.Errorf("%d batches are left, and the leader pauses for %v", fsm.UploadBatches.Len(r.state), pause)
	}
}

func TestServerChecksAWorkersRequests(t *testing.T) {
	t.Parallel()
	r, ctx := newRig(t), t.Context()
	d := r.destinationOf(r.start(false))
	ref := batchRef{ID: must(d.begin(ctx, beginRequest{Names: []string{"a"}}))(t).ID}
	sign := func(ref batchRef, part int) error {
		_, err := d.sign(ctx, signRequest{Batch: ref, Part: part})
		return err
	}
	complete := func(ref batchRef, name string, uploads int) error {
		_, err := d.complete(ctx, completeRequest{ref, []string{name}, make([][]string, uploads)})
		return err
	}
	_, tooMany := d.check(ctx, slices.Repeat([]checkedName{{Name: "a"}}, maxCheckedNames+1))
	_, outside := d.check(ctx, []checkedName{{Name: "../a"}})
	for what, err := range map[string]error{
		"part 0": sign(ref, 0), "a part too many": sign(ref, s3.MaxParts+1), "too many names": tooMany, "a name outside": outside,
		"no batch": complete(batchRef{}, "a", 1), "another name": complete(ref, "b", 1), "no parts": complete(ref, "a", 0),
		"a completion outside": complete(batchRef{ID: "gone"}, "../a", 1),
	} {
		if refusal, ok := errors.AsType[*rpc.Error](err); !ok || refusal.Code != rpc.CodeInvalid {
			t.Errorf("%s: %v", what, err)
		}
	}
	must(0, sign(ref, s3.MaxParts))(t)
	for _, err := range []error{sign(batchRef{ID: "gone"}, 1), complete(batchRef{ID: "gone"}, "b", 1)} {
		if !errors.Is(err, s3.ErrUploadGone) {
			t.Errorf("a replaced batch: %v", err)
		}
	}
}

func TestOnlyFilesAreInTheWayOfObjects(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.bucket.Put("out/d", []byte("the user's"))
	found := must(r.destinationOf(r.start(false)).check(t.Context(), []checkedName{{Name: "d"}, {Name: "d/a", IsObject: true}}))(t)
	if !found.Claimed || found.Used {
		t.Errorf("%+v", found)
	}
}

func TestHiddenObjectIsNotTakenForMissing(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.bucket.Put("out/a", []byte("the user's"))
	r.bucket.Put("out/bb", nil)
	d := r.destinationOf(r.start(false))
	r.refuse(func(req *http.Request) bool { return req.Method == http.MethodHead })
	if old, err := d.lookUp(t.Context(), "a"); err == nil {
		t.Errorf("a listed object: %+v", old)
	}
	if old, err := d.lookUp(t.Context(), "b"); err != nil || old.exists {
		t.Errorf("the start of another name: %+v, %v", old, err)
	}
	r.refuse(func(*http.Request) bool { return true })
	if old, err := d.lookUp(t.Context(), "b"); err == nil {
		t.Errorf("without a listing: %+v", old)
	}
}

func TestObjectBeyondTheListingIsFound(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	for i := range 3 * maxCheckedNames {
		r.bucket.Put(fmt.Sprint("out/a", i), nil)
	}
	r.bucket.Put("out/d/0", []byte("the user's"))
	var names []checkedName
	for i := range fewNames + 1 {
		names = append(names, checkedName{Name: fmt.Sprint("d/", i), IsObject: true})
	}
	if _, err := r.destinationOf(r.start(false)).check(t.Context(), names); !errors.As(err, new(*Fault)) {
		t.Error("the check has found no conflict")
	}
}

func TestKindsOfFault(t *testing.T) {
	refusal := func(status int, code string) error { return minio.ErrorResponse{StatusCode: status, Code: code} }
	for _, c := range []struct {
		err     error
		kind    faultKind
		refusal bool
	}{
		{io.ErrUnexpectedEOF, faultOutage, false},
		{refusal(http.StatusMovedPermanently, "PermanentRedirect"), faultOutage, true},
		{refusal(http.StatusForbidden, "AccessDenied"), faultOutage, true},
		{refusal(http.StatusRequestTimeout, ""), faultOutage, false},
		{refusal(http.StatusTooManyRequests, ""), faultOutage, false},
		{refusal(http.StatusInternalServerError, ""), faultOutage, false},
		{refusal(http.StatusBadRequest, "KeyTooLongError"), faultConflict, true},
		{s3.ErrUploadGone, faultGone, false},
		{&Fault{Kind: faultBusy}, faultBusy, false},
	} {
		if got := faultOf(c.err, testURL, fsm.RemoteAccess{}); got.Kind != c.kind || isRefusal(c.err) != c.refusal {
			t.Errorf("%#v: %+v, a refusal: %v", c.err, got, isRefusal(c.err))
		}
	}
}

func TestBatchesAreBoundedInNumberAndBytes(t *testing.T) {
	for _, c := range []struct {
		sizes []int64
		want  []int
	}{
		{make([]int64, parallelParts+1), []int{parallelParts, 1}},
		{make([]int64, 20*fsm.UploadLanes), slices.Repeat([]int{20}, fsm.UploadLanes)},
		{make([]int64, 5*fsm.MaxBatchUploads), slices.Repeat([]int{fsm.MaxBatchUploads}, 5)},
		{[]int64{maxBatchBytes / 2, maxBatchBytes / 2, 1, 2 * maxBatchBytes, 0}, []int{2, 1, 1, 1}},
	} {
		var objects []object
		for _, size := range c.sizes {
			objects = append(objects, object{size: size})
		}
		var got []int
		for _, batch := range batchesOf(objects) {
			got = append(got, len(batch))
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%d objects make batches of %v, want %v", len(objects), got, c.want)
		}
	}
}

func TestValidEntries(t *testing.T) {
	for e, want := range map[entry]bool{
		{Name: "a", Type: typeFile, ETag: "~e"}:                                true,
		{Name: "a", Type: typeFile, ETag: strings.Repeat("e", maxETagBytes)}:   true,
		{Name: "a", Type: typeDirectory}:                                       true,
		{Name: "a", Type: typeFile}:                                            false,
		{Name: "a", Type: typeFile, ETag: strings.Repeat("e", maxETagBytes+1)}: false,
		{Name: "a", Type: typeFile, ETag: "a b"}:                               false,
		{Name: "a", Type: typeFile, ETag: "é"}:                                 false,
		{Name: "a", Type: typeFile, ETag: `"`}:                                 false,
		{Name: "a", Type: typeFile, ETag: "e", Size: -1}:                       false,
		{Name: "a", Type: typeDirectory, ETag: "e"}:                            false,
		{Name: "a", Type: typeDirectory, Size: 1}:                              false,
		{Name: "a", Type: "fifo"}:                                              false,
		{Name: "a\ufffe", Type: typeDirectory}:                                 false,
		{Name: "a\uffff", Type: typeDirectory}:                                 false,
	} {
		if err := e.check(testURL); (err == nil) != want {
			t.Errorf("%+v: %v", e, err)
		}
	}
}

func TestUnfitSelectionsAndLinks(t *testing.T) {
	for want, spoil := range map[string]func(dir string) error{
		"must be a file":    func(dir string) error { return os.Mkdir(filepath.Join(dir, selectionName), 0o755) },
		"control character": func(dir string) error { return os.Symlink("a\nb", filepath.Join(dir, "d/link")) },
		"raise --disk": func(dir string) error {
			return errors.Join(os.Truncate(filepath.Join(dir, "d/a"), 40<<20), os.Truncate(filepath.Join(dir, "d/b"), 40<<20))
		},
	} {
		dir := writeFiles(t, map[string]string{"d/a": "", "d/b": "", ownPrefix + "outcome": ""})
		must(0, spoil(dir))(t)
		if _, err := collect(t, dir, 1<<20, "d", ownPrefix+"outcome"); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}

func TestReadRuleConcernsOnlyTheObjectsOfAResult(t *testing.T) {
	t.Parallel()
	result := newRig(t).store(filesOf(t, map[string]string{"open/a": "1", "closed/b": "2"}))
	forbid := func(prefix string) func(string, bool) string {
		return func(url string, below bool) string {
			if strings.HasPrefix(url, prefix) || below && strings.HasPrefix(prefix, url) {
				return "forbidden"
			}
			return ""
		}
	}
	for prefix, want := range map[string]bool{"s3://lab/elsewhere/": true, testURL + "unused/": true, testURL + "closed/": false, "s3://lab/": false} {
		if err := result.PermitRead(t.Context(), forbid(prefix)); (err == nil) != want {
			t.Errorf("with %s forbidden: %v", prefix, err)
		}
	}
	if _, err := result.Sign(t.Context(), forbid(testURL+"closed/"), []string{"open/a", "closed/b"}); problem.From(err).Code() != client.CodeGrantDenied {
		t.Errorf("a link to a forbidden object: %v", err)
	}
	if !result.Uses(result.access()) || result.Uses(fsm.RemoteAccess{Host: "h:1", Secret: "other"}) {
		t.Error("it mistakes its secret")
	}
}

func TestDigestsDifferBetweenTasksAndAttempts(t *testing.T) {
	version := func(letter string) *fsm.Remote { return &fsm.Remote{Version: strings.Repeat(letter, 64)} }
	digest := DigestOf(1, version("a"))
	if !fsm.ValidDigest(digest) || !IsDigest(digest) || IsDigest(version("a").Version) || digest == DigestOf(2, version("a")) || digest == DigestOf(1, version("b")) {
		t.Error(digest)
	}
}

func TestDownloadPreparesWhatIsNoObject(t *testing.T) {
	t.Parallel()
	result := newRig(t).store(filesOf(t, map[string]string{"d/e/a": "123", "b": "45"}))
	var d Download
	d.Root, d.Name = must(os.OpenRoot(t.TempDir()))(t), "in"
	defer d.Root.Close()
	var reserved int64
	d.Reserve = func(inodes int64) error {
		reserved = inodes
		return nil
	}
	var extracted []string
	must(0, d.Prepare(result.outputs.Objects, bytes.NewReader(result.outputs.Data), func(archive io.Reader) error {
		extracted, _ = readTar(t, archive)
		return nil
	}))(t)
	if _, err := d.Root.Stat("in/d/e"); err != nil || len(d.files) != 2 || d.Remote.Size != 5 || reserved != 2 || !slices.Equal(extracted, []string{"d", "d/e"}) {
		t.Errorf("%v; it has extracted %q, reserved %d, and will fetch %d bytes in %+v", err, extracted, reserved, d.Remote.Size, d.files)
	}
}

func TestRecordMustBeginWithItsManifest(t *testing.T) {
	var record bytes.Buffer
	must(0, tar.NewWriter(&record).WriteHeader(&tar.Header{Name: "other"}))(t)
	var got error
	for _, err := range entriesOf(&record, testURL) {
		got = err
	}
	if !errors.Is(got, errDamaged) {
		t.Errorf("got %v", got)
	}
}

func TestBatchTakesNoPartsBeforeItsUploadsHaveBegun(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	d := r.destinationOf(r.start(false))
	ref := batchRef{ID: "recorded"}
	batch := d.newBatch(ref)
	batch.Names, batch.Strays = []string{"a"}, true
	r.state.Must(fsm.CmdRecordUploads, fsm.RecordUploads{Batch: batch})
	if _, err := d.sign(t.Context(), signRequest{Batch: ref, Part: 1}); !errors.Is(err, s3.ErrUploadGone) {
		t.Errorf("got %v", err)
	}
}
