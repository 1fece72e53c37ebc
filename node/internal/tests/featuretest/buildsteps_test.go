package featuretest

import (
	"crypto/sha256"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"sync/atomic"
	"testing"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/internal/imagebuild"
	"holdfast/internal/imagebuild/dockerfile"
	"holdfast/node"
	"holdfast/node/internal/storage/workcopy/copystore"
)

// buildApp builds the image "app" from a context that has a file and an archive, and returns the log.
func buildApp(t *testing.T, c *client.Client, spec client.TaskSpec, text string, watch io.Writer) (string, error) {
	ctx, dir := t.Context(), t.TempDir()
	secretOK(t, os.WriteFile(dir+"/bound", []byte("from-the-context\n"), 0o644))
	secretOK(t, os.WriteFile(dir+"/files.tar", buildTar(t, map[string][]byte{"was-dir": []byte("file\n"), "was-file/": nil}), 0o644))
	var log strings.Builder
	file := accessMust(dockerfile.Parse("Dockerfile", []byte(text), nil))(t)
	files := accessMust(dockerfile.OpenContext(dir))(t)
	defer files.Close()
	spec.Image = file.Base
	b := accessMust(imagebuild.Start(ctx, c, imagebuild.Options{Spec: spec, Log: io.MultiWriter(&log, watch)}))(t)
	defer b.Close(ctx)
	err := file.Build(ctx, b, files, &log)
	if err == nil {
		_, err = b.Commit(ctx, "app")
	}
	return log.String(), err
}

func TestBuildWithStagesAndMounts(t *testing.T) {
	suite.Mark(t, suite.Full)
	t.Parallel()
	server := secretCluster(t, 1)[0]
	ctx, c := t.Context(), server.Client(t, server.Token(t, "submitter"))
	buildBase(t, server.Admin, "base", "sh", "cat", "sleep", "chmod")
	secretSet(t, server.Admin, "token", "top-secret")
	secretSet(t, server.Admin, "withheld", "other-secret")
	accessMust(server.Admin.SetSetting(ctx, "rate_limit.files", 1))(t) // for the commit
	const text = `FROM base AS stage
WORKDIR /work
RUN --mount=type=cache,target=/etc/cache echo in-the-$((1+1))-cache >/etc/cache/file && chmod a-w /etc/cache
RUN --mount=type=cache,target=/etc/cache --mount=source=bound,target=/etc/group \
	case $(cat /etc/cache/file /etc/group) in in-*context) echo mounted >/work/a;; esac
RUN --mount=type=secret,id=token,target=/in/token,env=TOKEN --mount=type=secret,id=withheld \
	[ $(cat /in/token) = $TOKEN ] && [ ! -e /run/secrets/withheld ] && echo ${#TOKEN} >/work/b
RUN sleep 600 & echo $! >/pid
RUN ! kill -0 $(cat /pid) && echo $TOKEN /run/secrets/* /i[n] /etc/cach[e] $(cat /etc/group) >/work/c
FROM scratch
COPY --from=base --exclude=etc / /
COPY --from=stage /work/* /tmp/
`
	if log, err := buildApp(t, c, client.TaskSpec{UseSecrets: []client.SecretRef{{Name: "token"}}}, text, io.Discard); err != nil {
		t.Fatalf("%v\n%s", err, log)
	}
	secretRun(t, c, client.TaskSpec{Image: "app", Writable: true, Command: []string{"sh", "-c", "cat /tmp/*"}},
		"mounted\n10\n/run/secrets/* /i[n] /etc/cach[e] root:x:0:\n")

	accessMust(server.Admin.SetSetting(ctx, "rate_limit.files", 0))(t)
	var withCache int
	for _, save := range accessMust(c.WorkspaceSaves(ctx))(t).Saves {
		r := accessMust(server.Admin.OpenBlob(ctx, client.Blob{Digest: save.Digest, Size: save.Size}))(t)
		content := string(accessMust(io.ReadAll(r))(t))
		r.Close()
		if strings.Contains(content, "top-secret") || strings.Contains(content, "from-the-context") {
			t.Errorf("%s has what was mounted", save.Name)
		}
		withCache += strings.Count(content, "in-the-2-cache")
	}
	if withCache != 1 {
		t.Errorf("%d saves have the cache mount's file; only its own should", withCache)
	}

	const readCache = "FROM base\nRUN --mount=type=cache,target=/etc/cache cat /etc/cache/file; exit 3"
	for caller, want := range map[*client.Client]bool{c: true, server.Admin: false} {
		if log, _ := buildApp(t, caller, client.TaskSpec{}, readCache, io.Discard); strings.Contains(log, "in-the-2-cache") != want {
			t.Errorf("a later build has the cache mount's file: want %v\n%s", want, log)
		}
	}
	if left := accessMust(c.Workspaces(ctx))(t).Workspaces; len(left) > 0 {
		t.Errorf("builds left %d workspaces", len(left))
	}
}

