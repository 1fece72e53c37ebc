package bucket

import (
	"context"
	"crypto/md5"
	"encoding/base64"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/minio/minio-go/v7"

	"holdfast/internal/lazyregexp"
)

// This file has the steps of a multipart upload whose parts another machine sends.

// MaxParts is the most parts of one upload.
const MaxParts = 10_000

const (
	// maxReplyBytes bounds the responses to these steps, because a tenant may choose the service.
	maxReplyBytes = 128 << 10
	// maxListedUploads of one key fit in that.
	maxListedUploads = 32
	// trialLinkLife is as much as clocks may differ for other requests.
	trialLinkLife = 15 * time.Minute
)

var (
	// ErrUploadGone means that an upload has been completed or aborted, or lacks a part.
	ErrUploadGone = errors.New("the bucket no longer has the upload")
	// ErrChanged means that an object no longer has some ETag, or does not exist.
	ErrChanged = errors.New("the object has been changed or deleted")
)

// CodeOf returns the code with which the service refused a request, or "".
func CodeOf(err error) string {
	refusal, _ := errors.AsType[minio.ErrorResponse](err)
	return refusal.Code
}

type shortReplyKey struct{}

// expectShortReply has a Pacer cut off the responses to a context's requests.
func expectShortReply(ctx context.Context) context.Context {
	return context.WithValue(ctx, shortReplyKey{}, true)
}

func limitReply(ctx context.Context, resp *http.Response) {
	if resp != nil && ctx.Value(shortReplyKey{}) != nil {
		resp.Body = http.MaxBytesReader(nil, resp.Body, maxReplyBytes)
	}
}

// BeginUpload starts an upload. If it had to repeat its request, the key may have further
// uploads, which EmptyUploads finds.
func (b *Bucket) BeginUpload(ctx context.Context, key, contentType string, metadata map[string]string) (id string, repeated bool, _ error) {
	var requests atomic.Int32
	ctx = httptrace.WithClientTrace(expectShortReply(ctx), &httptrace.ClientTrace{WroteHeaders: func() { requests.Add(1) }})
	options := minio.PutObjectOptions{ContentType: contentType, UserMetadata: metadata, ServerSideEncryption: b.encryption()}
	var upload string
	err := persist(ctx, func() (err error) {
		upload, err = minio.Core{Client: b.Client}.NewMultipartUpload(ctx, b.Name, key, options)
		return err
	})
	return upload, requests.Load() > 1, err
}

// SignPartWithMD5 returns a link with which anybody can call SendPart for one part of an upload,
// numbered from 1. That alone changes no object. Amazon S3 refuses a checksum that is not signed.
func (b *Bucket) SignPartWithMD5(ctx context.Context, key, upload string, part int, sum []byte, life time.Duration) (string, error) {
	query := url.Values{"uploadId": {upload}, "partNumber": {strconv.Itoa(part)}}
	signed, err := b.PresignHeader(ctx, http.MethodPut, b.Name, key, life, query, checksumHeader(sum))
	if err != nil {
		return "", err
	}
	return signed.String(), nil
}

func checksumHeader(sum []byte) http.Header {
	header := http.Header{}
	if len(sum) > 0 {
		header.Set("Content-MD5", base64.StdEncoding.EncodeToString(sum))
	}
	return header
}

// SendPart puts a part to a link of SignPartWithMD5, and returns its ETag without quotes. It calls
// open again if the service has closed a connection. It follows no redirect, and its errors never contain the link.
func SendPart(ctx context.Context, transport http.RoundTripper, link string, size int64, sum []byte, open func() io.Reader) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, link, http.NoBody)
	if err != nil {
		return "", errors.New("the signed link is malformed")
	}
	if size > 0 {
		req.ContentLength = size
		req.GetBody = func() (io.ReadCloser, error) { return io.NopCloser(open()), nil }
		req.Body, _ = req.GetBody()
	}
	req.Header = checksumHeader(sum)
	req.Header["Idempotency-Key"] = nil // lets the transport repeat it, and is not sent
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	if resp.StatusCode == http.StatusOK {
		return strings.Trim(resp.Header.Get("ETag"), `"`), nil
	}
	refusal := refusalOfLink(resp)
	if refusal.Code == minio.NoSuchUpload {
		return "", ErrUploadGone
	}
	return "", refusal
}

// kmsAction finds the right that a refusal says a key lacks.
var kmsAction = lazyregexp.New(`\bkms:[A-Z][A-Za-z]{1,40}`)

