//go:build linux

package compat

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/rogpeppe/go-internal/testscript"

	"holdfast/client/bucket/buckettest"
)

func init() {
	commands["bucket"] = serveBucket
	commands["pythonpackage"] = usePythonPackage
}

// serveBucket runs "bucket", which must precede the node's start. It serves s3://lab at $BUCKET for any
// key. The directory objects gets a copy of each completed upload, and the file uploads its key.
func serveBucket(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) > 0 {
		ts.Fatalf("usage: bucket")
	}
	bucket := &buckettest.Bucket{Name: "lab"} // Amazon's rules for signatures would refuse the parts of 0.9.0
	objects := ts.MkAbs("objects")
	uploads, err := os.OpenFile(ts.MkAbs("uploads"), os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
	ts.Check(err)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		bucket.ServeHTTP(w, r) // its short response is sent only after the copy
		key, _ := bucket.Key(r)
		content, exists := bucket.Get(key)
		if !buckettest.IsCompletion(r) || !exists || !filepath.IsLocal(key) {
			return
		}
		// The script notices what is missing.
		file := filepath.Join(objects, key)
		_ = os.MkdirAll(filepath.Dir(file), 0o755)
		_ = os.WriteFile(file, content, 0o644)
		fmt.Fprintln(uploads, key)
	}))
	ts.Defer(func() {
		server.Close()
		uploads.Close()
	})
	ts.Setenv("BUCKET", server.URL)
	ts.Setenv("HOLDFAST_SANDBOX_EGRESS_ALLOW", "127.0.0.1/32")
}

// usePythonPackage runs "pythonpackage", after which Python imports the package of the binary's own release.
func usePythonPackage(ts *testscript.TestScript, neg bool, args []string) {
	if neg || len(args) > 0 {
		ts.Fatalf("usage: pythonpackage")
	}
	source, err := filepath.Abs("../..")
	ts.Check(err)
	if release := os.Getenv(releaseEnv); release != "" {
		out, err := exec.Command("../../.ci/baseline", "source", strings.Split(release, ".")[1]).Output()
		ts.Check(err)
		source = strings.TrimSpace(string(out))
	}
	ts.Setenv("PYTHONPATH", filepath.Join(source, "client/python"))
	ts.Setenv("PYTHONDONTWRITEBYTECODE", "1")
}
