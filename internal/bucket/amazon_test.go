package bucket

import (
	"bytes"
	"crypto/md5"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"holdfast/internal/bucket/buckettest"
)

func TestPartNeedsAValidSignatureOfItsChecksum(t *testing.T) {
	ctx, store := t.Context(), &buckettest.Bucket{SecretKey: "s"}
	b := openMock(t, store.ServeHTTP)
	upload, _, err := b.BeginUpload(ctx, "a b+ü", "", nil)
	if err != nil {
		t.Fatal(err)
	}
	sum, other := md5.Sum([]byte("x")), md5.Sum([]byte("y"))
	for name, c := range map[string]struct {
		signed []byte
		want   string
	}{
		"signed":           {sum[:], ""},
		"unsigned":         {nil, "AccessDenied"},
		"another checksum": {other[:], "SignatureDoesNotMatch"},
	} {
		link, err := b.SignPartWithMD5(ctx, "a b+ü", upload, 1, c.signed, time.Minute)
		if err == nil {
			_, err = SendPart(ctx, b.pacer, link, 1, sum[:], func() io.Reader { return strings.NewReader("x") })
		}
		if CodeOf(err) != c.want || (err == nil) != (c.want == "") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestAnotherRegionIsNamed(t *testing.T) {
	ctx, store := t.Context(), &buckettest.Bucket{SecretKey: "s", Region: "eu-west-2"}
	b := openMock(t, store.ServeHTTP)
	_, statErr := b.Stat(ctx, "key")
	_, partErr := b.TryPart(ctx, "key", "1")
	for i, err := range []error{statErr, partErr, b.Put(ctx, "key", nil), b.Check(ctx, "key"), b.List(ctx, "", nil)} {
		if !strings.Contains(fmt.Sprint(err), "in the region eu-west-2") {
			t.Errorf("request %d: %v", i, err)
		}
	}
}

func TestEndpointKeepsItsName(t *testing.T) {
	for _, host := range []string{"s3.eu-west-1.amazonaws.com", "s3.dualstack.eu-west-1.amazonaws.com", "bucket.vpce-1a.s3.eu-west-1.vpce.amazonaws.com"} {
		noRequest := inMemory(func(http.ResponseWriter, *http.Request) { t.Error("signing has made a request") })
		b, err := OpenWith(Config{URL: "https://" + host, Name: "lab", Region: "eu-west-1", AccessKey: "a", SecretKey: "s"}, NewPacer(noRequest))
		if err != nil {
			t.Fatal(err)
		}
		if link, err := b.SignGet(t.Context(), "key", time.Minute); !strings.Contains(link, host+"/") {
			t.Errorf("%s has the link %s: %v", host, link, err)
		}
	}
}

func TestBucketThatDemandsEncryption(t *testing.T) {
	store := &buckettest.Bucket{SecretKey: "s", Encryption: "aws:kms"}
	b := openMock(t, func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("X-Amz-Server-Side-Encryption") != "" && r.Header.Get("X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id") != "alias/lab" {
			t.Error("a request lacks the KMS key")
		}
		store.ServeHTTP(w, r)
	})
	for _, algorithm := range []string{"", "aws:kms"} {
		b.Encryption, b.KMSKey = algorithm, "alias/lab"
		for _, size := range []int{1, partBytes + 1} {
			if err := b.PutStream(t.Context(), "key", bytes.NewReader(make([]byte, size))); (err == nil) != (algorithm != "") {
				t.Errorf("%d bytes with %q: %v", size, algorithm, err)
			}
		}
	}
	for _, invalid := range [][2]string{{"kms", ""}, {"", "key"}, {"AES256", "key"}, {"aws:kms", "a\r\nb"}} {
		if CheckEncryption(invalid[0], invalid[1]) == nil {
			t.Errorf("accepted %q", invalid)
		}
	}
}
