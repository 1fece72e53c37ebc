//go:build interop

//interop:apt debootstrap dpkg-dev python3-pip

package e2e

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/chaos/cluster"
)

// collectPackages fills a directory with a minimal Debian, a repository with what Mastra
// installs on it, and a Python package.
func collectPackages(t *testing.T, dir string) {
	command(t, "sh", "-ec", `cd "$0"; ln -s "$1" debian.tar
		tar -xOf debian.tar ./var/lib/dpkg/status >status
		mkdir -p apt/partial
		apt-get install -qy --download-only --no-install-recommends -o Debug::NoLocking=1 -o Dir::State::status="$PWD/status" \
			-o Dir::Cache::archives="$PWD/apt" -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache= s3fs fuse
		(cd apt && dpkg-scanpackages . >Packages)
		mkdir -p fruit-1.dist-info pypi/fruit
		echo 'names = ["pear", "fig"]' >fruit.py
		printf 'Metadata-Version: 2.1\nName: fruit\nVersion: 1\n' >fruit-1.dist-info/METADATA
		printf 'Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n' >fruit-1.dist-info/WHEEL
		touch fruit-1.dist-info/RECORD
		python3 -m zipfile -c pypi/fruit/fruit-1-py3-none-any.whl fruit.py fruit-1.dist-info`, dir, debianRoot(t))
}

// TestInteropE2BDefaults runs frameworks, E2B's CLI and template builds on a new cluster.
func TestInteropE2BDefaults(t *testing.T) {
	packages := os.Getenv("E2B_TEST_PACKAGES")
	if packages == "" {
		packages = t.TempDir()
		collectPackages(t, packages)
		repeatWithoutNetwork(t, "E2B_TEST_PACKAGES="+packages)
		return
	}
	server := httptest.NewServer(http.FileServer(http.Dir(packages)))
	defer server.Close()
	c, err := cluster.Start(t.Context(), cluster.Options{Binary: program, Nodes: 1, Env: []string{"HOLDFAST_SANDBOX_EGRESS_ALLOW=127.0.0.1/32"}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	shell := e2bShell(t, c, "unused.invalid", "REPOSITORY="+server.Listener.Addr().String(), "DEBIAN="+filepath.Join(packages, "debian.tar"))
	node := c.Nodes[0]

	t.Run("openai", func(t *testing.T) { shell(t, node, "node e2b-frameworks.ts openai") })
	t.Run("pip", func(t *testing.T) {
		shell(t, node, `holdfast template create code-interpreter-v1 --memory 1GiB --allow-host $REPOSITORY --permit-hosts --env PIP_INDEX_URL=http://$REPOSITORY/pypi
			node e2b-frameworks.ts pip`)
	})
	t.Run("cli", func(t *testing.T) {
		got := shell(t, node, `id=$(node -e 'import("e2b").then(async (e2b) => { const s = await e2b.Sandbox.create(); await s.commands.run("true pear"); console.log(s.sandboxId) })')
			e2b template list; e2b sandbox logs $id; e2b sandbox kill $id`)
		for _, want := range []string{"code-interpreter-v1", "(built in)", "true pear", "Process ended"} {
			if !strings.Contains(got, want) {
				t.Errorf("no %q in %s", want, got)
			}
		}
	})
	t.Run("debian", func(t *testing.T) {
		shell(t, node, `holdfast image import $DEBIAN --name debian:minimal
			printf 'FROM debian:minimal\nARG MIRROR\nRUN echo "deb [trusted=yes] http://$MIRROR/apt ./" >/etc/apt/sources.list\n' |
				holdfast image build . --file - --name debian:local --build-arg MIRROR=$REPOSITORY
			holdfast template create base --image debian:local --allow-host $REPOSITORY --permit-hosts`)
		t.Run("mastra", func(t *testing.T) { shell(t, node, "node e2b-frameworks.ts mastra") })
		t.Run("build", func(t *testing.T) { shell(t, node, "node e2b-frameworks.ts build") })
	})
}