func TestBuildAddsOverWhatIsInTheWay(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	c := secretCluster(t, 1)[0].Admin
	buildBase(t, c, "base", "sh", "cat", "mkdir", "ln")
	const text = `FROM base
RUN mkdir -p was-dir/sub && echo >was-file && ln -s missing/target dangling
ADD files.tar /
COPY bound /dangling/sub/
RUN cd was-file && cat /was-dir /missing/target/sub/bound`
	mcpContains(t, accessMust(buildApp(t, c, client.TaskSpec{}, text, io.Discard))(t), "file\nfrom-the-context\n")
}

func TestCachedStepKeepsItsHardLinks(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	c := secretCluster(t, 1)[0].Admin
	buildBase(t, c, "base", "sh", "cat", "ln", "head")
	first := fmt.Sprintf("FROM base\nRUN head -c %d /dev/urandom >large && echo old >a && ln a b\n", copystore.MinLayerBytes)
	build := func(text string) string {
		return accessMust(buildApp(t, c, client.TaskSpec{}, first+"RUN echo "+text+" >>a && cat b", io.Discard))(t)
	}
	mcpContains(t, build("fresh"), "old\nfresh\n")
	mcpContains(t, build("resumed"), "CACHED", "old\nresumed\n")
}

type buildWatcher func(output string)

func (w buildWatcher) Write(b []byte) (int, error) {
	w(string(b))
	return len(b), nil
}

func TestInterruptedStepStartsAgainFromItsSave(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	c := secretCluster(t, 1)[0].Admin
	ctx := t.Context()
	buildBase(t, c, "base", "sh", "cat")
	// The stop comes after the step has changed a file, and the workspace starts again with that change.
	stopped := false
	stopOnce := buildWatcher(func(output string) {
		if strings.Contains(output, "changed") && !stopped {
			stopped = true
			name := accessMust(c.Workspaces(ctx))(t).Workspaces[0].Name
			accessMust(c.StopWorkspace(ctx, name))(t)
			accessMust(c.StartWorkspace(ctx, name, client.WorkspaceStart{}))(t)
		}
	})
	log, err := buildApp(t, c, client.TaskSpec{}, "FROM base\nRUN echo first >/file\nRUN echo second >>/file; echo changed", stopOnce)
	if err != nil || !strings.Contains(log, "the step starts again") {
		t.Fatalf("%v\n%s", err, log)
	}
	secretRun(t, c, client.TaskSpec{Image: "app", Command: []string{"cat", "/file"}}, "first\nsecond\n")
}

func TestBuildDownloadsOnlyFromItsHosts(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	var strayRequests atomic.Int32
	other := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { strayRequests.Add(1) }))
	defer other.Close()
	routes := http.NewServeMux()
	routes.HandleFunc("/file", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "served") })
	routes.Handle("/away", http.RedirectHandler(other.URL, http.StatusFound))
	allowed := httptest.NewServer(routes)
	defer allowed.Close()
	c := secretCluster(t, 1, func(c *node.Config) { c.Sandbox.EgressAllow = []string{"127.0.0.1/32"} })[0].Admin
	buildBase(t, c, "base", "cat")
	spec := client.TaskSpec{AllowHosts: []string{allowed.Listener.Addr().String()}}
	checksum := func(text string) string { return fmt.Sprintf("--checksum=sha256:%x ", sha256.Sum256([]byte(text))) }
	for source, want := range map[string]string{
		checksum("served") + allowed.URL + "/file": "<nil>",
		checksum("other") + allowed.URL + "/file":  "the download has the checksum",
		allowed.URL + "/absent":                    "status 404",
		allowed.URL + "/away":                      "denied",
	} {
		if _, err := buildApp(t, c, spec, "FROM base\nADD "+source+" /", io.Discard); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", source, err, want)
		}
	}
	secretRun(t, c, client.TaskSpec{Image: "app", Command: []string{"cat", "/file"}}, "served")
	if strayRequests.Load() > 0 {
		t.Error("a redirect reached a host that is not allowed")
	}
}

