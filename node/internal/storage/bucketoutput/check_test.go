package bucketoutput

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"holdfast/fsm"
	"holdfast/internal/bucket/buckettest"
	"holdfast/node/internal/framework/pipeline"
	"holdfast/node/internal/framework/policy"
	"holdfast/node/internal/storage/urlinput"
)

// recordWrites returns a function that lists the objects that have been completed since.
func (r *rig) recordWrites() func() []string {
	var mu sync.Mutex
	var names []string
	r.on(func(_ http.ResponseWriter, req *http.Request) bool {
		mu.Lock()
		defer mu.Unlock()
		if buckettest.IsCompletion(req) {
			names = append(names, strings.TrimPrefix(req.URL.Path, "/lab/out/"))
		}
		return false
	})
	return func() []string {
		mu.Lock()
		defer mu.Unlock()
		return slices.Sorted(slices.Values(names))
	}
}

func TestEqualBytesLeaveTheObjectUntouched(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	long := strings.Repeat("x", 2*compareBytes+1)
	r.bucket.Put("out/readme", []byte("the user's"))
	must(r.upload(r.start(false), filesOf(t, map[string]string{"_SUCCESS": "", "long": long + "a", "1": "1"})))(t)

	written := r.recordWrites()
	_, err := r.upload(r.start(false, doing("other")), filesOf(t, map[string]string{"_SUCCESS": "", "long": long + "b", "2": "2"}))
	if !strings.Contains(fmt.Sprint(err), `out/long" exists`) {
		t.Errorf("with another last byte: %v", err)
	}
	files := filesOf(t, map[string]string{"_SUCCESS": "", "long": long + "a", "readme": "the user's", "2": "2"})
	if notes := r.publish(r.start(false, doing("other")), files); strings.Contains(notes, "replaced") {
		t.Error(notes)
	}
	if got := written(); !slices.Equal(got, []string{ManifestName, "2"}) {
		t.Errorf("wrote %q", got)
	}
	d := must(r.open(urlinput.Reader{}, fsm.RemoteAccess{}, testURL))(t)
	must(0, d.requireUnchanged(t.Context(), files.entries))(t)
}

func TestObjectThatMayNotBeReadIsNotCompared(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.host.Pipeline = pipeline.New(nil, policy.Default(), nil, r.host.Now)
	r.host.Pipeline.State = r.host.State
	r.host.Grants = policy.NewGrants(func(string) string { return "" })
	r.host.Grants.Set(`forbid (principal, action == Action::"read", resource in Prefix::"s3://lab/out/private/");`)
	d := r.destinationOf(r.start(false))
	for name, readable := range map[string]bool{"public/a": true, "private/a": false} {
		r.bucket.Put("out/"+name, []byte("same"))
		result, err := d.inspect(t.Context(), []checkedName{{Name: name, IsObject: true, Size: new(int64(len("same")))}})
		if (len(result.Similar) == 1) != readable || strings.Contains(fmt.Sprint(err), "--overwrite") == readable {
			t.Errorf("%s: the check gives %+v, %v", name, result, err)
		}
		if _, err := d.signRead(t.Context(), name); (err == nil) != readable {
			t.Errorf("%s: signing a link gives %v", name, err)
		}
	}
}

func TestComparisonThatFails(t *testing.T) {
	t.Parallel()
	for status, want := range map[int]string{http.StatusForbidden: "--overwrite", http.StatusBadGateway: "status 502"} {
		r := newRig(t)
		r.bucket.Put("out/a", []byte("same"))
		r.on(func(w http.ResponseWriter, req *http.Request) bool {
			byLink := req.URL.Query().Has("X-Amz-Signature")
			if byLink {
				w.WriteHeader(status)
			}
			return byLink
		})
		if _, err := r.upload(r.start(false), filesOf(t, map[string]string{"a": "same"})); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("status %d: %v", status, err)
		}
	}
}

func TestManifestThatSharesAnObjectIsWithdrawnToo(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	inner := func(name, content string) {
		r.publish(r.start(true, into(testURL+"d/")), filesOf(t, map[string]string{name: content}))
	}
	inner("1", "unlisted")
	r.bucket.Put("out/d/0", []byte("shared"))
	r.publish(r.start(false), parts(t, 1, "shared"))
	for _, c := range []struct {
		replaced string
		stays    bool
	}{{"1", true}, {"0", false}} {
		inner(c.replaced, "new")
		if _, exists := r.bucket.Get("out/" + ManifestName); exists != c.stays {
			t.Errorf("after d/%s has changed, the bucket has %q", c.replaced, r.bucket.Keys(""))
		}
	}
}

// callFiles are those of a Python call that has the directory d as its input and output.
func callFiles(t *testing.T, changed, withheld string) *Files {
	contents := map[string]string{ownPrefix + "outcome": "", selectionName: changed, withheldName: withheld}
	for i := range 2 * fewNames {
		contents[fmt.Sprint("d/", i)] = "input"
	}
	contents[changed], contents[withheld] = "changed", "half"
	delete(contents, "")
	return must(collect(t, writeFiles(t, contents), 1<<30, ownPrefix+"outcome", "d"))(t)
}

var asCall = into(testURL, ownPrefix+"outcome", "d/")

func TestUnchangedInputsAreWrittenWhereNoObjectExists(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.bucket.Put("out/d/3", []byte("the user's"))
	first := callFiles(t, "d/0", "d/1")
	r.publish(r.start(false, asCall), first)
	if _, exists := r.bucket.Get("out/d/1"); exists || len(first.objects()) != 1 {
		t.Errorf("the bucket has %q, and the manifest %+v", r.bucket.Keys(""), first.entries)
	}
	written := r.recordWrites()
	if notes := r.publish(r.start(false, asCall, doing("other")), callFiles(t, "d/2", "")); notes != "" {
		t.Error(notes)
	}
	if got := written(); !slices.Equal(got, []string{"d/1", "d/2"}) {
		t.Errorf("the second call wrote %q", got)
	}
	for name, want := range map[string]string{"d/0": "changed", "d/1": "input", "d/2": "changed", "d/3": "the user's", "d/4": "input"} {
		r.expect(name, want)
	}
	r.expectNothingUnfinished()
}

func TestUnchangedInputsAreWrittenAlone(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	const calls = 4
	var completions atomic.Int32
	r.on(func(_ http.ResponseWriter, req *http.Request) bool {
		if buckettest.IsCompletion(req) {
			completions.Add(1)
		}
		return false
	})
	var tasks sync.WaitGroup
	for i := range calls {
		a, files := r.start(false, asCall, doing(fmt.Sprint(i))), callFiles(t, fmt.Sprint("d/", i), "")
		tasks.Go(func() {
			if _, err := r.upload(a, files); err != nil {
				t.Error(err)
			}
		})
	}
	tasks.Wait()
	for i := range calls {
		r.expect(fmt.Sprint("d/", i), "changed")
	}
	if got := completions.Load(); got != 2*fewNames+calls-1 {
		t.Errorf("%d objects were written, so some inputs twice", got)
	}
	r.expectNothingUnfinished()
}

func TestUnreadableManifestAboveDoesNotStopAReplacement(t *testing.T) {
	t.Parallel()
	r := newRig(t)
	r.publish(r.start(false), filesOf(t, map[string]string{"a": "old"}))
	r.refuse(func(req *http.Request) bool { return req.URL.Path == "/lab/"+ManifestName })
	r.publish(r.start(false), filesOf(t, map[string]string{"a": "new"}))
	r.expect("a", "new")
}
