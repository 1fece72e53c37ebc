package featuretest

import (
	"bytes"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/internal/backup"
	"holdfast/internal/bucket"
	"holdfast/internal/sealed"
	"holdfast/node/nodetest"
)

// production is a cluster that keeps its files and its backups in one bucket, and
// sends its alerts to a webhook.
type production struct {
	*nodetest.Node
	bucket   *bucket.Bucket
	location backup.Location
	key      sealed.Secret
	data     []byte
	file     client.Blob
	alerted  sync.Map // the IDs of the clusters that the webhook has heard from
}

func (m *s3Mock) config() bucket.Config {
	ca := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: m.Certificate().Raw})
	return bucket.Config{URL: m.URL, CACert: string(ca), Name: "work", Region: "here", AccessKey: "access", SecretKey: "secret-key"}
}

// useBucket sets a setting that names a bucket.
func useBucket(t *testing.T, n *nodetest.Node, setting string, c bucket.Config) {
	secretSet(t, n.Admin, "system.s3", c.SecretKey)
	blobSetting(t, n, setting, map[string]string{
		"url": c.URL, "ca_cert": c.CACert, "bucket": c.Name, "region": c.Region, "access_key": c.AccessKey, "secret": "system.s3",
	})
}

// startProduction returns once the first scheduled backup is complete.
func startProduction(t *testing.T, config bucket.Config, servers int) (p *production, all []*nodetest.Node) {
	all = nodetest.Start(t, servers)
	p = &production{Node: all[0], data: blobData(9, blob.MaxChunkBytes+1000)}
	p.bucket = accessMust(bucket.Open(config))(t)
	t.Cleanup(p.bucket.Close)
	p.location = backup.Bucket(p.bucket, "holdfast-backups")
	webhook := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var alert client.Alert
		if json.NewDecoder(r.Body).Decode(&alert) == nil {
			p.alerted.Store(alert.Cluster, true)
		}
	}))
	t.Cleanup(webhook.Close)

	text, key := backupKey(t)
	p.key = key
	secretSet(t, p.Admin, "system.backup-key", text)
	secretSet(t, p.Admin, "system.webhook", "signing key")
	useBucket(t, p.Node, "storage.s3", config)
	useBucket(t, p.Node, "backup.s3", config)
	p.file, _ = blobUpload(t, p.Admin, p.data)
	blobSetting(t, p.Node, "alerts.sinks", []client.AlertSink{{Name: "pager", Type: "webhook", URL: webhook.URL, Secret: "system.webhook"}})
	blobSetting(t, p.Node, "alerts.rules", []client.AlertRule{{Name: "secrets", Types: []string{"secret.changed"}, GroupBy: "target"}})
	blobSetting(t, p.Node, "backup.interval", "1h")
	awaitBackups(t, p.Node, func(s client.BackupStatus) bool { return s.LastContentAt != nil })
	return p, all
}

func awaitBackups(t *testing.T, n *nodetest.Node, done func(client.BackupStatus) bool) (status client.BackupStatus) {
	t.Helper()
	nodetest.Eventually(t, func() error {
		status = accessMust(n.Admin.Integrity(t.Context()))(t).Backup
		if !done(status) {
			return fmt.Errorf("%+v", status)
		}
		return nil
	})
	return status
}

// objects returns the times of the last writes, by key. Locks come and go.
func (p *production) objects(t *testing.T, prefix string) map[string]time.Time {
	objects := map[string]time.Time{}
	for o := range p.bucket.ListObjectsIter(t.Context(), p.bucket.Name, minio.ListObjectsOptions{Prefix: prefix, Recursive: true}) {
		secretOK(t, o.Err)
		if !strings.Contains(o.Key, "/locks/") {
			objects[o.Key] = o.LastModified
		}
	}
	return objects
}

// destroy deletes the cluster and the objects with a prefix.
func (p *production) destroy(t *testing.T, prefix string) {
	p.Stop(t)
	secretOK(t, os.RemoveAll(p.Config.Data))
	for key := range p.objects(t, prefix) {
		secretOK(t, p.bucket.Remove(t.Context(), key))
	}
}

// raiseAlert returns an alert of the rule "secrets".
func raiseAlert(t *testing.T, n *nodetest.Node, secret string) (alert client.Alert) {
	secretSet(t, n.Admin, secret, "value")
	nodetest.Eventually(t, func() error {
		for _, alert = range accessMust(n.Admin.Alerts(t.Context()))(t).Alerts {
			if alert.Rule == "secrets" && strings.Contains(alert.Group, secret) {
				return nil
			}
		}
		return errors.New("no alert")
	})
	return alert
}

func takeOver(t *testing.T, n *nodetest.Node) {
	change := client.SettingsChange{Set: map[string]any{}}
	for _, s := range accessMust(n.Admin.Settings(t.Context()))(t).Settings {
		if s.Held != nil {
			change.Set[s.Name] = s.Held
		}
	}
	if len(change.Set) > 0 {
		accessMust(n.Admin.ChangeSettings(t.Context(), change))(t)
	}
	accessMust(n.Admin.TakeOver(t.Context()))(t)
}

