package featuretest

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/internal/backup"
	"holdfast/internal/bucket"
	"holdfast/node/nodetest"
)

func TestWorkersReadTheBucketAndWaitForIt(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	s3, n := newS3Mock(t, "access", ""), nodetest.Start(t, 1)[0]
	useBucket(t, n, "storage.s3", s3.config())
	blobSetting(t, n, "storage.direct_reads", true)
	nodetest.StartWorker(t, n)
	reading := func(data []byte) client.TaskSpec {
		in, _ := blobUpload(t, n.Admin, data)
		return client.TaskSpec{
			Command: []string{"cp", "in", "out"}, Constraints: nodetest.OnWorkers(), Inputs: []client.Input{{Name: "in", Blob: in.Digest}}, Outputs: []string{"out"},
		}
	}

	first := blobData(21, 2*blob.MaxChunkBytes)
	task := blobRun(t, n.Admin, "cp in out", reading(first), "succeeded")
	if s3.signedBytes.Load() < int64(len(first))*9/10 {
		t.Errorf("the worker has read %d of %d bytes itself", s3.signedBytes.Load(), len(first))
	}
	blobExpectOutput(t, n.Admin, task.ID, first)

	second := blobData(22, 1<<20)
	spec := reading(second)
	s3.gone.Store(true)
	task = accessMust(n.Admin.Submit(t.Context(), spec))(t)
	nodetest.Eventually(t, func() error {
		if why := accessMust(n.Admin.Get(t.Context(), task.ID))(t).Waiting; !strings.Contains(why, "storage.s3") {
			return fmt.Errorf("it waits for %q", why)
		}
		return nil
	})
	s3.gone.Store(false)
	if task = accessMust(n.Admin.Wait(t.Context(), task.ID))(t); task.State != "succeeded" || task.Attempt != 1 {
		t.Fatalf("%+v", task)
	}
	blobExpectOutput(t, n.Admin, task.ID, second)
}

func TestScheduledBackupsInABucketThatRefusesDeletes(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	s3, n := newS3Mock(t, "access", ""), nodetest.Start(t, 1)[0]
	s3.protected.Store(true)
	config := s3.config()
	b := accessMust(bucket.Open(config))(t)
	defer b.Close()
	text, key := backupKey(t)
	series := accessMust(n.Admin.Cluster(t.Context()))(t).ClusterID[:8] + backup.ScheduledSuffix
	old := backup.Options{Series: series, Now: func() time.Time { return time.Now().Add(-2 * time.Hour) }}
	accessMust(backup.Create(t.Context(), backup.Bucket(b, "holdfast-backups"), key, n.Admin, old))(t) // it leaves a fresh lock

	awaitProblems := func(want ...string) {
		t.Helper()
		nodetest.Eventually(t, func() error {
			var codes []string
			for _, p := range accessMust(n.Admin.Cluster(t.Context()))(t).Problems {
				if strings.HasPrefix(p.Code, "backup") {
					codes = append(codes, p.Code)
				}
			}
			if !slices.Equal(codes, want) {
				return fmt.Errorf("the problems are %v, want %v", codes, want)
			}
			return nil
		})
	}
	secretSet(t, n.Admin, "system.backup-key", text)
	useBucket(t, n, "backup.s3", config)
	blobSetting(t, n, "backup.keep", 1)
	blobSetting(t, n, "backup.interval", "1h")
	awaitProblems("backups_not_deleted")
	blobSetting(t, n, "backup.s3", map[string]any{
		"url": config.URL, "ca_cert": config.CACert, "bucket": config.Name, "region": config.Region, "access_key": config.AccessKey, "secret": "system.s3", "keep_all": true,
	})
	awaitProblems()
	if names := accessMust(backup.Names(t.Context(), backup.Bucket(b, "holdfast-backups")))(t); len(names) != 2 {
		t.Errorf("the bucket has the backups %v", names)
	}
}
