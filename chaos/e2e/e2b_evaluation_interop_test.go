//go:build interop

//interop:apt debootstrap dpkg-dev

package e2e

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"holdfast/chaos/cluster"
)

// collectTools fills a directory with a minimal Debian, and a repository with what the tasks install.
func collectTools(t *testing.T, dir string) {
	command(t, "sh", "-ec", `cd "$0"; ln -s "$1" debian.tar
		tar -xOf debian.tar ./var/lib/dpkg/status >status
		mkdir -p apt/partial
		apt-get install -qy --download-only --no-install-recommends -o Debug::NoLocking=1 -o Dir::State::status="$PWD/status" \
			-o Dir::Cache::archives="$PWD/apt" -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache= tmux sudo curl file
		cd apt && dpkg-scanpackages . >Packages`, dir, debianRoot(t))
}

// TestInteropE2BEvaluation follows docs/agents/evaluations.md, with a harness that uses E2B's SDK as Harbor does.
func TestInteropE2BEvaluation(t *testing.T) {
	packages := os.Getenv("E2B_TEST_PACKAGES")
	if packages == "" {
		packages = t.TempDir()
		collectTools(t, packages)
		repeatWithoutNetwork(t, "E2B_TEST_PACKAGES="+packages)
		return
	}
	serve := func() string {
		server := httptest.NewServer(http.FileServer(http.Dir(packages)))
		t.Cleanup(server.Close)
		return server.Listener.Addr().String()
	}
	c, err := cluster.Start(t.Context(), cluster.Options{Binary: program, Nodes: 1, Env: []string{calm, "HOLDFAST_SANDBOX_EGRESS_ALLOW=127.0.0.1/32"}})
	loginOK(t, err)
	defer c.Close()
	node := c.Nodes[0]
	shell := e2bShell(t, c, "unused.invalid", "REPOSITORY="+serve(), "OTHER_HOST="+serve(), "DEBIAN="+filepath.Join(packages, "debian.tar"))
	// asSubmitter prepares a namespace, and returns a function that runs a script there with a submitter's key.
	asSubmitter := func(t *testing.T, namespace, runtime string) func(*testing.T, string) {
		in := "export HOLDFAST_NAMESPACE=" + namespace + " RUNTIME=" + runtime + "; "
		shell(t, node, in+`holdfast namespace create $HOLDFAST_NAMESPACE
			holdfast image import $DEBIAN --name debian:minimal
			printf '%s\n' 'FROM debian:minimal' "RUN echo 'deb [trusted=yes] http://$REPOSITORY/apt ./' >/etc/apt/sources.list" \
				'RUN apt-get update && apt-get install -y tmux sudo curl' |
				holdfast image build . --file - --name tools:local --runtime $RUNTIME --allow-host $REPOSITORY
			holdfast template create base --runtime $RUNTIME --image tools:local --allow-host $REPOSITORY --permit-hosts
			holdfast policy permit-host $OTHER_HOST`)
		return func(t *testing.T, script string) { shell(t, node, in+`eval "$(holdfast e2b env)"; `+script) }
	}

	t.Run("gvisor", func(t *testing.T) {
		shell(t, node, `echo 'forbid (principal in Tenant::"evals", action == Action::"use", resource == Runtime::"native");' | holdfast policy set -`)
		harness := asSubmitter(t, "evals", "gvisor")
		t.Run("tools", func(t *testing.T) { harness(t, "node e2b-evaluation.ts tools") })
		t.Run("suite", func(t *testing.T) { harness(t, "node e2b-evaluation.ts suite") })
	})
	t.Run("native", func(t *testing.T) { asSubmitter(t, "native", "native")(t, "node e2b-evaluation.ts native") })
}