// refusalOfLink keeps little of the service's message, which may repeat the link.
func refusalOfLink(resp *http.Response) minio.ErrorResponse {
	var body struct{ Code, Message string }
	_ = xml.NewDecoder(io.LimitReader(resp.Body, 16<<10)).Decode(&body) // the status is enough
	message := fmt.Sprintf("the bucket responds with status %d (%.40q)", resp.StatusCode, body.Code)
	if action := kmsAction().FindString(body.Message); action != "" {
		message += " for " + action
	}
	return minio.ErrorResponse{StatusCode: resp.StatusCode, Code: body.Code, Message: message, Region: resp.Header.Get("X-Amz-Bucket-Region")}
}

// trialContent is that of a part or an object which only tests the bucket.
const trialContent = "holdfast"

// TryPart sends a small first part of an upload as another machine would, and returns its ETag.
func (b *Bucket) TryPart(ctx context.Context, key, upload string) (string, error) {
	sum := md5.Sum([]byte(trialContent))
	link, err := b.SignPartWithMD5(ctx, key, upload, 1, sum[:], trialLinkLife)
	if err != nil {
		return "", err
	}
	var etag string
	err = persist(ctx, func() (err error) {
		etag, err = SendPart(ctx, b.pacer, link, int64(len(trialContent)), sum[:], func() io.Reader { return strings.NewReader(trialContent) })
		return err
	})
	return etag, err
}

// CompleteUpload makes an object of the parts with some ETags, and returns its own without quotes.
func (b *Bucket) CompleteUpload(ctx context.Context, key, upload string, etags []string) (string, error) {
	parts := make([]minio.CompletePart, len(etags))
	for i, etag := range etags {
		parts[i] = minio.CompletePart{PartNumber: i + 1, ETag: etag}
	}
	var info minio.UploadInfo
	err := persist(ctx, func() (err error) {
		info, err = minio.Core{Client: b.Client}.CompleteMultipartUpload(expectShortReply(ctx), b.Name, key, upload, parts, minio.PutObjectOptions{})
		return err
	})
	if code := CodeOf(err); code == minio.NoSuchUpload || code == "InvalidPart" {
		return "", fmt.Errorf("%w: %w", ErrUploadGone, err)
	}
	return info.ETag, err
}

// AbortUpload ends an upload, if it exists. It can then no longer be completed.
func (b *Bucket) AbortUpload(ctx context.Context, key, upload string) error {
	err := persist(ctx, func() error {
		return minio.Core{Client: b.Client}.AbortMultipartUpload(expectShortReply(ctx), b.Name, key, upload)
	})
	if CodeOf(err) == minio.NoSuchUpload {
		return nil
	}
	return err
}

// EmptyUploads returns the IDs of a key's unfinished uploads that have no part.
func (b *Bucket) EmptyUploads(ctx context.Context, key string) (ids []string, _ error) {
	ctx, core := expectShortReply(ctx), minio.Core{Client: b.Client}
	listed, err := core.ListMultipartUploads(ctx, b.Name, key, "", "", "", maxListedUploads)
	if err != nil {
		return nil, classify(err)
	}
	for _, upload := range listed.Uploads {
		if upload.Key != key {
			continue
		}
		parts, err := core.ListObjectParts(ctx, b.Name, key, upload.UploadID, 0, 1)
		if err != nil && StatusOf(err) != http.StatusNotFound {
			return nil, classify(err)
		}
		if err == nil && len(parts.ObjectParts) == 0 {
			ids = append(ids, upload.UploadID)
		}
	}
	return ids, nil
}

// GetUnchanged opens an object from an offset. Its error is ErrChanged unless the object has an ETag.
func (b *Bucket) GetUnchanged(ctx context.Context, key, etag string, offset int64) (io.ReadCloser, error) {
	var options minio.GetObjectOptions
	options.Set("If-Match", `"`+etag+`"`)
	if offset > 0 {
		options.Set("Range", fmt.Sprintf("bytes=%d-", offset))
	}
	var body io.ReadCloser
	var header http.Header
	err := persist(ctx, func() (err error) {
		body, _, header, err = minio.Core{Client: b.Client}.GetObject(ctx, b.Name, key, options)
		return err
	})
	err = b.explainDenial(ctx, key, err)
	switch status := StatusOf(err); {
	case errors.Is(err, fs.ErrNotExist), status == http.StatusNotFound, status == http.StatusPreconditionFailed, status == http.StatusRequestedRangeNotSatisfiable:
		return nil, ErrChanged
	case err != nil:
		return nil, err
	case strings.Trim(header.Get("ETag"), `"`) != etag: // the service has ignored the condition
		err = ErrChanged
	case offset > 0 && !strings.HasPrefix(header.Get("Content-Range"), fmt.Sprintf("bytes %d-", offset)):
		err = errors.New("the bucket does not send ranges")
	default:
		return body, nil
	}
	_ = body.Close() // the other error says more
	return nil, err
}