// countRegistryRequests gives docker.io a mirror that has no image.
func countRegistryRequests(t *testing.T, admin *client.Client) *atomic.Int32 {
	var requests atomic.Int32
	mirror := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		http.NotFound(w, r)
	}))
	t.Cleanup(mirror.Close)
	accessMust(admin.SetSetting(t.Context(), "images.mirrors", map[string]string{"docker.io": mirror.URL}))(t)
	return &requests
}

func TestBuildOutlastsItsImagesAndItsCache(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	ctx, c := t.Context(), secretCluster(t, 1)[0].Admin
	requests := countRegistryRequests(t, c)
	buildBase(t, c, "base", "sh", "cat")
	buildBase(t, c, "tools", "id")
	const cached = "FROM base\nRUN echo one >/file\nRUN echo two >>/file\n"
	accessMust(buildApp(t, c, client.TaskSpec{}, cached, io.Discard))(t)
	before := accessMust(c.WorkspaceSaves(ctx))(t).Saves
	mcpContains(t, accessMust(buildApp(t, c, client.TaskSpec{}, cached, io.Discard))(t), "CACHED")
	for i, save := range accessMust(c.WorkspaceSaves(ctx))(t).Saves {
		if !save.CreatedAt.After(before[i].CreatedAt) {
			t.Errorf("using %s did not renew it", save.Name)
		}
	}

	removeAll := buildWatcher(func(output string) {
		if strings.Contains(output, "CACHED") {
			accessMust(imagebuild.Prune(ctx, c))(t)
			buildBase(t, c, "base", "id")
			secretOK(t, c.DeleteImage(ctx, "tools"))
		}
	})
	log, err := buildApp(t, c, client.TaskSpec{}, cached+"COPY --from=tools /bin/id /id", removeAll)
	if err != nil || strings.Count(log, "CACHED") != 1 || requests.Load() > 0 {
		t.Fatalf("%v, after %d requests to the registry\n%s", err, requests.Load(), log)
	}
	secretRun(t, c, client.TaskSpec{Image: "app", Command: []string{"sh", "-c", "cat /file; echo /i?"}}, "one\ntwo\n/id\n")
}

func TestDeletedImageIsNotSoughtInARegistry(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	server := secretCluster(t, 1)[0]
	ctx, c, other := t.Context(), server.Client(t, server.Token(t, "submitter")), server.Client(t, server.Token(t, "submitter"))
	requests := countRegistryRequests(t, server.Admin)
	buildBase(t, c, "private", "sh")
	create := func(c *client.Client, image string) error {
		return loginErr(c.CreateWorkspace(ctx, client.WorkspaceRequest{Name: "source", Spec: &client.TaskSpec{Image: image}}))
	}
	secretOK(t, create(c, "private"))
	pinned := accessMust(c.WaitWorkspace(ctx, "source"))(t).Image
	accessMust(c.CreateWorkspaceSave(ctx, "source", client.WorkspaceSaveRequest{Name: "kept"}))(t)
	buildBase(t, c, "private", "id")
	secretOK(t, c.DeleteWorkspace(ctx, "source"))
	mcpContains(t, fmt.Sprint(create(other, pinned)), "was replaced")
	secretOK(t, c.DeleteImage(ctx, "private"))
	for _, reference := range []string{"private", pinned, strings.Replace(pinned, ":latest", "", 1)} {
		mcpContains(t, fmt.Sprint(create(other, reference)), "was deleted", "--forget")
	}
	fromSave := client.WorkspaceRequest{Name: "copy", Template: "kept"}
	mcpContains(t, fmt.Sprint(loginErr(server.Admin.CreateWorkspace(ctx, fromSave))), "was deleted")
	accessMust(c.CreateWorkspace(ctx, fromSave))(t)
	accessMust(c.WaitWorkspace(ctx, "copy"))(t)

	loginWant(t, client.CodeConflict, other.ForgetImage(ctx, "private"))
	secretOK(t, c.ForgetImage(ctx, "private"))
	mcpContains(t, fmt.Sprint(loginErr(server.Admin.CreateWorkspace(ctx, fromSave))), "was deleted")
	if requests.Load() > 0 {
		t.Error("the registry was asked")
	}
	if err := create(other, "private"); err == nil || requests.Load() == 0 {
		t.Errorf("a forgotten name did not go to the registry: %v", err)
	}
}
