package outside

import (
	"archive/tar"
	"bytes"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path"
	"regexp"
	"runtime"
	"sync"
	"time"
)

// Registry serves images by digest, to anybody who gives some password.
type Registry struct {
	content sync.Map // of []byte, by digest
}

// Challenge refuses a request for its credentials.
func Challenge(w http.ResponseWriter, _ *http.Request) {
	w.Header().Set("WWW-Authenticate", `Basic realm="lab"`)
	w.WriteHeader(http.StatusUnauthorized)
}

func (g *Registry) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if _, _, given := r.BasicAuth(); !given {
		Challenge(w, r)
		return
	}
	content, found := g.content.Load(path.Base(r.URL.Path))
	if !found {
		http.NotFound(w, r)
		return
	}
	http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(content.([]byte)))
}

func (g *Registry) add(content []byte) (digest string) {
	digest = fmt.Sprintf("sha256:%x", sha256.Sum256(content))
	g.content.Store(digest, content)
	return digest
}

// NewImage adds an image that no node has yet, and whose command succeeds.
func (g *Registry) NewImage() (digest string, err error) {
	const program = "/bin/true"
	libraries, _ := exec.Command("ldd", program).Output() // it fails for a static program
	files := map[string][]byte{"/unique": []byte(rand.Text())}
	for _, name := range append(regexp.MustCompile(`/\S+`).FindAllString(string(libraries), -1), program) {
		if files[name], err = os.ReadFile(name); err != nil {
			return "", err
		}
	}
	archive, err := pack(files)
	if err != nil {
		return "", err
	}
	layer := g.add(archive)
	config := g.add(fmt.Appendf(nil, `{"os":"linux","architecture":%q,"config":{"Cmd":[%q]},"rootfs":{"diff_ids":[%q]}}`, runtime.GOARCH, program, layer))
	return g.add(fmt.Appendf(nil, `{"config":{"mediaType":"application/vnd.oci.image.config.v1+json","digest":%q},"layers":[{"digest":%q}]}`, config, layer)), nil
}

func pack(files map[string][]byte) ([]byte, error) {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for name, content := range files {
		err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(content))})
		_, failed := w.Write(content)
		if err := errors.Join(err, failed); err != nil {
			return nil, err
		}
	}
	err := w.Close()
	return archive.Bytes(), err
}
