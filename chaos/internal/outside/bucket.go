package outside

import (
	"context"

	"holdfast/client"
	"holdfast/internal/bucket/buckettest"
)

// UseBucket makes a cluster store new files in the buckettest.Bucket at a URL. It needs an admin's client.
func UseBucket(ctx context.Context, admin *client.Client, url, accessKey string) error {
	const secret = "system.s3"
	if _, err := admin.SetSecret(ctx, secret, client.SecretValue{Value: "unchecked"}); err != nil {
		return err
	}
	_, err := admin.SetSetting(ctx, "storage.s3", map[string]string{"url": url, "bucket": buckettest.DefaultName, "region": "lab", "access_key": accessKey, "secret": secret})
	return err
}
