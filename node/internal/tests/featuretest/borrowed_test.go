package featuretest

import (
	"bytes"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/registry"
	"github.com/google/go-containerregistry/pkg/v1/remote"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/node"
	"holdfast/node/nodetest"
)

// guards P7
func TestNoBorrowedIdentities(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	needsRoot(t)
	t.Parallel()
	share := t.TempDir()
	workersMust(t, os.Chmod(share, 0o755))
	for _, user := range []string{"colleague", "named", "offered"} {
		home := filepath.Join(share, user)
		workersMust(t, os.Mkdir(home, 0o755))
		workersMust(t, os.WriteFile(home+"/id", []byte("private"), 0o600))
		workersMust(t, os.Chown(home, 4321, 4321))
		workersMust(t, os.Chown(home+"/id", 4321, 4321))
	}
	server, ctx := secretCluster(t, 1)[0], t.Context()
	worker := nodetest.StartWorker(t, server, func(c *node.Config) {
		c.Labels, c.Sandbox.Paths = map[string]string{"name": c.Name}, []string{share + ":rw", share + "/offered:rw"}
	})
	ann, bob := server.Client(t, server.Token(t, "submitter")), server.Client(t, server.Token(t, "submitter"))
	operator := server.Client(t, server.Token(t, "operator"))
	const permit = `permit (principal, action in [Action::"read", Action::"write"], resource in Path::%q);`
	rules := fmt.Sprintf(permit+permit, share, share+"/named")
	accessMust(server.Admin.ReplacePolicy(ctx, rules))(t)
	run := func(t *testing.T, c *client.Client, spec client.TaskSpec) string {
		t.Helper()
		result := accessMust(c.Wait(ctx, accessMust(c.Submit(ctx, spec))(t).ID))(t).Result
		return result.Tail + result.Message
	}

	t.Run("mount", func(t *testing.T) {
		mounting := func(dir string, writable bool, command ...string) client.TaskSpec {
			spec := linkSpec(worker)
			spec.Command, spec.Mounts = command, []client.Mount{{Source: filepath.Join(share, dir), Target: "/in", Writable: writable}}
			return spec
		}
		for _, c := range []struct {
			caller   *client.Client
			dir      string
			writable bool
			want     string
		}{
			{ann, "colleague", false, "Permission denied"},
			{ann, "colleague", true, "in a rule of the policy"},
			{ann, "named", true, "private"},
			{ann, "offered", true, "private"},
			{server.Admin, "colleague", true, "private"},
		} {
			mcpContains(t, run(t, c.caller, mounting(c.dir, c.writable, "cat", "/in/id")), c.want)
		}
		tenantAdmin := server.Client(t, accessToken(t, server.Admin, client.TokenRequest{Role: "admin", Namespace: "default"}).Secret)
		for dir, want := range map[string]string{"colleague": client.CodeGrantDenied, "offered": ""} {
			spec := mounting(dir, false)
			workspaceCreate(t, server.Admin, client.WorkspaceRequest{Name: dir, Spec: &spec})
			_, err := tenantAdmin.ExecWorkspace(ctx, dir, workspaceScript("cat /in/id"), nil)
			loginWant(t, want, err)
			secretOK(t, server.Admin.DeleteWorkspace(ctx, dir))
		}
	})

	t.Run("service", func(t *testing.T) {
		spec := linkSpec(worker)
		spec.Command = linkPerl(`$l = IO::Socket::INET->new(LocalPort => 5432, Listen => 8) or die; while ($c = $l->accept) { print $c "from ", $c->peerhost; close $c }`)
		target := accessMust(ann.Submit(ctx, spec))(t)
		spec = linkSpec(worker, "db="+target.ID+":5432")
		spec.Command = linkPerl(`for (1..1200) { last if $c = IO::Socket::INET->new("db:5432"); select undef, undef, undef, 0.05 } print <$c>`)
		mcpContains(t, run(t, ann, spec), "from 192.0.0.")
	})

	t.Run("image", func(t *testing.T) {
		store := registry.New(registry.Logger(log.New(io.Discard, "", 0)))
		mirror := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch {
			case strings.Contains(r.URL.Path, "/hidden/"): // as Docker Hub does for a name that it lacks
				w.WriteHeader(http.StatusUnauthorized)
			case strings.Contains(r.URL.Path, "/throttled/"):
				w.WriteHeader(http.StatusTooManyRequests)
			default:
				store.ServeHTTP(w, r)
			}
		}))
		defer mirror.Close()
		closed := httptest.NewServer(nil)
		closed.Close()
		blobSetting(t, server, "images.mirrors", map[string]string{"docker.io": mirror.URL, "away.invalid": closed.URL})
		public := imageWithShell(t, runtime.GOARCH, "public")
		for _, tag := range []string{"python:3.13", "approved:1"} {
			secretOK(t, remote.Push(accessMust(name.NewTag(mirror.Listener.Addr().String()+"/library/"+tag))(t), public))
		}
		root := rootFSTar(t)
		imported := map[string]string{}
		for tag, importer := range map[string]*client.Client{
			"python:3.13": bob, "own:1": bob, "hidden:1": bob, "throttled:1": bob, "away.invalid/app:1": bob, "approved:1": operator,
		} {
			imported[tag] = accessMust(importer.ImportImage(ctx, tag, bytes.NewReader(root), nil))(t).Digest
		}
		using := func(image string) client.TaskSpec {
			return client.TaskSpec{Image: image, Command: []string{"true"}, Abilities: []string{"absent"}}
		}
		gets := func(c *client.Client, image, digest string) {
			t.Helper()
			task := accessMust(c.Get(ctx, accessMust(c.Submit(ctx, using(image)))(t).ID))(t)
			mcpContains(t, task.Spec.Image, "@"+digest)
		}
		served := accessMust(public.Digest())(t).String()
		for _, digest := range []string{served, imported["python:3.13"]} {
			imageRefused(t, ann, using("python:3.13"), "python:3.13@"+digest)
			gets(ann, "python:3.13@"+digest, digest)
		}
		imageRefused(t, server.Admin, using("python:3.13"), "serves that name too")
		gets(bob, "python:3.13", imported["python:3.13"])
		for _, tag := range []string{"own:1", "hidden:1", "away.invalid/app:1", "approved:1"} {
			gets(ann, tag, imported[tag])
		}
		imageRefused(t, ann, using("throttled:1"), "did not say whether")
		accessMust(server.Admin.ReplacePolicy(ctx, rules+`forbid (principal, action, resource == Registry::"docker.io");`))(t)
		gets(ann, "python:3.13", imported["python:3.13"])
	})
}
