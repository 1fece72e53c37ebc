package urlinput

import (
	"bytes"
	"context"
	"encoding/pem"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	"holdfast/internal/poll"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/framework/problem"
	"holdfast/node/internal/framework/statetest"
	"holdfast/node/internal/framework/worker"
	"holdfast/node/internal/lib/outbound"
	"holdfast/node/internal/lib/rpc"
	"holdfast/node/internal/security/events"
	"holdfast/node/internal/security/keyring"
	"holdfast/node/internal/security/secrets"
)

// rig is a server and its worker, without a cluster. Its hosts are on loopback.
type rig struct {
	*Service
	t      *testing.T
	state  *statetest.State
	key    fsm.Key
	stored sync.Map // listings by digest
	denied sync.Map // the fsm.RemoteAccess that the policy forbids
}

var reader = Reader{Namespace: "default", Principal: "user:a", Purpose: "a test"}

func newRig(t *testing.T) *rig {
	r := &rig{t: t, state: statetest.New(t)}
	sample := httptest.NewTLSServer(http.NotFoundHandler()) // all have the same certificate
	sample.Close()
	caFile := filepath.Join(t.TempDir(), "ca.pem")
	r.must(os.WriteFile(caFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: sample.Certificate().Raw}), 0o600))
	h := r.state.AuditedHost()
	var err error
	dialer, err := outbound.New(outbound.Config{Allow: []string{"127.0.0.1/32"}, CAFile: caFile})
	h.SetOffer(feature.Offer{Outbound: dialer})
	r.must(err)
	r.must(h.Build(events.Feature, secrets.Feature, HostsFeature, Feature))
	r.Service = Feature.Of(h)
	t.Cleanup(r.hosts.transport.CloseIdleConnections)
	r.store = func(_ context.Context, _ string, write func(io.Writer) error) (string, error) {
		var text bytes.Buffer
		err := write(&text)
		digest := digestOf(text.Bytes())
		r.stored.Store(digest, text.Bytes())
		return digest, err
	}
	rotation := keyring.NewKey()
	r.state.Must(fsm.CmdRotateKey, rotation)
	r.key = fsm.Key{ID: rotation.ID, DataKey: rotation.DataKey}
	return r
}

func digestOf(data []byte) string { return blob.ChunkOf(data).Digest }

func (r *rig) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatal(err)
	}
}

func (r *rig) wantError(err error, text string) {
	r.t.Helper()
	if err == nil || !strings.Contains(err.Error(), text) {
		r.t.Errorf("the error is %v, want %q", err, text)
	}
}

func (r *rig) wantOutage(err error, text string) {
	r.t.Helper()
	if outage, ok := errors.AsType[*attempt.Outage](err); !ok || outage.Code != client.WaitURL || !strings.Contains(outage.Text, text) {
		r.t.Errorf("the error is %v, want an outage with %q", err, text)
	}
}

// site is a host that records its requests.
type site struct {
	url, host string

	mu       sync.Mutex
	requests []*http.Request
}

func (r *rig) serve(handler http.HandlerFunc) *site {
	s := new(site)
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		s.mu.Lock()
		s.requests = append(s.requests, req.Clone(context.Background()))
		s.mu.Unlock()
		handler(w, req)
	}))
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	r.t.Cleanup(server.Close)
	s.url, s.host = server.URL, server.Listener.Addr().String()
	return s
}

// take returns the requests since its last call.
func (s *site) take() []*http.Request {
	s.mu.Lock()
	defer s.mu.Unlock()
	taken := s.requests
	s.requests = nil
	return taken
}

// serving returns a handler that behaves as a file server does.
func serving(content []byte, etag string) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		w.Header().Set("ETag", etag)
		http.ServeContent(w, req, "", time.Unix(1e9, 0), bytes.NewReader(content))
	}
}

func tooMany(w http.ResponseWriter, seconds string) {
	w.Header().Set("Retry-After", seconds)
	w.WriteHeader(http.StatusTooManyRequests)
}

// endPauses stands for the time that hosts have asked for.
func (r *rig) endPauses() { r.hosts.pacers.Purge() }

func (r *rig) setSecret(name, value string, binding *fsm.HostBinding) {
	write, err := secrets.NextVersion(r.state, r.key, reader.Namespace, name, []byte(value))
	r.must(err)
	write.Binding = binding
	r.state.Must(fsm.CmdPutSecrets, fsm.PutSecrets{Namespace: reader.Namespace, Writes: []fsm.SecretWrite{write}})
}

