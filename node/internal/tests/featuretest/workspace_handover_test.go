package featuretest

import (
	"bytes"
	"context"
	"io"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	"github.com/google/go-containerregistry/pkg/v1/tarball"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/internal/backup"
	"holdfast/node/nodetest"
)

// newSubmitter returns a new token's principal and its client.
func newSubmitter(t *testing.T, n *nodetest.Node) (string, *client.Client) {
	token := accessMust(n.Admin.CreateToken(t.Context(), client.TokenRequest{Role: "submitter"}))(t)
	return "token:" + token.ID, n.Client(t, token.Secret)
}

// guards P8
func TestTransferEndsTheFormerOwnersAccess(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	server := secretCluster(t, 1)[0]
	admin, ctx := nodetest.StartServer(t, server, "replica").Admin, t.Context() // not the leader
	_, alice := newSubmitter(t, server)
	bobID, bob := newSubmitter(t, server)
	secretSet(t, admin, "key", "value")
	blobSetting(t, server, "previews.domain", "preview.test")
	workspaceCreate(t, alice, client.WorkspaceRequest{Name: "dev", Spec: &client.TaskSpec{UseSecrets: []client.SecretRef{{Name: "key", Env: "KEY"}}}})
	workspaceExpect(t, alice, "dev", "echo $KEY; echo work >f", "value\n")
	accessMust(alice.CreateWorkspaceSave(ctx, "dev", client.WorkspaceSaveRequest{Name: "good"}))(t)
	preview := accessMust(server.Admin.PreviewWorkspace(ctx, "dev", 3000, client.PreviewRequest{Share: client.Duration(time.Hour)}))(t)

	_, err := alice.TransferWorkspace(ctx, "dev", client.WorkspaceTransfer{Owner: bobID})
	workspaceRefused(t, err, client.CodeForbidden)
	accessMust(admin.SetPolicy(ctx, `forbid (principal == Principal::"`+bobID+`", action, resource == Secret::"default/key");`))(t)
	_, err = admin.TransferWorkspace(ctx, "dev", client.WorkspaceTransfer{Owner: bobID})
	workspaceRefused(t, err, client.CodeGrantDenied)
	if w := accessMust(admin.Workspace(ctx, "dev"))(t); w.State != "running" {
		t.Errorf("a refused transfer has stopped it: %+v", w)
	}

	// Her command would outlast the test if the transfer did not end it.
	started, ended := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(ended)
		_, _ = alice.ExecWorkspace(ctx, "dev", workspaceScript("sleep 600"), &client.ExecStreams{Started: func(string) { close(started) }})
	}()
	<-started
	accessMust(admin.TransferWorkspace(ctx, "dev", client.WorkspaceTransfer{Owner: bobID, DropGrants: true}))(t)
	<-ended
	_, err = alice.ExecWorkspace(ctx, "dev", workspaceScript("true"), nil)
	workspaceRefused(t, err, client.CodeForbidden)
	workspaceRefused(t, alice.DeleteWorkspaceSave(ctx, "good"), client.CodeForbidden)
	accessMust(bob.StartWorkspace(ctx, "dev", client.WorkspaceStart{}))(t) // which accepts the loss of her command
	workspaceExpect(t, bob, "dev", "cat f; echo $KEY", "work\n\n")
	secretOK(t, bob.DeleteWorkspaceSave(ctx, "good"))
	if resp := previewOpen(t, server, preview.Link); resp.StatusCode != http.StatusUnauthorized {
		t.Errorf("an earlier preview gets %s", resp.Status)
	}
}

