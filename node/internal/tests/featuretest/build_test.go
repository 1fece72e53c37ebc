package featuretest

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/internal/imagebuild"
	"holdfast/internal/imagebuild/dockerfile"
	"holdfast/node/nodetest"
	"holdfast/sandbox"
)

func buildTar(t *testing.T, files map[string][]byte) []byte {
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for name, data := range files {
		err := w.WriteHeader(&tar.Header{Name: name, Mode: 0o755, Size: int64(len(data))})
		_, writeErr := w.Write(data)
		secretOK(t, errors.Join(err, writeErr))
	}
	secretOK(t, w.Close())
	return archive.Bytes()
}

// buildBase imports an image with the given programs of the host, in /bin.
func buildBase(t *testing.T, c *client.Client, name string, programs ...string) {
	if err := sandbox.CanOverlay(); err != nil && os.Getenv("CI") != "true" {
		t.Skip(err)
	}
	files := map[string][]byte{
		"etc/passwd":  []byte("root:x:0:0::/root:/bin/sh\n"),
		"etc/group":   []byte("root:x:0:\n"),
		"etc/profile": []byte(`PATH=/bin; for f in /etc/profile.d/*.sh; do [ -r "$f" ] && . "$f"; done` + "\n"),
	}
	for _, program := range programs {
		path := accessMust(exec.LookPath(program))(t)
		for _, file := range imageProgram(path) {
			name := strings.Replace(file, path, "/bin/"+program, 1)
			files["."+name] = accessMust(os.ReadFile(file))(t)
		}
	}
	accessMust(c.ImportImage(t.Context(), name, bytes.NewReader(buildTar(t, files)), nil))(t)
}

func TestDockerfileBuild(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	server := secretCluster(t, 1)[0]
	ctx, c, dir := t.Context(), server.Client(t, server.Token(t, "submitter")), t.TempDir()
	buildBase(t, c, "base", "sh", "id", "cat", "mkdir", "ln", "readlink")
	write := func(name, text string) {
		secretOK(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
		secretOK(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o644))
	}
	write("src/main", "one\n")
	write("src/private.key", "")
	write(".dockerignore", "**/*.key\n")
	secretOK(t, os.Symlink("/bin/sh", filepath.Join(dir, "src/shell")))
	build := func(c *client.Client, text string) (string, error) {
		var log strings.Builder
		file := accessMust(dockerfile.Parse("Dockerfile", []byte(text), map[string]string{"WORD": "given"}))(t)
		files := accessMust(dockerfile.OpenContext(dir))(t)
		defer files.Close()
		b := accessMust(imagebuild.Start(ctx, c, imagebuild.Options{Spec: client.TaskSpec{Image: file.Base}, Log: &log}))(t)
		defer b.Close(ctx)
		err := file.Build(ctx, b, files, &log)
		if err == nil {
			_, err = b.Commit(ctx, "app")
		}
		return log.String(), err
	}
	const text = `FROM base
ARG WORD=default
ENV PATH=/opt/bin:$PATH GREETING="$WORD word"
RUN echo app:x:1234:99::/home/app:/bin/sh >>/etc/passwd && mkdir /tmp && echo $WORD >/tmp/word
USER app
WORKDIR /srv
COPY src/ .
RUN <<END
echo $(id -u) $HOME $(cat /tmp/word) >built
END
CMD echo $(id -u) $PATH $GREETING [$WORD] * $(cat built main) $(readlink shell)
`
	expect := func(cached int, main string) {
		t.Helper()
		log, err := build(c, text)
		if err != nil || strings.Count(log, "CACHED") != cached {
			t.Fatalf("want %d cached steps: %v\n%s", cached, err, log)
		}
		secretRun(t, c, client.TaskSpec{Image: "app", Writable: true}, "1234 /opt/bin:/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin "+
			"given word [] built main shell 1234 /home/app given "+main+" /bin/sh\n")
	}
	expect(0, "one")
	write("src/main", "two\n")
	expect(2, "two")
	expect(4, "two")

	for steps, want := range map[string]string{
		"RUN echo before; exit 3": "Dockerfile:2: the command ended with exit code 3",
		"COPY src/private.key /":  ".dockerignore excludes it",
		"USER absent":             "the image's user",
	} {
		if _, err := build(c, "FROM base\n"+steps); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", steps, err, want)
		}
	}
	if left := accessMust(c.Workspaces(ctx))(t).Workspaces; len(left) > 0 {
		t.Errorf("builds left %d workspaces", len(left))
	}
	if others := accessMust(imagebuild.Prune(ctx, server.Admin))(t); others != 0 {
		t.Errorf("an admin's cache had %d steps of another", others)
	}
	if own := accessMust(imagebuild.Prune(ctx, c))(t); own != 6 {
		t.Errorf("pruned %d steps, want 6", own)
	}
}