// restoreDrill restores a living cluster twice, from its backup and from a snapshot.
func restoreDrill(t *testing.T, config bucket.Config) {
	ctx := t.Context()
	p, _ := startProduction(t, config, 1)
	var snapshot bytes.Buffer
	accessMust(p.Admin.SnapshotSave(ctx, &snapshot))(t)
	before := p.objects(t, "")

	drill, fromSnapshot := nodetest.Start(t, 1)[0], nodetest.Start(t, 1)[0]
	accessMust(fromSnapshot.Admin.SnapshotRestore(ctx, bytes.NewReader(snapshot.Bytes())))(t)
	blobExpect(t, fromSnapshot.Admin, p.file, p.data)
	b := backupLoad(t, p.location, p.key)
	accessMust(drill.Admin.SnapshotRestore(ctx, b.State))(t)
	backupRestoreContent(t, b, drill.Admin)
	if copies := blobFiles(drill, "blobs"); len(copies) < b.Chunks { // the leader may copy one too, which is then swept
		t.Errorf("the restore copied %d of %d chunks", len(copies), b.Chunks)
	}
	blobUpload(t, drill.Admin, []byte("made in the drill"))
	alert := raiseAlert(t, drill, "during-the-drill")
	if len(alert.Deliveries) > 0 {
		t.Errorf("the drill sends alerts: %+v", alert)
	}
	for _, n := range []*nodetest.Node{drill, fromSnapshot} {
		status := awaitBackups(t, n, func(s client.BackupStatus) bool { return s.LastContentAt != nil && s.BorrowedChunks == 0 })
		if status.Content != "directory" || !slices.Equal(status.HeldSettings(), []string{"alerts.sinks", "backup.s3", "storage.s3"}) {
			t.Errorf("after a restore: %+v", status)
		}
	}
	if after := p.objects(t, ""); !maps.Equal(before, after) {
		t.Errorf("the drill changed the bucket from\n%v to\n%v", before, after)
	}
	if _, paged := p.alerted.Load(alert.Cluster); paged {
		t.Error("the drill paged production's webhook")
	}
	blobExpect(t, p.Admin, p.file, p.data)

	p.destroy(t, "holdfast/")
	blobExpect(t, drill.Admin, p.file, p.data)
	blobExpect(t, fromSnapshot.Admin, p.file, p.data)

	takeOver(t, drill)
	raiseAlert(t, drill, "after-the-take-over")
	repo := accessMust(backup.Open(ctx, p.location, p.key))(t)
	nodetest.Eventually(t, func() error {
		_, paged := p.alerted.Load(alert.Cluster)
		_, err := repo.Newest(ctx, "")
		if _, several := errors.AsType[*backup.SeveralClustersError](err); !paged || !several {
			return fmt.Errorf("after the take-over: paged %v, the newest backup: %v", paged, err)
		}
		return nil
	})
}

// guards P15
func TestRestoreDrillLeavesProductionAlone(t *testing.T) {
	suite.Mark(t, suite.Full)
	t.Parallel()
	restoreDrill(t, newS3Mock(t, "access", "").config())
}

// guards P15
func TestRestoreNeedsNoBucket(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	s3, old := newS3Mock(t, "access", ""), nodetest.Start(t, 1)[0]
	useBucket(t, old, "storage.s3", s3.config())
	file, _ := blobUpload(t, old.Admin, []byte("from the bucket"))
	_, key := backupKey(t)
	loc := backup.Directory(t.TempDir(), nil)
	accessMust(backup.Create(t.Context(), loc, key, old.Admin, backup.Options{}))(t)
	old.Stop(t)
	s3.gone.Store(true)

	c, b := nodetest.Start(t, 1)[0].Admin, backupLoad(t, loc, key)
	accessMust(c.SnapshotRestore(t.Context(), b.State))(t)
	if sent := backupRestoreContent(t, b, c); sent != b.ContentBytes {
		t.Errorf("sent %d of %d bytes", sent, b.ContentBytes)
	}
	blobExpect(t, c, file, []byte("from the bucket"))
}

// repairDrill damages a backup, and has the leader make the next one.
func repairDrill(t *testing.T, config bucket.Config) {
	ctx := t.Context()
	p, all := startProduction(t, config, 2)
	for key := range p.objects(t, "holdfast-backups/chunks/") {
		secretOK(t, p.bucket.Put(ctx, key, []byte("truncated")))
	}
	for key := range p.objects(t, "holdfast-backups/backups/") { // so that the next is due
		secretOK(t, p.bucket.Remove(ctx, key))
	}
	config.Region = "us-east-1" // any change makes the schedule look again
	useBucket(t, p.Node, "backup.s3", config)
	for _, n := range all {
		status := awaitBackups(t, n, func(s client.BackupStatus) bool { return len(s.FaultList()) > 0 })
		if f := status.FaultList()[0]; f.Target != "s3" || f.Repaired != 2 || f.Error != "" || f.Node == "" {
			t.Errorf("on %s: %+v", n.Config.Name, f)
		}
	}
	backupLoad(t, p.location, p.key)
	awaitAlertOf(t, p.Node, "backup.damaged")

	config.AccessKey = "revoked"
	useBucket(t, p.Node, "backup.s3", config)
	for _, n := range all {
		awaitBackups(t, n, func(s client.BackupStatus) bool { return len(s.FaultList()) == 1 && s.FaultList()[0].Error != "" })
	}
	blobSetting(t, p.Node, "backup.interval", "0s")
	awaitBackups(t, p.Node, func(s client.BackupStatus) bool { return len(s.FaultList()) == 0 })
}

func awaitAlertOf(t *testing.T, n *nodetest.Node, eventType string) {
	t.Helper()
	nodetest.Eventually(t, func() error {
		alerts := accessMust(n.Admin.Alerts(t.Context()))(t).Alerts
		if !slices.ContainsFunc(alerts, func(a client.Alert) bool { return a.Event.Type == eventType }) {
			return fmt.Errorf("no alert of %s among %+v", eventType, alerts)
		}
		return nil
	})
}

// guards P15
func TestEveryServerReportsDamagedAndFailingBackups(t *testing.T) {
	suite.Mark(t, suite.Full)
	t.Parallel()
	repairDrill(t, newS3Mock(t, "access", "").config())
}