// guards P15
func TestRestoreOneWorkspace(t *testing.T) {
	suite.Mark(t, suite.Full)
	t.Parallel()
	source, target := secretCluster(t, 1)[0], secretCluster(t, 1)[0]
	c, ctx := nodetest.StartServer(t, target, "replica").Admin, t.Context()
	var archive bytes.Buffer
	secretOK(t, tarball.Write(name.MustParseReference("tool:1"), imageWithShell(t, runtime.GOARCH, "v1", "app/file"), &archive))
	accessMust(source.Admin.ImportImage(ctx, "tool:1", bytes.NewReader(archive.Bytes()), nil))(t)
	_, alice := newSubmitter(t, source)
	workspaceCreate(t, alice, client.WorkspaceRequest{Name: "dev", Spec: &client.TaskSpec{Image: "tool:1"}})
	workspaceExpect(t, alice, "dev", "echo monday >f", "")
	secretOK(t, alice.WriteWorkspaceFile(ctx, "dev", "large", 0, blob.Bytes(make([]byte, 2*blob.MaxChunkBytes))))
	accessMust(alice.SaveWorkspace(ctx, "dev"))(t)
	_, key := backupKey(t)
	loc := backup.Directory(t.TempDir(), nil)
	accessMust(backup.Create(ctx, loc, key, source.Admin, backup.Options{}))(t)
	b := backupLoad(t, loc, key)

	workspaceCreate(t, c, client.WorkspaceRequest{Name: "dev"})
	workspaceExpect(t, c, "dev", "echo own >f", "")
	req := client.WorkspaceRestore{From: "dev", Name: "old"}
	blobSetting(t, target, "storage.quota", "100KiB")
	_, err := b.RestoreWorkspace(ctx, c, req, nil)
	workspaceRefused(t, err, client.CodeStorageFull)
	blobSetting(t, target, "storage.quota", "1GiB")
	interrupted, hangUp := context.WithCancel(ctx)
	defer hangUp()
	if _, err := b.RestoreWorkspace(interrupted, c, req, func(_, _ int64) { hangUp() }); err == nil {
		t.Fatal("an interrupted restore reports success")
	}
	_, err = c.RestoreWorkspace(ctx, b.State, req) // without its content
	workspaceRefused(t, err, client.CodeNotFound)
	if list := accessMust(c.Workspaces(ctx))(t).Workspaces; len(list) != 1 {
		t.Fatalf("after the failures: %+v", list)
	}

	restored := accessMust(b.RestoreWorkspace(ctx, c, req, nil))(t)
	if !strings.Contains(restored.Notice, "it is yours") {
		t.Errorf("its owner is unknown here: %+v", restored)
	}
	workspaceExpect(t, c, "old", "read day <f; test -s large && echo $day $VERSION", "monday v1\n")
	workspaceExpect(t, c, "dev", "cat f", "own\n")
	secretOK(t, c.DeleteWorkspace(ctx, "old"))
}

// guards P15
func TestRestoredWorkspaceStartsOrLeavesNothing(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	server := secretCluster(t, 1)[0]
	c, ctx := server.Admin, t.Context()
	accessMust(c.CreateVolume(ctx, client.VolumeRequest{Name: "data"}))(t)
	mounts := []client.VolumeMount{{Name: "data", Target: "/data", Mode: "rw"}}
	workspaceCreate(t, c, client.WorkspaceRequest{Name: "dev", Spec: &client.TaskSpec{Volumes: mounts}})
	workspaceExpect(t, c, "dev", "echo monday >f", "")
	accessMust(c.SaveWorkspace(ctx, "dev"))(t)
	_, key := backupKey(t)
	loc := backup.Directory(t.TempDir(), nil)
	accessMust(backup.Create(ctx, loc, key, c, backup.Options{}))(t)
	b := backupLoad(t, loc, key)
	expectRefusal := func(want string) {
		t.Helper()
		_, err := b.RestoreWorkspace(ctx, c, client.WorkspaceRestore{From: "dev", Name: "old"}, nil)
		if !client.IsConflict(err) || !strings.Contains(err.Error(), want) {
			t.Fatalf("got %v, want a conflict with %q", err, want)
		}
		_, err = c.Workspace(ctx, "old")
		workspaceRefused(t, err, client.CodeNotFound)
	}

	expectRefusal("workspace dev") // only the start finds that the original writes the volume
	secretOK(t, c.DeleteWorkspace(ctx, "dev"))
	nodetest.Eventually(t, func() error { return c.DeleteVolume(ctx, "data") })
	accessMust(c.CreateVolume(ctx, client.VolumeRequest{Name: "data"}))(t)
	expectRefusal("backup restore --only volume:default/data=data-restored")
	accessMust(b.RestoreThings(ctx, c, client.PartialRestore{Only: []string{"volume:default/data=data-restored"}}, nil))(t)

	token := server.Token(t, "admin")
	for _, try := range []string{"the request", "its retry"} {
		accessMust(b.State.Seek(0, io.SeekStart))(t)
		snapshot := bytes.NewReader(accessMust(io.ReadAll(b.State))(t))
		req := accessMust(http.NewRequestWithContext(ctx, http.MethodPost, "https://"+server.Addr()+"/v1/workspaces/old/restore?from=dev", snapshot))(t)
		req.Header = http.Header{"Authorization": {"Bearer " + token}, "Content-Type": {"application/octet-stream"}, "Idempotency-Key": {"once"}}
		resp := accessMust(server.HTTP.Do(req))(t)
		body := accessMust(io.ReadAll(resp.Body))(t)
		secretOK(t, resp.Body.Close())
		if resp.StatusCode != http.StatusOK {
			t.Fatalf("%s gets %s: %s", try, resp.Status, body)
		}
	}
	if w := accessMust(c.Workspace(ctx, "old"))(t); w.State == "stopped" {
		t.Errorf("it was not started: %+v", w)
	}
	workspaceExpect(t, c, "old", "cat f; echo tuesday >/data/f", "monday\n")
	secretOK(t, c.DeleteWorkspace(ctx, "old"))
	if v := accessMust(c.Volume(ctx, "data"))(t); v.Version != 0 {
		t.Errorf("it has written to the namesake of its volume: %+v", v)
	}
}
