package featuretest

import (
	"bytes"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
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
	"holdfast/internal/bucket"
	"holdfast/internal/sealed"
	"holdfast/node"
	"holdfast/node/nodetest"
)

func backupKey(t *testing.T) (text string, key sealed.Secret) {
	text = sealed.NewKey()
	key, err := sealed.ParseKey(text)
	secretOK(t, err)
	return text, key
}

// backupLoad opens and verifies the newest backup.
func backupLoad(t *testing.T, loc backup.Location, key sealed.Secret) *backup.Backup {
	t.Helper()
	repo, err := backup.Open(t.Context(), loc, key)
	secretOK(t, err)
	b, err := repo.Load(t.Context(), "")
	secretOK(t, err)
	t.Cleanup(b.Close)
	if bad, err := b.Verify(t.Context(), nil); err != nil || len(bad) > 0 {
		t.Fatalf("unusable chunks %v: %v", bad, err)
	}
	return b
}

func backupRestoreContent(t *testing.T, b *backup.Backup, c *client.Client) int64 {
	t.Helper()
	sent, bad, err := b.RestoreContent(t.Context(), c, nil)
	if err != nil || len(bad) > 0 {
		t.Fatalf("unusable chunks %v: %v", bad, err)
	}
	return sent
}

// guards P15
func TestDestroyedClusterComesBackFromOneBackup(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	ctx, old := t.Context(), secretCluster(t, 1)[0]
	c, data := old.Admin, blobData(7, blob.MaxChunkBytes+1000)
	in, _ := blobUpload(t, c, data)
	inputs := []client.Input{{Name: "in", Blob: in.Digest}}
	finished := blobRun(t, c, "cp in out; seq 20000", client.TaskSpec{Inputs: inputs, Outputs: []string{"out"}}, "succeeded")
	var image bytes.Buffer
	secretOK(t, tarball.Write(name.MustParseReference("tool:1"), imageWithShell(t, runtime.GOARCH, "restored"), &image))
	_, err := c.ImportImage(ctx, "tool:1", bytes.NewReader(image.Bytes()), nil)
	secretOK(t, err)
	secretSet(t, c, "password", "hunter2")
	_, err = c.CreateWorkspace(ctx, client.WorkspaceRequest{Name: "dev"})
	secretOK(t, err)
	_, err = c.ExecWorkspace(ctx, "dev", client.ExecRequest{Command: []string{"sh", "-c", "echo draft >notes"}}, nil)
	secretOK(t, err)
	_, err = c.SaveWorkspace(ctx, "dev")
	secretOK(t, err)

	// Only the second cluster has a node for these.
	later := []client.Constraint{{Key: "site", Op: "exists"}}
	sh := func(script string) []string { return []string{"sh", "-c", script} }
	queued, size := map[string]string{}, fmt.Sprintln(len(data))
	for want, spec := range map[string]client.TaskSpec{
		size:         {Command: sh("wc -c <in"), Inputs: inputs},
		"restored\n": {Command: []string{"echo $VERSION"}, Image: "tool:1"},
		"out\n":      {Command: sh("ls from"), Inputs: []client.Input{{Name: "from", Task: finished.ID}}},
	} {
		spec.Constraints = later
		task, err := c.Submit(ctx, spec)
		secretOK(t, err)
		queued[task.ID] = want
	}
	plain, err := c.Submit(ctx, client.TaskSpec{Command: sh("cat /run/secrets/password"), UseSecrets: []client.SecretRef{{Name: "password"}}, Constraints: later})
	secretOK(t, err)
	_, err = c.CreateSchedule(ctx, client.ScheduleSpec{Name: "often", ScheduleRules: client.ScheduleRules{Cron: "@every 1s"}, Job: client.JobSpec{
		Steps: []client.StepSpec{{TaskSpec: client.TaskSpec{Command: sh("test -s in"), Inputs: inputs, Constraints: later}}},
	}})
	secretOK(t, err)

	_, key := backupKey(t)
	loc := backup.Directory(t.TempDir(), nil)
	nodetest.Eventually(t, func() error { // until the log has been copied from the worker's disk
		var state bytes.Buffer
		chunks, err := c.SaveState(ctx, &state)
		for _, chunk := range chunks {
			if content, _ := c.ReadChunk(ctx, chunk); bytes.HasSuffix(content, []byte("\n20000\n")) {
				return nil
			}
		}
		return fmt.Errorf("the log is not among %d chunks: %v", len(chunks), err)
	})
	_, err = backup.Create(ctx, loc, key, c, backup.Options{})
	secretOK(t, err)
	old.Stop(t)
	secretOK(t, os.RemoveAll(old.Config.Data))

	c = nodetest.Start(t, 1, func(c *node.Config) { c.Labels = map[string]string{"site": "new"} })[0].Admin
	b := backupLoad(t, loc, key)
	accessMust(c.SnapshotRestore(ctx, b.State))(t)
	accessMust(c.TakeOver(ctx))(t)
	workersExpect(t, c, plain.ID, "hunter2") // it was last in line, and needs no content
	for id := range queued {
		if task, err := c.Get(ctx, id); err != nil || task.State != "queued" || task.Attempt != 0 || !strings.Contains(task.Waiting, "missing since a restore") {
			t.Fatalf("without its content: %+v, %v", task, err)
		}
	}
	if first, again := backupRestoreContent(t, b, c), backupRestoreContent(t, b, c); first != b.ContentBytes || again != 0 {
		t.Errorf("sent %d and then %d of %d bytes", first, again, b.ContentBytes)
	}

	for id, want := range queued {
		workersExpect(t, c, id, want)
	}
	blobExpectOutput(t, c, finished.ID, data)
	if log, err := blobRead(c.Output(ctx, finished.ID, client.OutputOptions{})); err != nil || bytes.Count(log, []byte("\n")) != 20000 {
		t.Errorf("a log of %d bytes: %v", len(log), err)
	}
	restoredAt := time.Now()
	nodetest.Eventually(t, func() error {
		schedules, err := c.Schedules(ctx)
		secretOK(t, err)
		job, err := c.Job(ctx, schedules.Schedules[0].LastJob)
		if err == nil && (job.State != "succeeded" || job.SubmittedAt.Before(restoredAt)) {
			err = fmt.Errorf("the schedule's last job: %+v", job)
		}
		return err
	})
	if result, err := c.ExecWorkspace(ctx, "dev", client.ExecRequest{Command: []string{"cat", "notes"}}, nil); err != nil || result.Stdout != "draft\n" {
		t.Errorf("the workspace: %+v, %v", result, err)
	}
}

