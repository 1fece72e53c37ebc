package bucketoutput

import (
	"context"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"testing"

	"holdfast/client/blob"
	"holdfast/fsm"
	s3 "holdfast/internal/bucket"
	"holdfast/internal/bucket/buckettest"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/statetest"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/lib/outbound"
	"holdfast/node/internal/storage/urlinput"
)

const testURL = "s3://lab/out/"

// rig is a server that is its own worker, and a bucket.
type rig struct {
	*Service
	t       *testing.T
	state   *statetest.State
	bucket  buckettest.Bucket
	keyGone atomic.Bool
	// admittedBy is the cluster of the tasks that start.
	admittedBy string
	// intercept, if set, reports whether it has handled a request itself.
	intercept atomic.Pointer[func(http.ResponseWriter, *http.Request) bool]

	proposing sync.Mutex
	tasks     fsm.TaskID
}

func must[T any](value T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return value
	}
}

func newRig(t *testing.T) *rig {
	r := &rig{t: t, state: statetest.New(t), bucket: buckettest.Bucket{Name: "lab", Strict: true, SecretKey: "secret"}}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		if intercept := r.intercept.Load(); intercept == nil || !(*intercept)(w, req) {
			r.bucket.ServeHTTP(w, req)
		}
	}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.Start()
	t.Cleanup(server.Close)

	h := r.state.Host()
	h.SetOffer(feature.Offer{Outbound: must(outbound.New(outbound.Config{Allow: []string{"127.0.0.1/32"}}))(t)})
	r.admittedBy = h.ClusterID
	h.Propose = r.apply
	if err := h.Build(urlinput.HostsFeature, urlinput.Feature, Feature, Sender); err != nil {
		t.Fatal(err)
	}
	r.Service = Feature.Of(h)
	pacer := s3.NewPacer(server.Client().Transport)
	r.connect = func(_ urlinput.Reader, _ fsm.RemoteAccess, name string) (*s3.Bucket, error) {
		if r.keyGone.Load() {
			return nil, errors.New("the secret has been deleted")
		}
		return s3.OpenWith(s3.Config{URL: server.URL, Name: name, Region: "us-east-1", AccessKey: "access", SecretKey: "secret"}, pacer)
	}
	r.state.Must(fsm.CmdRegisterNode, fsm.RegisterNode{Node: fsm.Node{
		ID: statetest.NodeID, Name: "n", Addr: "n:1", CPUMillis: 1000, MemoryBytes: 1 << 30, Incarnation: 1, FeatureLevel: fsm.FeatureLevel,
	}})
	return r
}

func (r *rig) apply(ctx context.Context, principal string, kind fsm.CommandType, body any) (fsm.Result, error) {
	r.proposing.Lock()
	defer r.proposing.Unlock()
	return r.state.Propose(ctx, principal, kind, body)
}

func (r *rig) on(intercept func(http.ResponseWriter, *http.Request) bool) {
	r.intercept.Store(&intercept)
}

// start returns the running attempt of a new task.
func (r *rig) start(overwrite bool, changes ...func(*fsm.Spec)) *attempt.Attempt {
	spec := &fsm.Spec{Command: []string{"true"}, OutputTo: &fsm.OutputTo{URL: testURL, Overwrite: overwrite, Access: fsm.RemoteAccess{Host: "h:1", Secret: "s3.lab"}}}
	spec.OutputTo.Cluster = r.admittedBy
	for _, change := range changes {
		change(spec)
	}
	r.tasks++
	must(r.apply(r.t.Context(), "test", fsm.CmdSubmit, fsm.Submit{Tasks: []fsm.Submission{{Shape: spec.Shape, Spec: must(fsm.Marshal(*spec))(r.t)}}}))(r.t)
	must(r.apply(r.t.Context(), "test", fsm.CmdAssign, fsm.Assign{Assignments: []fsm.Assignment{{Task: r.tasks, Attempt: 1, Node: statetest.NodeID}}}))(r.t)
	run := worker.Run{Spec: spec}
	run.Key.Task, run.Key.Attempt = r.tasks, 1
	return &attempt.Attempt{Run: run, Host: r.host}
}

// end has the state give an attempt up. Its worker does not notice.
func (r *rig) end(a *attempt.Attempt) {
	if _, err := r.apply(context.Background(), "test", fsm.CmdPostponeAttempt, fsm.PostponeAttempt{Task: a.Key.Task, Attempt: 1, Message: "lost"}); err != nil {
		r.t.Error(err)
	}
}

// fewTimes is a Persist without pauses.
func fewTimes(ctx context.Context, step func() error) (err error) {
	for range 3 {
		err = step()
		if !errors.As(err, new(*Fault)) || ctx.Err() != nil {
			break
		}
	}
	return err
}

func (r *rig) upload(a *attempt.Attempt, files *Files) ([]byte, error) {
	return newUploader(a, fewTimes).upload(r.t.Context(), files)
}

func writeFiles(t *testing.T, contents map[string]string) (dir string) {
	dir = t.TempDir()
	for name, content := range contents {
		file := filepath.Join(dir, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(content), 0o644)); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func collect(t *testing.T, dir string, maxBytes int64, paths ...string) (*Files, error) {
	root := must(os.OpenRoot(dir))(t)
	t.Cleanup(func() { root.Close() })
	return Collect(root, blob.PackOptions{Paths: paths, MaxBytes: maxBytes, Times: true, AnyName: true, Unsafe: func(error) {}, Dirs: []string{"/work"}})
}

func filesOf(t *testing.T, contents map[string]string) *Files {
	return must(collect(t, writeFiles(t, contents), 1<<30, "."))(t)
}

func (r *rig) expect(name, want string) {
	r.t.Helper()
	if got, found := r.bucket.Get("out/" + name); !found || string(got) != want {
		r.t.Errorf("%s has %.40q (found: %t), want %.40q", name, got, found, want)
	}
}

func (r *rig) expectNothingUnfinished() {
	r.t.Helper()
	if keys, rows := r.bucket.Unfinished(), fsm.UploadBatches.Len(r.state); len(keys)+rows > 0 {
		r.t.Errorf("unfinished: %q in the bucket, and %d batches in the state", keys, rows)
	}
}