// roundRobin sends each of E2B's requests to the next server.
type roundRobin struct {
	t     *testing.T
	nodes []loginNode
	next  int
}

func (r *roundRobin) node() loginNode {
	r.next++
	return r.nodes[r.next%len(r.nodes)]
}

func (r *roundRobin) send(header, credential, route, body string) string {
	r.t.Helper()
	return rightsSend(r.t, r.node(), header, credential, strings.Replace(route, " ", " /e2b", 1), body)
}

func decodeResponse[T any](t *testing.T, response string) (v T) {
	t.Helper()
	if response[0] != '2' || json.Unmarshal([]byte(response[len("200 "):]), &v) != nil {
		t.Fatal(response)
	}
	return v
}

// run returns a command's output, as the SDKs start it.
func (r *roundRobin) run(box rightsSandbox, user, script string, header ...string) string {
	r.t.Helper()
	n := r.node()
	message := accessMust(json.Marshal(map[string]any{"process": map[string]any{"cmd": "/bin/bash", "args": []string{"-l", "-c", script}}}))(r.t)
	body := append([]byte{0, 0, 0, byte(len(message) >> 8), byte(len(message))}, message...)
	req := accessMust(http.NewRequestWithContext(r.t.Context(), "POST", mcpOrigin(n.Node)+"/e2b/process.Process/Start", bytes.NewReader(body)))(r.t)
	req.Header = http.Header{"X-Access-Token": {box.Access}, "Content-Type": {"application/connect+json"}}
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}
	if user != "" {
		req.SetBasicAuth(user, "")
	}
	resp := accessMust(n.HTTP.Do(req))(r.t)
	defer resp.Body.Close()
	var output string
	for frames := accessMust(io.ReadAll(resp.Body))(r.t); len(frames) > 5; {
		end := 5 + int(frames[3])<<8 + int(frames[4])
		var m struct {
			Event struct {
				Data struct{ Stdout, Stderr []byte }
			}
			Error struct{ Message string }
		}
		secretOK(r.t, json.Unmarshal(frames[5:end], &m))
		output += string(m.Event.Data.Stdout) + string(m.Event.Data.Stderr) + m.Error.Message
		frames = frames[end:]
	}
	return output
}

func newRoundRobin(t *testing.T) *roundRobin {
	r := &roundRobin{t: t}
	for _, n := range secretCluster(t, 2) {
		r.nodes = append(r.nodes, loginOn(t, n))
	}
	return r
}

