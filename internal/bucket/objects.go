package bucket

import (
	"bytes"
	"context"
	"crypto/md5"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"strings"
	"time"

	"github.com/minio/minio-go/v7"
)

const (
	// partBytes is how much of an upload is in memory. An object has at most 10,000 parts.
	partBytes    = 16 << 20
	abortTimeout = 10 * time.Second
)

// Put writes an object with a checksum, so that the service refuses what was damaged on the way.
func (b *Bucket) Put(ctx context.Context, key string, data []byte) error {
	options := minio.PutObjectOptions{SendContentMd5: true, DisableMultipart: true, ServerSideEncryption: b.encryption()}
	return persist(ctx, func() error {
		info, err := b.PutObject(ctx, b.Name, key, bytes.NewReader(data), int64(len(data)), options)
		if err == nil {
			b.wroteVersion.Store(info.VersionID != "" && info.VersionID != "null")
		}
		return err
	})
}

// PutStream is Put for content of unknown size. If reading fails, no object appears.
//
// It sends the parts itself. For Google Cloud Storage the library would use a single
// request, and refuses to checksum one of unknown size.
func (b *Bucket) PutStream(ctx context.Context, key string, r io.Reader) error {
	var part bytes.Buffer
	if err := readPart(&part, r); err != nil {
		return err
	}
	if part.Len() < partBytes {
		return b.Put(ctx, key, part.Bytes())
	}
	core := minio.Core{Client: b.Client}
	var upload string
	err := persist(ctx, func() (err error) {
		upload, err = core.NewMultipartUpload(ctx, b.Name, key, minio.PutObjectOptions{ServerSideEncryption: b.encryption()})
		return err
	})
	if err != nil {
		return err
	}
	sent, err := b.putParts(ctx, key, upload, &part, r)
	if err == nil {
		err = persist(ctx, func() error {
			_, err := core.CompleteMultipartUpload(ctx, b.Name, key, upload, sent, minio.PutObjectOptions{})
			return err
		})
	}
	if err != nil {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), abortTimeout)
		defer cancel()
		_ = core.AbortMultipartUpload(ctx, b.Name, key, upload) // the first error says more
	}
	return err
}

// putParts sends part, and then the rest through the same buffer.
func (b *Bucket) putParts(ctx context.Context, key, upload string, part *bytes.Buffer, rest io.Reader) (sent []minio.CompletePart, _ error) {
	core := minio.Core{Client: b.Client}
	for part.Len() > 0 {
		number := len(sent) + 1
		sum := md5.Sum(part.Bytes())
		options := minio.PutObjectPartOptions{Md5Base64: base64.StdEncoding.EncodeToString(sum[:])}
		var stored minio.ObjectPart
		err := persist(ctx, func() (err error) {
			stored, err = core.PutObjectPart(ctx, b.Name, key, upload, number, bytes.NewReader(part.Bytes()), int64(part.Len()), options)
			return err
		})
		if err != nil {
			return nil, err
		}
		sent = append(sent, minio.CompletePart{PartNumber: number, ETag: stored.ETag})
		if err := readPart(part, rest); err != nil {
			return nil, err
		}
	}
	return sent, nil
}

// readPart leaves less than partBytes in part only at the end of r.
func readPart(part *bytes.Buffer, r io.Reader) error {
	part.Reset()
	_, err := part.ReadFrom(io.LimitReader(r, partBytes))
	return err
}

// Get opens an object.
func (b *Bucket) Get(ctx context.Context, key string) (io.ReadCloser, error) {
	return b.get(ctx, key, minio.GetObjectOptions{})
}

func (b *Bucket) get(ctx context.Context, key string, options minio.GetObjectOptions) (io.ReadCloser, error) {
	var body io.ReadCloser
	err := persist(ctx, func() (err error) {
		body, _, _, err = minio.Core{Client: b.Client}.GetObject(ctx, b.Name, key, options)
		return err
	})
	return body, b.explainDenial(ctx, key, err)
}

// explainDenial makes the error of a read fs.ErrNotExist if a listing lacks the object. Amazon S3
// and Ceph deny the read of a missing object, unless the key may list the whole bucket.
func (b *Bucket) explainDenial(ctx context.Context, key string, denial error) error {
	if CodeOf(denial) != minio.AccessDenied {
		return denial
	}
	var listed bool
	err := persist(ctx, func() error {
		for first := range b.ListObjectsIter(expectShortReply(ctx), b.Name, minio.ListObjectsOptions{Prefix: key, Recursive: true, MaxKeys: 1}) {
			listed = first.Key == key
			return first.Err
		}
		return ctx.Err() // the iterator may end without reporting it
	})
	switch status := StatusOf(err); {
	case err == nil && listed:
		return denial
	case err == nil:
		refusal, _ := errors.AsType[minio.ErrorResponse](denial) // without fs.ErrPermission
		return classified{fmt.Errorf("a listing shows that the object does not exist (%w)", refusal), fs.ErrNotExist}
	case IsThrottled(err) || status == 0 || status >= 500 && status != http.StatusNotImplemented:
		return err // another try may tell
	}
	return fmt.Errorf("either the object does not exist or the key may not read it, and it may not list it to find out (%w)", denial)
}

