package urlinput

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/fsm"
	s3 "holdfast/internal/bucket"
	"holdfast/node/internal/framework/attempt"
	"holdfast/node/internal/framework/worker"
)

// origin serves one object without a network. Its zero value is a well-behaved server.
type origin struct {
	content           []byte
	etag              string
	ignoresRanges     bool
	ignoresConditions bool
	// fault may replace the response to the nth request, from 1.
	fault func(n int64, resp *http.Response)

	requests, sentBytes atomic.Int64
}

func (o *origin) RoundTrip(req *http.Request) (*http.Response, error) {
	req = req.Clone(req.Context())
	if o.ignoresRanges {
		req.Header.Del("Range")
	}
	if o.ignoresConditions {
		req.Header.Del("If-Match")
	}
	w := httptest.NewRecorder()
	w.Header().Set("ETag", o.etag)
	http.ServeContent(w, req, "", time.Time{}, bytes.NewReader(o.content))
	resp := w.Result()
	resp.Request = req
	if n := o.requests.Add(1); o.fault != nil {
		o.fault(n, resp)
	}
	resp.Body = io.NopCloser(io.TeeReader(resp.Body, o))
	return resp, nil
}

func (o *origin) Write(p []byte) (int, error) {
	o.sentBytes.Add(int64(len(p)))
	return len(p), nil
}

func breakAfter(resp *http.Response, bytes int64) {
	resp.Body = io.NopCloser(io.MultiReader(io.LimitReader(resp.Body, bytes), iotest.ErrReader(io.ErrUnexpectedEOF)))
}

var content = sync.OnceValue(func() []byte {
	data := make([]byte, 2*minBucketRange+1000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	return data
})

// downloadFrom returns the error and the duration of a download, in simulated time. It checks the file.
func downloadFrom(t *testing.T, o *origin, change func(*fsm.Remote)) (took time.Duration, err error) {
	synctest.Test(t, func(t *testing.T) {
		root, openErr := os.OpenRoot(t.TempDir())
		if openErr != nil {
			t.Fatal(openErr)
		}
		defer root.Close()
		remote := &fsm.Remote{
			URL: "https://origin.test/f?token=hidden", Version: `"1"`, Size: int64(len(content())), Ranges: !o.ignoresRanges,
			Access: []fsm.RemoteAccess{{Host: "origin.test:443"}},
		}
		if change != nil {
			change(remote)
		}
		sign := func(context.Context, []string) ([]string, error) {
			return []string{"https://origin.test/f?hidden"}, nil
		}
		began := time.Now()
		host := attempt.Depend(nil, "a", client.WaitURL, "origin.test:443")
		target := Target{Input: fsm.Input{Name: "d/f", Remote: remote}, Root: root, Sign: sign}
		target.PermitRedirect = func(context.Context, string) error { return &worker.SpecError{Err: errors.New("forbidden")} }
		err = newDownload(target, s3.NewWebPacer(o), host, func(error) {}).run(t.Context())
		took = time.Since(began)
		got, readErr := root.ReadFile("d/f")
		if err == nil && !bytes.Equal(got, content()) || err != nil && (readErr == nil || strings.Contains(err.Error(), "hidden")) {
			t.Errorf("the file has %d bytes after the error %v", len(got), err)
		}
	})
	return took, err
}

func TestDownloadResumes(t *testing.T) {
	for _, ignoresRanges := range []bool{false, true} {
		o := &origin{content: content(), etag: `"1"`, ignoresRanges: ignoresRanges, fault: func(n int64, resp *http.Response) {
			if n < 3 {
				breakAfter(resp, n*100)
			} else if n < 6 {
				resp.StatusCode, resp.Body = http.StatusServiceUnavailable, http.NoBody
			}
		}}
		_, err := downloadFrom(t, o, func(r *fsm.Remote) { r.SHA256 = blob.ChunkOf(content()).Digest })
		if again := o.sentBytes.Load() - int64(len(content())); err != nil || again != 0 && !ignoresRanges {
			t.Errorf("ignoring ranges %t: %d bytes were sent again: %v", ignoresRanges, again, err)
		}
	}
}

func TestDownloadRefusesOtherContent(t *testing.T) {
	redirect := func(_ int64, resp *http.Response) {
		resp.StatusCode = http.StatusFound
		resp.Header.Set("Location", "https://other.test/f")
	}
	for name, c := range map[string]struct {
		origin *origin
		sha256 string
		want   string
	}{
		"a new version":      {&origin{content: content(), etag: `"2"`}, "", "has changed"},
		"conditions ignored": {&origin{content: content(), etag: `"2"`, ignoresConditions: true}, "", "has changed"},
		"another size":       {&origin{content: content()[1:], etag: `"1"`}, "", "has changed"},
		"another checksum":   {&origin{content: content(), etag: `"1"`}, strings.Repeat("0", 64), "its SHA-256 is"},
		"an unforeseen host": {&origin{content: content(), etag: `"1"`, fault: redirect}, "", "leads to other.test:443"},
	} {
		took, err := downloadFrom(t, c.origin, func(r *fsm.Remote) { r.SHA256 = c.sha256 })
		if text := fmt.Sprint(err); !strings.Contains(text, c.want) || !strings.Contains(text, "origin.test/f") || took > 0 {
			t.Errorf("%s: %v, after %v", name, err, took)
		}
	}
}

// slowly pauses before it ends a reader.
type slowly time.Duration

func (s slowly) Read([]byte) (int, error) {
	time.Sleep(time.Duration(s))
	return 0, io.EOF
}

func TestOutageEndsADownloadLaterIfItHasContent(t *testing.T) {
	suite.Mark(t, suite.RaceIfFull)
	for _, c := range []struct {
		served int64
		want   time.Duration
	}{{0, attempt.OutageGrace}, {1, time.Minute}} {
		o := &origin{content: content(), etag: `"1"`, fault: func(n int64, resp *http.Response) {
			if n > c.served {
				resp.StatusCode = http.StatusForbidden // as for an expired key
				return
			}
			resp.Body = io.NopCloser(io.MultiReader(io.LimitReader(resp.Body, 1), slowly(30*time.Second), resp.Body))
		}}
		took, err := downloadFrom(t, o, func(r *fsm.Remote) { r.URL = "s3://lab/f" })
		if !errors.As(err, new(*attempt.Outage)) || took < c.want || took > c.want+2*retryPace.Max {
			t.Errorf("after %d ranges: %v, after %v", c.served, err, took)
		}
	}
}

func TestThrottledDownloadWaitsAsLongAsItIsAsked(t *testing.T) {
	o := &origin{content: content(), etag: `"1"`, fault: func(n int64, resp *http.Response) {
		if n == 1 {
			resp.StatusCode = http.StatusTooManyRequests
			resp.Header.Set("Retry-After", "3")
		}
	}}
	if took, err := downloadFrom(t, o, nil); err != nil || took < 3*time.Second || o.requests.Load() != 2 {
		t.Errorf("%d requests in %v: %v", o.requests.Load(), took, err)
	}
}