// serveBucket makes a handler the bucket "lab".
func (r *rig) serveBucket(key string, handler http.HandlerFunc) *site {
	s := r.serve(handler)
	binding, err := Bind("s3.lab", s.url, "", []byte(key))
	r.must(err)
	r.setSecret("s3.lab", key, binding)
	return s
}

func (r *rig) permit(access fsm.RemoteAccess) error {
	if _, denied := r.denied.Load(access); denied {
		return problem.New(client.CodeGrantDenied, "the policy forbids %v", access)
	}
	return nil
}

func (r *rig) pinner() *Pinner { return r.NewPinner(reader, r.permit) }

// submit pins a URL as the input "in".
func (r *rig) submit(url string) (fsm.Input, error) {
	remote, _, err := Parse(url)
	r.must(err)
	p := r.pinner()
	if err := p.LookUp(r.t.Context(), []*fsm.Remote{remote}); err != nil {
		return fsm.Input{}, err
	}
	pinned, listing, err := p.Pin(remote)
	return fsm.Input{Name: "in", Remote: pinned, Blob: listing}, err
}

// task downloads one input, in attempts that share a directory.
type task struct {
	*rig
	Target
	namespace string
}

func (r *rig) task(url string) *task {
	r.t.Helper()
	in, err := r.submit(url)
	r.must(err)
	root, err := os.OpenRoot(r.t.TempDir())
	r.must(err)
	r.t.Cleanup(func() { root.Close() })
	target := Target{Input: in, Root: root, Key: url, Partial: new(Partial), MaxBytes: 1 << 30}
	target.Sign = func(ctx context.Context, names []string) ([]string, error) {
		return overRPC(r.Sign(ctx, reader, in.Remote, names))
	}
	target.SignVersion = func(ctx context.Context, name, etag string) (string, error) {
		return overRPC(r.SignVersion(ctx, reader, in.Remote, name, etag))
	}
	target.Token = func(ctx context.Context) (string, error) { return overRPC(r.Token(ctx, reader, in.Remote)) }
	target.PermitRedirect = func(_ context.Context, host string) error {
		if err := r.permit(fsm.RemoteAccess{Host: host}); err != nil {
			return &worker.SpecError{Err: err}
		}
		return nil
	}
	return &task{rig: r, Target: target}
}

// overRPC treats a server's error as attempt.Method does.
func overRPC[T any](result T, err error) (T, error) {
	if refusal, ok := errors.AsType[*rpc.Error](err); ok && refusal.Code == rpc.CodeInvalid {
		err = &worker.SpecError{Err: err}
	}
	return result, err
}

func (k *task) attempt(ctx context.Context) error {
	target := k.Target
	if listing, ok := k.stored.Load(k.Blob); ok {
		target.Listing = bytes.NewReader(listing.([]byte))
	}
	a := &attempt.Attempt{Host: k.host, Run: worker.Run{Spec: &fsm.Spec{Shape: fsm.Shape{Namespace: k.namespace}}}}
	return Download(ctx, a, target)
}

func (k *task) run() error { return k.attempt(k.t.Context()) }

// attemptUntil ends an attempt once another that waited for it would have some status.
func (k *task) attemptUntil(holds func(attempt.Status) bool) {
	k.t.Helper()
	ctx, cancel := context.WithCancel(k.t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	running.Go(func() {
		for errors.As(k.attempt(ctx), new(*attempt.Outage)) && ctx.Err() == nil { // on a slow machine
		}
	})
	poll.True(k.t, "the download's status", func() bool {
		var status attempt.Status
		k.hosts.Describe(k.Key, &status)
		return holds(status)
	})
}

func (k *task) wantFile(name string, want []byte) {
	k.t.Helper()
	if got, err := k.Root.ReadFile(name); err != nil || !bytes.Equal(got, want) {
		k.t.Errorf("%s has %d bytes (%.20q), want %d (%.20q): %v", name, len(got), got, len(want), want, err)
	}
}

// wantContent runs an attempt, which must get a single file.
func (k *task) wantContent(want []byte) {
	k.t.Helper()
	k.must(k.run())
	k.wantFile("in", want)
}
