package featuretest

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/client/blob"
	"holdfast/internal/backup"
	"holdfast/node/nodetest"
)

// awaitLost waits until a server counts so many chunks as lost, and reports them as a problem.
func awaitLost(t *testing.T, n *nodetest.Node, chunks int) {
	t.Helper()
	nodetest.Eventually(t, func() error {
		status, err := n.Admin.Cluster(t.Context())
		if err != nil {
			return err
		}
		reported := slices.ContainsFunc(status.Problems, func(p client.ClusterProblem) bool {
			return p.Code == "files_lost" && strings.Contains(p.Summary, "S3 bucket") &&
				strings.Contains(p.Next, "holdfast backup restore --content-only")
		})
		if r := status.Redundancy; r == nil || r.Lost != chunks || reported != (chunks > 0) {
			return fmt.Errorf("want %d lost: %v, %+v", chunks, r, status.Problems)
		}
		return nil
	})
}

func TestObjectsMissingFromTheBucketAreLost(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	ctx, s3, nodes := t.Context(), newS3Mock(t, "access", ""), nodetest.Start(t, 2)
	leader, follower := nodes[0], nodes[1]
	useBucket(t, leader, "storage.s3", s3.config())
	data := blobData(5, blob.MaxChunkBytes+1000)
	file, _ := blobUpload(t, leader.Admin, data)
	_, key := backupKey(t)
	loc := backup.Directory(t.TempDir(), nil)
	accessMust(backup.Create(ctx, loc, key, leader.Admin, backup.Options{}))(t)
	awaitLost(t, leader, 0)

	s3.objects.Remove("holdfast/")
	blobUpload(t, leader.Admin, []byte("this one is there"))
	if _, err := blobRead(follower.Admin.OpenBlob(ctx, file)); !client.IsNotFound(err) {
		t.Fatalf("reading a lost file: %v", err)
	}
	awaitLost(t, follower, 2) // although the read met only the first
	awaitAlertOf(t, leader, "storage.lost")

	backupRestoreContent(t, backupLoad(t, loc, key), leader.Admin)
	awaitLost(t, follower, 0)
	blobExpect(t, follower.Admin, file, data)
}