// Readable returns nil if an object that is not empty can be read. It reads one byte, because
// HEAD costs the same and succeeds for an archived object.
func (b *Bucket) Readable(ctx context.Context, key string) error {
	var options minio.GetObjectOptions
	options.Set("Range", "bytes=0-0")
	body, err := b.get(ctx, key, options)
	if err != nil {
		return err
	}
	defer body.Close()
	_, err = io.Copy(io.Discard, io.LimitReader(body, 2)) // reaching the end keeps the connection
	return err
}

// Stat describes an object as it is stored.
func (b *Bucket) Stat(ctx context.Context, key string) (minio.ObjectInfo, error) {
	info, err := b.stat(ctx, key, minio.StatObjectOptions{})
	return info, b.explainDenial(ctx, key, err)
}

func (b *Bucket) stat(ctx context.Context, key string, options minio.StatObjectOptions) (info minio.ObjectInfo, _ error) {
	err := persist(ctx, func() (err error) {
		info, err = b.StatObject(ctx, b.Name, key, options)
		if err == nil && IsObjectDecoded(info.Headers) {
			options.Set("Accept-Encoding", "gzip")
			info, err = b.StatObject(ctx, b.Name, key, options)
		}
		if StatusOf(err) == http.StatusServiceUnavailable {
			return b.whyUnavailable(ctx, key)
		}
		return err
	})
	return info, err
}

// whyUnavailable returns the cause of a 503 for HEAD, whose response has no body to tell
// throttling from an outage. That of a GET has.
func (b *Bucket) whyUnavailable(ctx context.Context, key string) error {
	var options minio.GetObjectOptions
	options.Set("Range", "bytes=0-0")
	body, _, _, err := minio.Core{Client: b.Client}.GetObject(ctx, b.Name, key, options)
	if err == nil {
		_ = body.Close() // only the status matters
	} else if status := StatusOf(err); status == 0 || status >= http.StatusInternalServerError {
		return err
	}
	return ErrThrottled // the service is up
}

// IsDecoded reports whether a response is for the decoded content of a gzip-encoded object. Google
// Cloud Storage sends that, without a length or ranges, unless the request has Accept-Encoding: gzip.
// Other services would take that header as leave to compress.
func IsDecoded(response http.Header) bool {
	return response.Get("X-Goog-Stored-Content-Encoding") == "gzip" && response.Get("Content-Encoding") != "gzip"
}

// IsObjectDecoded is IsDecoded for a response that is known to come from a bucket. Cloudflare R2
// decodes too, and shows it only by a weak ETag, which no stored object has.
func IsObjectDecoded(response http.Header) bool {
	weak := strings.HasPrefix(response.Get("ETag"), "W/")
	return IsDecoded(response) || weak && response.Get("Content-Encoding") == ""
}

// List calls each for every object with a prefix.
func (b *Bucket) List(ctx context.Context, prefix string, each func(key string, written time.Time)) error {
	err := b.Walk(ctx, prefix, func(object minio.ObjectInfo) error {
		each(object.Key, object.LastModified)
		return nil
	})
	if err != nil {
		return fmt.Errorf("list s3://%s/%s: %w", b.Name, prefix, err)
	}
	return nil
}

// Walk is List with all that the listing says. An error of each ends it.
func (b *Bucket) Walk(ctx context.Context, prefix string, each func(minio.ObjectInfo) error) error {
	return b.walk(ctx, minio.ListObjectsOptions{Prefix: prefix, Recursive: true}, each)
}

// WalkLevel is Walk for one directory. In place of all keys that go on after a further slash, it
// reports their start up to that slash, maybe more than once.
func (b *Bucket) WalkLevel(ctx context.Context, prefix string, each func(minio.ObjectInfo) error) error {
	return b.walk(ctx, minio.ListObjectsOptions{Prefix: prefix}, each)
}

func (b *Bucket) walk(ctx context.Context, options minio.ListObjectsOptions, each func(minio.ObjectInfo) error) error {
	for {
		from := options.StartAfter
		err := persist(ctx, func() error {
			for object := range b.ListObjectsIter(ctx, b.Name, options) {
				if object.Err != nil {
					return object.Err
				}
				if err := each(object); err != nil {
					return err
				}
				options.StartAfter = max(options.StartAfter, object.Key) // a page has its directories last
			}
			return ctx.Err() // the iterator may end without reporting it
		})
		if !IsThrottled(err) || options.StartAfter == from {
			return err
		}
	}
}

// Check proves the service, the credentials and the bucket by reading an object that need
// not exist. Providers charge a listing about ten times as much, and the response to HEAD
// cannot tell a missing object from a missing bucket.
func (b *Bucket) Check(ctx context.Context, key string) error {
	object, _, _, err := minio.Core{Client: b.Client}.GetObject(ctx, b.Name, key, minio.GetObjectOptions{})
	if err == nil {
		return object.Close()
	}
	if minio.ToErrorResponse(err).Code == minio.AccessDenied { // Amazon S3 may hide a missing key from those who may list only a prefix
		for listed := range b.ListObjectsIter(ctx, b.Name, minio.ListObjectsOptions{Prefix: key, MaxKeys: 1}) {
			return classify(listed.Err)
		}
		return ctx.Err() // the iterator may end without reporting it
	}
	if err = classify(err); errors.Is(err, fs.ErrNotExist) || errors.Is(err, ErrArchived) {
		return nil
	}
	return err
}
