package bucket

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
)

// Trial is the outcome of one kind of request.
type Trial struct {
	Request string
	Right   string // that it takes on Amazon S3
	Without string // what does not work if it fails; empty for an essential request
	Skipped bool   // it needs the result of one that has failed
	Err     error
}

// MetadataRequest names the Trial that reads back the metadata with which an upload began.
const MetadataRequest = "read metadata back"

const probeField = "Holdfast-Probe"

// cleanUpTimeout is for removing what a diagnosis has written, even after its own time is up.
const cleanUpTimeout = 3 * time.Second

type diagnosis struct {
	*Bucket
	key    string
	trials []Trial
}

// try makes a request if that is possible, and reports whether it has succeeded.
func (d *diagnosis) try(t Trial, possible bool, request func() error) bool {
	t.Skipped = !possible
	if possible {
		t.Err = request()
	}
	d.trials = append(d.trials, t)
	return possible && t.Err == nil
}

// Diagnose makes each kind of request that this package has, one at a time. It writes and
// deletes one small object, whose key starts with prefix and ".holdfast-probe-".
func (b *Bucket) Diagnose(ctx context.Context, prefix string) []Trial {
	ctx = expectShortReply(ctx)
	d := &diagnosis{Bucket: b, key: prefix + ".holdfast-probe-" + rand.Text()}
	var readable string // stands in for the object that a read-only key cannot write
	d.try(Trial{Request: "list objects", Right: "s3:ListBucket"}, true, func() (err error) {
		readable, err = b.someKey(ctx, prefix)
		return err
	})
	if first := d.trials[0].Err; first != nil && StatusOf(first) == 0 { // the service cannot be reached
		return d.trials
	}
	put := d.try(Trial{Request: "write an object", Right: "s3:PutObject"}, true, func() error { return b.Put(ctx, d.key, []byte(trialContent)) })
	completed := d.tryUpload(ctx)
	written := put || completed
	if written {
		readable = d.key
	}
	info, found := d.tryReading(ctx, readable)
	d.try(Trial{Request: MetadataRequest, Right: "s3:GetObject"}, completed && found, func() error {
		if info.UserMetadata[probeField] != trialContent {
			return errors.New("the service, or a proxy, drops the x-amz-meta headers by which holdfast recognizes its outputs")
		}
		return nil
	})
	d.tryConfiguration(ctx)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanUpTimeout)
	defer cancel()
	d.try(Trial{Request: "delete an object", Right: "s3:DeleteObject"}, written, func() error { return b.Remove(ctx, d.key) })
	return d.trials
}

// someKey returns that of one of the first objects with a prefix that has content, or "".
func (b *Bucket) someKey(ctx context.Context, prefix string) (string, error) {
	left := 10
	for object := range b.ListObjectsIter(ctx, b.Name, minio.ListObjectsOptions{Prefix: prefix, Recursive: true, MaxKeys: left}) {
		left--
		switch {
		case object.Err != nil || left == 0:
			return "", object.Err
		case object.Size > 1 && strings.HasPrefix(object.Key, prefix) && CheckKey(object.Key) == nil:
			return object.Key, nil
		}
	}
	return "", ctx.Err() // the iterator may end without reporting it
}

func (d *diagnosis) tryUpload(ctx context.Context) (completed bool) {
	var upload, etag string
	begin := func() (err error) {
		upload, _, err = d.BeginUpload(ctx, d.key, "text/plain", map[string]string{probeField: trialContent})
		return err
	}
	begun := d.try(Trial{Request: "begin an upload", Right: "s3:PutObject"}, true, begin)
	d.try(Trial{Request: "list uploads and parts", Right: "s3:ListBucketMultipartUploads and s3:ListMultipartUploadParts", Without: "an empty upload stays if a response is lost"}, begun, func() error {
		_, err := d.EmptyUploads(ctx, d.key)
		return err
	})
	d.try(Trial{Request: "send a part", Right: "s3:PutObject"}, begun, func() error {
		_, err := d.putParts(ctx, d.key, upload, bytes.NewBufferString(trialContent), http.NoBody)
		return err
	})
	sent := d.try(Trial{Request: "send a part by a link", Right: "s3:PutObject"}, begun, func() (err error) {
		etag, err = d.TryPart(ctx, d.key, upload)
		return err
	})
	completed = d.try(Trial{Request: "complete an upload", Right: "s3:PutObject"}, sent, func() error {
		_, err := d.CompleteUpload(ctx, d.key, upload, []string{etag})
		return err
	})
	d.try(Trial{Request: "abort an upload", Right: "s3:AbortMultipartUpload"}, begun, func() error {
		if completed {
			if err := begin(); err != nil {
				return err
			}
		}
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanUpTimeout)
		defer cancel()
		return d.AbortUpload(ctx, d.key, upload)
	})
	return completed
}

// tryReading skips its requests if key is "".
func (d *diagnosis) tryReading(ctx context.Context, key string) (info minio.ObjectInfo, found bool) {
	found = d.try(Trial{Request: "look an object up", Right: "s3:GetObject"}, key != "", func() (err error) {
		info, err = d.Stat(ctx, key)
		return err
	})
	d.try(Trial{Request: "read a range", Right: "s3:GetObject"}, found, func() error {
		body, err := d.GetUnchanged(ctx, key, info.ETag, info.Size-1)
		if err != nil {
			return err
		}
		return body.Close()
	})
	d.try(Trial{Request: "read by a link", Right: "s3:GetObject"}, found, func() error { return d.readByLink(ctx, key, info.ETag) })
	d.try(Trial{Request: "find a version", Right: "s3:ListBucketVersions and s3:GetObjectVersion", Without: "a task fails if its input has been overwritten"}, found, func() error {
		_, err := d.FindVersion(ctx, key, info.ETag)
		return err
	})
	return info, found
}

func (b *Bucket) readByLink(ctx context.Context, key, etag string) error {
	link, err := b.SignGet(ctx, key, trialLinkLife)
	if err != nil {
		return err
	}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, link, nil)
	if err != nil {
		return errors.New("the signed link is malformed")
	}
	req.Header = http.Header{"Range": {"bytes=0-0"}, "If-Match": {`"` + etag + `"`}}
	resp, err := b.pacer.RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		return refusalOfLink(resp)
	}
	return nil
}

func (d *diagnosis) tryConfiguration(ctx context.Context) {
	const without = "storage and backups cannot tell whether deleting frees space"
	d.try(Trial{Request: "read the versioning", Right: "s3:GetBucketVersioning", Without: without}, true, func() error {
		_, err := d.GetBucketVersioning(ctx, d.Name)
		return err
	})
	d.try(Trial{Request: "read the lifecycle rules", Right: "s3:GetLifecycleConfiguration", Without: without}, true, func() error {
		_, err := d.GetBucketLifecycle(ctx, d.Name)
		if CodeOf(err) == "NoSuchLifecycleConfiguration" {
			return nil
		}
		return err
	})
}
