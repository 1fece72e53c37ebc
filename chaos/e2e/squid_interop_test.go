//go:build interop

//interop:apt busybox-static dpkg-dev git iproute2 openssl python3-pip squid

package e2e

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"holdfast/chaos/cluster"
	"holdfast/client"
)

// squidFiles prepares packages, a repository and Squid in the directory $0. Squid's rules are
// those of Debian's configuration.
const squidFiles = `cd "$0"; umask 022; mkdir -p www/apt www/simple/demo deb/DEBIAN demo-1.0.dist-info
echo fetched >deb/file
printf 'Package: demo\nVersion: 1\nArchitecture: all\nMaintainer: test\nDescription: test\n' >deb/DEBIAN/control
dpkg-deb -b deb www/apt/demo.deb; (cd www/apt; dpkg-scanpackages . >Packages)
echo 'print("fetched")' >demo.py
printf 'Metadata-Version: 2.1\nName: demo\nVersion: 1.0\n' >demo-1.0.dist-info/METADATA
printf 'Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n' >demo-1.0.dist-info/WHEEL
touch demo-1.0.dist-info/RECORD
/usr/bin/python3 -m zipfile -c www/simple/demo/demo-1.0-py3-none-any.whl demo.py demo-1.0.dist-info
git init -q www/repo; cp deb/file www/repo; git -C www/repo add file
git -C www/repo -c user.name=test -c user.email=test@example.test commit -qm file; git -C www/repo update-server-info
for private in /var/log/squid /var/spool/squid /dev/shm; do mount -t tmpfs -o mode=1777 tmpfs $private; done
printf 'include /etc/squid/squid.conf\npid_filename none\nvisible_hostname squid.test\n' >squid.conf`

// aptClient knows only the test's repository.
const aptClient = `mkdir -p etc/apt/{apt.conf,sources.list,preferences}.d var/lib/apt/lists/partial var/cache/apt/archives/partial; touch status
echo 'deb [trusted=yes] http://granted.test/apt ./' >etc/apt/sources.list
echo "Dir \"$PWD\"; Dir::State::status \"$PWD/status\";" >apt.conf
export APT_CONFIG=$PWD/apt.conf
apt-get -qq update && apt-get -qq download demo && dpkg-deb -x demo*.deb out && cat out/file`

// TestInteropSquid puts a node behind Debian's Squid, which allows CONNECT only to port 443.
func TestInteropSquid(t *testing.T) {
	if repeatedInIsolation(t) {
		return
	}
	ctx, dir := bounded(t), scratch(t)
	command(t, "sh", "-ec", squidFiles, dir)
	serveProgram(t, ctx, "3128", "/usr/sbin/squid", "-N", "-f", dir+"/squid.conf")

	images := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
	site := http.NewServeMux() // it serves only by name, like a shared host
	site.Handle("granted.test/", http.FileServer(http.Dir(dir+"/www")))
	site.Handle("granted.test/v2/", images)
	site.HandleFunc("other.test/", func(w http.ResponseWriter, r *http.Request) { fmt.Fprintln(w, r.Header.Get("Via")+"fetched") })
	web := &http.Server{Handler: site, ErrorLog: log.New(io.Discard, "", 0)}
	defer web.Close()
	config := newCertificate(t, dir)
	for _, port := range []string{":80", ":443"} {
		l, err := net.Listen("tcp", port)
		loginOK(t, err)
		if port == ":443" {
			l = tls.NewListener(l, config)
		}
		go func() { _ = web.Serve(l) }()
	}
	upload := httptest.NewServer(images)
	defer upload.Close()
	tag, err := name.NewTag(upload.Listener.Addr().String() + "/box:1")
	loginOK(t, err)
	loginOK(t, remote.Write(tag, imageOfFiles(t, nil, "/bin/busybox")))

	startNode := func(t *testing.T, env ...string) *client.Client {
		env = append(env, calm, "HOLDFAST_SANDBOX_EGRESS_ALLOW=10.77.0.0/24", "HOLDFAST_SANDBOX_EGRESS_CA_FILE="+dir+"/tls.pem")
		return dial(t, start(t, bounded(t), cluster.Options{Nodes: 1, Env: env}))
	}
	// fetch requires a new line with logged in Squid's log.
	fetch := func(t *testing.T, cl *client.Client, spec client.TaskSpec, logged string) {
		ctx := bounded(t)
		count := func() int {
			text, _ := os.ReadFile("/var/log/squid/access.log")
			return strings.Count(string(text), logged)
		}
		before := count()
		spec.Resources = client.Resources{CPUMillis: 1000}
		task, err := cl.Wait(ctx, submit(t, ctx, cl, spec).ID)
		loginOK(t, err)
		if !strings.HasSuffix("\n"+task.Result.Tail, "\nfetched\n") {
			t.Fatalf("got %+v", task.Result)
		}
		until(t, ctx, "Squid's log", func(context.Context) error {
			if logged != "" && count() == before {
				return fmt.Errorf("no new line has %q", logged)
			}
			return nil
		})
	}
	pull := client.TaskSpec{Image: "granted.test/box:1", Command: []string{"/busybox", "echo", "fetched"}}

	t.Run("configured", func(t *testing.T) {
		cl := startNode(t, "HOLDFAST_SANDBOX_EGRESS_PROXY=http://127.0.0.1:3128", "HOLDFAST_SANDBOX_EGRESS_NO_PROXY=other.test")
		const tunnel, withoutVariables = "CONNECT 10.77.0.10:443", "unset ${!HTTP@} ${!http@}; "
		for _, c := range []struct{ name, script, logged string }{
			{"apt-get", aptClient, "GET http://granted.test/apt/./demo.deb"},
			{"apt-get without variables", withoutVariables + aptClient, "GET http://granted.test/apt/./demo.deb"},
			{"pip", `/usr/bin/python3 -m pip install -q --disable-pip-version-check -t lib -i https://granted.test/simple demo && /usr/bin/python3 lib/demo.py`, tunnel},
			{"git", `git clone -q https://granted.test/repo/.git && cat repo/file`, tunnel},
			{"git over plain HTTP", `git clone -q http://granted.test/repo/.git && cat repo/file`, "GET http://granted.test/repo/.git/HEAD"},
			{"a host that skips the proxy", `curl -s http://other.test/`, ""},
		} {
			t.Run(c.name, func(t *testing.T) {
				fetch(t, cl, client.TaskSpec{Command: []string{"bash", "-c", c.script}, AllowHosts: []string{"granted.test", "other.test"}}, c.logged)
			})
		}
		t.Run("image", func(t *testing.T) { fetch(t, cl, pull, tunnel) })
	})
	t.Run("image with HTTPS_PROXY", func(t *testing.T) {
		fetch(t, startNode(t, "HTTPS_PROXY=http://127.0.0.1:3128", "NO_PROXY=other.test"), pull, "CONNECT granted.test:443")
	})
}