func TestE2BTemplateBuild(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	r := newRoundRobin(t)
	n := r.nodes[0]
	ctx := t.Context()
	scoped := func(more ...string) string {
		limits := &client.TokenRestrictions{Scopes: append(more, "workspaces:read", "workspaces:write")}
		return accessMust(n.Admin.CreateToken(ctx, client.TokenRequest{Role: "submitter", Restrictions: limits}))(t).Secret
	}
	key := scoped("import-image", "list-images", "delete-image") // as from 'holdfast e2b env'
	stranger := scoped()
	owner := n.Client(t, key)
	buildBase(t, n.Admin, "small", "sh", "bash", "id", "cat", "mkdir", "grep", "sleep", "rm")
	control := func(route, body string) string { return r.send("X-Api-Key", key, route, body) }

	const hash = "0123456789abcdef"
	var packed bytes.Buffer
	zipper := gzip.NewWriter(&packed)
	accessMust(zipper.Write(buildTar(t, map[string][]byte{"tools/greet": []byte("#!/bin/sh\necho hello\n")})))(t)
	secretOK(t, zipper.Close())
	build := func(start string) string {
		t.Helper()
		ids := decodeResponse[struct{ TemplateID, BuildID string }](t, control("POST /v3/templates", `{"name":"My_App","memoryMB":128}`))
		link := decodeResponse[struct {
			Present bool
			URL     string
		}](t, control("GET /templates/"+ids.TemplateID+"/files/"+hash, ""))
		if _, upload, _ := strings.Cut(link.URL, "/e2b"); !link.Present {
			mcpContains(t, r.send("Accept", "*/*", "PUT "+upload, packed.String()), "200 ")
			_, token, _ := strings.Cut(upload, "=")
			mcpContains(t, r.send("X-Access-Token", token, "GET /health", ""), "401 ")
		}
		path := "/templates/" + ids.TemplateID + "/builds/" + ids.BuildID
		mcpContains(t, control("POST /v2"+path, fmt.Sprintf(`{"fromImage":"small","startCmd":%q,"readyCmd":"[ -s /dev/shm/up ]","steps":[
			{"type":"COPY","args":["tools/*","/opt/bin","",""],"filesHash":%q},
			{"type":"ENV","args":["PATH","/opt/bin:$PATH"]},
			{"type":"RUN","args":["greet >/tmp/word"]},
			{"type":"RUN","args":["echo $(cat /tmp/word) $(id -un) >built; echo progress"]}]}`, start, hash)), "202 ")
		mcpContains(t, r.send("X-Api-Key", stranger, "GET "+path+"/status", ""), "404 ")
		var status string
		nodetest.Eventually(t, func() error {
			if status = control("GET "+path+"/status", ""); strings.Contains(status, `"status":"building"`) {
				return errors.New(status)
			}
			return nil
		})
		return status
	}
	mcpContains(t, build("echo first >/dev/shm/up; sleep 600"), `"status":"ready"`, `"message":"progress"`)
	mcpContains(t, build("echo broken; exit 7"), `"status":"error"`, `"step":"finalize"`, "CACHED", "exit code 7", "broken")
	mcpContains(t, r.send("X-Api-Key", stranger, "POST /v3/templates", `{"name":"My_App"}`), "403 ")

	box := rightsOpen(t, n, key, "", `{"templateID":"My_App"}`)
	want := "hello user hello first /tmp/word user " + box.ID + " /home/user\n"
	const script = "echo $(cat built; greet; cat /dev/shm/up) /tmp/w* $USER $E2B_SANDBOX_ID $PWD"
	// The pause would lose a file in /dev/shm. The start command's processes are no loss.
	mcpContains(t, r.run(box, "", script+"; rm /dev/shm/up"), want)
	mcpContains(t, control("POST /sandboxes/"+box.ID+"/pause", "{}"), "204 ")
	mcpContains(t, r.run(rightsOpen(t, n, key, "/"+box.ID+"/connect", "{}"), "", script), want)
	mcpContains(t, control("GET /templates", ""), `"templateID":"my-app-`, `"memoryMB":128`)
	mcpContains(t, control("GET /snapshots", ""), "200 []")
	if images := accessMust(owner.Images(ctx))(t).Images; len(images) != 2 {
		t.Errorf("want the base and the template's image, got %v", images)
	}
	ids := decodeResponse[struct{ BuildID string }](t, control("POST /v3/templates", `{"name":"other"}`))
	mcpContains(t, control("POST /v2/templates/other/builds/"+ids.BuildID, `{"fromTemplate":"base"}`), "400 ", "the node's own programs")
	mcpContains(t, r.send("X-Api-Key", stranger, "POST /v2/templates/other/builds/"+ids.BuildID, `{"fromImage":"small"}`),
		"403 ", "do not include import-image", "holdfast e2b env")
	accessMust(n.Admin.CreateTemplate(ctx, client.TemplateRequest{Name: "theirs"}))(t)
	for _, taken := range []string{"theirs", "base"} {
		mcpContains(t, control("POST /v2/templates/"+taken+"/builds/"+ids.BuildID, `{"fromImage":"small"}`), "409 ", "choose another name")
	}
	shareBuilds(t, control)
}

func TestTemplateThatCannotWorkIsRefused(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	server := secretCluster(t, 1)[0]
	ctx, c := t.Context(), server.Admin
	buildBase(t, c, "shell", "sh")
	buildBase(t, c, "bare", "id")
	for want, req := range map[string]client.TemplateRequest{
		"commands need a shell": {Name: "a", Spec: &client.TaskSpec{Image: "bare"}},
		"needs python3":         {Name: "code-interpreter-v1", Spec: &client.TaskSpec{Image: "shell"}},
		"pass --user":           {Name: "a", Spec: &client.TaskSpec{Image: "shell", Writable: true, User: "absent"}},
		"no node could run":     {Name: "a", Spec: &client.TaskSpec{Resources: client.Resources{MemoryBytes: 1 << 40}}},
	} {
		if _, err := c.CreateTemplate(ctx, req); !client.HasCode(err, client.CodeInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	created := accessMust(c.CreateTemplate(ctx, client.TemplateRequest{Name: "a", Spec: &client.TaskSpec{Image: "shell", AllowHosts: []string{"packages.invalid"}}}))(t)
	mcpContains(t, created.Notice+created.HostsNotice, "no /bin/bash", "permit-host --namespace default 'packages.invalid'")
	r := &roundRobin{t: t, nodes: []loginNode{loginOn(t, server)}}
	mcpContains(t, r.run(rightsOpen(t, r.node(), server.AdminToken, "", `{"templateID":"a"}`), "", "echo $0"), "/bin/sh\n")

	other := server.Client(t, server.Token(t, "submitter"))
	loginWant(t, client.CodeConflict, loginErr(other.CreateTemplate(ctx, client.TemplateRequest{Name: "a", Replace: true})))
	if left := accessMust(c.Workspaces(ctx))(t).Workspaces; len(left) != 1 {
		t.Errorf("trials left workspaces: %v", left)
	}
}
