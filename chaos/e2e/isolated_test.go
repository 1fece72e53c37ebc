//go:build interop || gvisor

package e2e

import (
	"archive/tar"
	"bytes"
	"crypto/tls"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"testing"

	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/static"
	"github.com/google/go-containerregistry/pkg/v1/types"
)

const isolatedVariable = "HOLDFAST_TEST_ISOLATED"

// isolate gives new network and mount namespaces two addresses and their own names.
const isolate = `ip link set lo up
ip addr add 10.77.0.10/32 dev lo
ip addr add 10.77.0.11/32 dev lo
printf '127.0.0.1 localhost\n10.77.0.10 granted.test\n10.77.0.11 other.test\n' >"$0/hosts"
echo 'nameserver 127.0.0.1' >"$0/resolv.conf"
for file in hosts resolv.conf; do mount --bind "$0/$file" "/etc/$file"; done
exec "$@"`

// repeatedInIsolation runs the test again where only its own servers can be reached,
// unless this is that run.
func repeatedInIsolation(t *testing.T) bool {
	if os.Getenv(isolatedVariable) != "" {
		return false
	}
	needRoot(t)
	self, err := os.Executable()
	loginOK(t, err)
	cmd := exec.CommandContext(t.Context(), "unshare", "--net", "--mount", "--propagation=private", "sh", "-ec", isolate, t.TempDir(),
		self, "-test.v", "-test.timeout=8m", "-test.run=^"+t.Name()+"$")
	cmd.Env = append(os.Environ(), isolatedVariable+"=1", programVariable())
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	loginOK(t, cmd.Run())
	return true
}

// newCertificate writes a self-signed certificate for granted.test to tls.pem in a directory.
func newCertificate(t *testing.T, dir string) *tls.Config {
	command(t, "openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-noenc", "-days", "1",
		"-keyout", dir+"/tls.key", "-out", dir+"/tls.pem", "-subj", "/CN=test", "-addext", "subjectAltName=DNS:granted.test")
	cert, err := tls.LoadX509KeyPair(dir+"/tls.pem", dir+"/tls.key")
	loginOK(t, err)
	return &tls.Config{Certificates: []tls.Certificate{cert}}
}

// imageOfFiles has each file under its base name in the root directory.
func imageOfFiles(t *testing.T, env []string, files ...string) v1.Image {
	var layer bytes.Buffer
	w := tar.NewWriter(&layer)
	for _, file := range files {
		data, err := os.ReadFile(file)
		loginOK(t, err)
		loginOK(t, w.WriteHeader(&tar.Header{Name: filepath.Base(file), Mode: 0o755, Size: int64(len(data))}))
		_, err = w.Write(data)
		loginOK(t, err)
	}
	loginOK(t, w.Close())
	image, err := mutate.ConfigFile(empty.Image, &v1.ConfigFile{OS: "linux", Architecture: runtime.GOARCH, Config: v1.Config{Env: env}})
	loginOK(t, err)
	image, err = mutate.AppendLayers(image, static.NewLayer(layer.Bytes(), types.OCIUncompressedLayer))
	loginOK(t, err)
	return image
}