// guards P15
func TestRestoredTaskWaitsForFilesCopiedByHand(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	ctx, old, restored := t.Context(), secretCluster(t, 1)[0], nodetest.Start(t, 1, func(c *node.Config) { c.Labels = map[string]string{"new": "yes"} })[0]
	in, _ := blobUpload(t, old.Admin, []byte("by hand"))
	task, err := old.Admin.Submit(ctx, client.TaskSpec{
		Command: []string{"cat", "in"}, Inputs: []client.Input{{Name: "in", Blob: in.Digest}}, Constraints: []client.Constraint{{Key: "new", Op: "exists"}},
	})
	secretOK(t, err)
	var state bytes.Buffer
	_, err = old.Admin.SnapshotSave(ctx, &state)
	secretOK(t, err)
	accessMust(restored.Admin.SnapshotRestore(ctx, bytes.NewReader(state.Bytes())))(t)
	takeOver(t, restored)
	blobRun(t, restored.Admin, "true", client.TaskSpec{}, "succeeded")
	secretOK(t, os.CopyFS(filepath.Join(restored.Config.Data, "blobs"), os.DirFS(filepath.Join(old.Config.Data, "blobs"))))
	workersExpect(t, restored.Admin, task.ID, "by hand")
}

// useMetadataMock must come before the nodes start, so that they stop before it ends:
// without the variable, instance_role would ask the standard address.
func useMetadataMock(t *testing.T, accessKey, sessionToken string) {
	mock := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case r.Method == http.MethodPut:
			_, _ = io.WriteString(w, "imds")
		case r.Header.Get("X-Aws-Ec2-Metadata-Token") != "imds":
			w.WriteHeader(http.StatusUnauthorized)
		case strings.HasSuffix(r.URL.Path, "/role"):
			_ = json.NewEncoder(w).Encode(map[string]any{
				"Code": "Success", "AccessKeyId": accessKey, "SecretAccessKey": "secret-key", "Token": sessionToken, "Expiration": time.Now().Add(time.Hour),
			})
		default:
			_, _ = io.WriteString(w, "role")
		}
	}))
	t.Cleanup(mock.Close)
	t.Setenv(bucket.MetadataVariable, mock.URL)
	for _, other := range []string{"AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI", "AWS_CONTAINER_CREDENTIALS_FULL_URI"} {
		t.Setenv(other, "")
	}
}

