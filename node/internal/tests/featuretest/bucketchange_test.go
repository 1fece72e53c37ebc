package featuretest

import (
	"testing"

	"holdfast/chaos/suite"
	"holdfast/client"
	"holdfast/node/nodetest"
)

func TestLeavingABucketNeedsTheLossAccepted(t *testing.T) {
	suite.Mark(t, suite.Cluster)
	t.Parallel()
	n, ctx := nodetest.Start(t, 1)[0], t.Context()
	useBucket(t, n, "storage.s3", newS3Mock(t, "access", "").config())
	file, _ := blobUpload(t, n.Admin, []byte("in the bucket"))

	empty := newS3Mock(t, "access", "").config()
	change := client.SettingsChange{Set: map[string]any{"storage.s3": map[string]string{
		"url": empty.URL, "ca_cert": empty.CACert, "bucket": empty.Name, "region": empty.Region, "access_key": empty.AccessKey, "secret": "system.s3",
	}}}
	_, err := n.Admin.ChangeSettings(ctx, change)
	volumeRefused(t, err, "the new bucket lacks 1 chunk")
	_, err = n.Admin.RollBack(ctx, client.VersionedSettings, new(uint64(0)))
	volumeRefused(t, err, "could no longer be read")
	blobExpect(t, n.Admin, file, []byte("in the bucket"))

	change.AcceptDataLoss = true
	accessMust(n.Admin.ChangeSettings(ctx, change))(t)
	accessMust(n.Admin.RollBack(ctx, client.VersionedSettings, nil))(t) // the first bucket still has everything
	blobExpect(t, n.Admin, file, []byte("in the bucket"))
}
