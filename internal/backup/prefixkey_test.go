package backup

import (
	"net/http/httptest"
	"testing"

	"holdfast/internal/bucket"
	"holdfast/internal/bucket/buckettest"
)

func TestBackupsNeedOnlyAKeyForTheirPrefix(t *testing.T) {
	server := httptest.NewServer(&buckettest.Bucket{SecretKey: "s", ListPrefix: "backups/"})
	defer server.Close()
	b := must(bucket.Open(bucket.Config{URL: server.URL, Name: buckettest.DefaultName, Region: "auto", AccessKey: "a", SecretKey: "s"}))
	defer b.Close()
	for _, content := range []string{"first", "second"} {
		if _, err := Create(t.Context(), Bucket(b, "backups"), testKey, &cluster{listed: []string{content}}, Options{Keep: 1}); err != nil {
			t.Fatalf("the %s backup: %v", content, err)
		}
	}
}