func TestScheduledBackupsWithContent(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	useMetadataMock(t, "temporary", "session")
	ctx, s3 := t.Context(), newS3Mock(t, "temporary", "session")
	ca := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s3.Certificate().Raw}))
	n := nodetest.Start(t, 1)[0]
	text, key := backupKey(t)
	for name, value := range map[string]string{"system.backup-key": text, "system.s3": "secret-key", "system.s3-token": "session"} {
		secretSet(t, n.Admin, name, value)
	}
	storage := map[string]any{"url": s3.URL, "ca_cert": ca, "bucket": "work", "region": "here", "access_key": "temporary", "secret": "system.s3"}
	s3.objects.Encryption, storage["encryption"] = "AES256", "AES256"
	blobSetting(t, n, "storage.s3", storage)
	if _, err := n.Admin.Upload(ctx, nil, blob.Bytes([]byte("refused"))); !client.IsConflict(err) {
		t.Errorf("without the session token: %v", err)
	}
	storage["session_token"] = "system.s3-token"
	blobSetting(t, n, "storage.s3", storage)
	data := blobData(8, 1000)
	stored, _ := blobUpload(t, n.Admin, data)

	awaitBackup := func(target string, after time.Time) (at time.Time) {
		nodetest.Eventually(t, func() error {
			got, err := n.Admin.Integrity(ctx)
			secretOK(t, err)
			if got.Backup.Content != target || got.Backup.LastContentAt == nil || !got.Backup.LastContentAt.After(after) {
				return fmt.Errorf("%+v", got.Backup)
			}
			at = *got.Backup.LastContentAt
			return nil
		})
		return at
	}
	blobSetting(t, n, "backup.content", true)
	blobSetting(t, n, "backup.interval", "1h")
	first := awaitBackup("directory", time.Time{})
	backupLoad(t, backup.Directory(filepath.Join(n.Config.Data, "backups", "content"), nil), key)
	blobSetting(t, n, "backup.s3", map[string]any{"url": s3.URL, "ca_cert": ca, "bucket": "work", "region": "here", "instance_role": true, "encryption": "AES256"})
	awaitBackup("s3", first)

	for _, setting := range []string{"storage.s3", "backup.s3"} {
		mcpContains(t, fmt.Sprint(accessMust(n.Admin.CheckClusterBucket(ctx, setting))(t)), "delete an object ok")
	}

	// The blob store's only copy is lost, and the backup repairs it.
	if lost := s3.objects.Remove("holdfast/"); lost != 1 {
		t.Fatalf("the blob store had %d objects", lost)
	}
	opened, err := bucket.Open(bucket.Config{URL: s3.URL, CACert: ca, Name: "work", Region: "here", AccessKey: "temporary", SecretKey: "secret-key", SessionToken: "session", Encryption: "AES256"})
	secretOK(t, err)
	defer opened.Close()
	backupRestoreContent(t, backupLoad(t, backup.Bucket(opened, "holdfast-backups"), key), n.Admin)
	blobExpect(t, n.Admin, stored, data)
}
