package download

import (
	"archive/tar"
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"holdfast/client"
)

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// outputServer has an array of four tasks. Each has written its ID to the file out.
type outputServer struct {
	old           bool    // it lacks POST /v1/downloads
	leftOut, gone []int64 // indexes that this route does not serve, and that none does
	singles       atomic.Int32
}

func (s *outputServer) handler(t *testing.T) http.Handler {
	mux := http.NewServeMux()
	var list client.JobTaskList
	together := client.BlobContents{Contents: map[string][]byte{}}
	for i := range int64(4) {
		id := fmt.Sprint("t", i)
		var archive bytes.Buffer
		files := tar.NewWriter(&archive)
		check(t, files.WriteHeader(&tar.Header{Name: "out", Mode: 0o644, Size: int64(len(id))}))
		fmt.Fprint(files, id)
		check(t, files.Close())
		outputs := &client.Blob{Digest: fmt.Sprintf("%x", sha256.Sum256(archive.Bytes())), Size: int64(archive.Len())}
		list.Tasks = append(list.Tasks, client.JobTask{ID: id, Step: "a", Index: &i, State: "succeeded", Outputs: outputs})
		if slices.Contains(s.gone, i) {
			continue
		}
		if !slices.Contains(s.leftOut, i) {
			together.Contents[outputs.Digest] = archive.Bytes()
		}
		mux.HandleFunc("/v1/blobs/"+outputs.Digest, func(w http.ResponseWriter, _ *http.Request) {
			s.singles.Add(1)
			_, _ = w.Write(archive.Bytes())
		})
	}
	respond := func(route, contentType string, status int, body any) {
		mux.HandleFunc(route, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", contentType)
			w.WriteHeader(status)
			_ = json.NewEncoder(w).Encode(body)
		})
	}
	respond("/", "application/problem+json", 404, client.Problem{Type: client.ProblemPrefix + client.CodeNotFound, Status: 404, Title: "Not found"})
	respond("/v1/jobs/j1/tasks", "application/json", 200, list)
	if !s.old {
		respond("/v1/downloads", "application/json", 200, together)
	}
	return mux
}

func serveOnSocket(t *testing.T, handler http.Handler) *client.Client {
	socket := filepath.Join(t.TempDir(), "s")
	listener, err := net.Listen("unix", socket)
	check(t, err)
	server := &http.Server{Handler: handler}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { server.Close() })
	cl, err := client.New(client.Config{UnixSocket: socket})
	check(t, err)
	t.Cleanup(cl.Close)
	return cl
}

func runJob(t *testing.T, cl *client.Client, j *client.Job, o Options, cache string) (Result, error) {
	plan, err := PlanJob(t.Context(), cl, j, o)
	if err != nil {
		return Result{}, err
	}
	return plan.Run(t.Context(), io.Discard, cache)
}

// download returns the contents of all files in the tasks' directories afterwards.
func (s *outputServer) download(t *testing.T, o Options) (string, error) {
	cl := serveOnSocket(t, s.handler(t))
	j := &client.Job{ID: "j1", Steps: []client.JobStep{{Name: "a", Array: true, HasOutputs: true}}}
	_, failure := runJob(t, cl, j, o, "")
	names, err := filepath.Glob(filepath.Join(o.Dir, "*", "*"))
	check(t, err)
	var contents []string
	for _, name := range names {
		content, err := os.ReadFile(name)
		check(t, err)
		contents = append(contents, string(content))
	}
	return strings.Join(contents, " "), failure
}

func TestGoneOutputsSpareTheRest(t *testing.T) {
	s, dir := &outputServer{gone: []int64{1, 2}, old: true}, t.TempDir()
	const want = "is incomplete: the outputs of 2 of 4 tasks could not be downloaded, starting with task t1"
	if got, err := s.download(t, Options{Dir: dir}); got != "t0 t3" || !strings.Contains(fmt.Sprint(err), want) {
		t.Errorf("into a new directory: %q, %v", got, err)
	}
	for _, index := range []string{"0", "2"} {
		check(t, os.MkdirAll(filepath.Join(dir, index), 0o755))
		check(t, os.WriteFile(filepath.Join(dir, index, "out"), []byte("local"), 0o644))
	}
	for _, replace := range []bool{true, false} {
		if got, err := s.download(t, Options{Dir: dir, Replace: replace}); got != "t0 local t3" || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("again, with replace %t: %q, %v", replace, got, err)
		}
	}
}

func TestFallbackToSingleDownloads(t *testing.T) {
	for singles, s := range map[int32]*outputServer{0: {}, 1: {leftOut: []int64{2}}, 4: {old: true}} {
		got, err := s.download(t, Options{Dir: t.TempDir()})
		if got != "t0 t1 t2 t3" || err != nil || s.singles.Load() != singles {
			t.Errorf("%q after %d single downloads, want %d: %v", got, s.singles.Load(), singles, err)
		}
	}
}

func TestGroupsFitOneRequest(t *testing.T) {
	const largest, fitting = client.MaxSmallBlobBytes, client.MaxBlobListBytes / client.MaxSmallBlobBytes
	for name, c := range map[string]struct {
		sizes []int64
		want  []int
	}{
		"none":   {},
		"length": {make([]int64, client.MaxBlobListLength+1), []int{client.MaxBlobListLength, 1}},
		"bytes":  {append(slices.Repeat([]int64{largest}, fitting), 1, 1), []int{fitting, 2}},
		"large":  {[]int64{1, largest + 1, largest}, []int{1, 2}},
	} {
		var downloads []taskDownload
		for _, size := range c.sizes {
			downloads = append(downloads, taskDownload{JobTask: client.JobTask{Outputs: &client.Blob{Size: size}}})
		}
		var got []int
		for _, group := range groupSmall(downloads) {
			got = append(got, len(group))
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: groups of %v, want %v", name, got, c.want)
		}
	}
}
