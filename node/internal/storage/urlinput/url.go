package urlinput

import (
	"errors"
	"fmt"
	"net/url"
	"path"
	"strings"
	"unicode/utf8"

	"github.com/minio/minio-go/v7/pkg/s3utils"

	"holdfast/fsm"
	s3 "holdfast/internal/bucket"
	"holdfast/internal/lazyregexp"
	"holdfast/internal/safetar"
)

const (
	s3Scheme = "s3://"
	// digestMark starts a URL's optional checksum, as for pip.
	digestMark = "#sha256="

	maxURLBytes     = 4096
	maxElementBytes = 255 // NAME_MAX
)

// Parse checks a URL. It returns an unpinned Remote, and the name that its input has by default.
func Parse(text string) (_ *fsm.Remote, name string, err error) {
	address, digest, hasDigest := strings.Cut(text, digestMark)
	r := &fsm.Remote{URL: address, SHA256: strings.ToLower(digest)}
	switch {
	case len(text) > maxURLBytes || !utf8.ValidString(text):
		return nil, "", fmt.Errorf("a URL must be UTF-8 of at most %d bytes", maxURLBytes)
	case hasDigest && (!fsm.ValidDigest(r.SHA256) || IsPrefix(r)):
		return nil, "", fmt.Errorf("%s needs a single file, and 64 hex digits", digestMark)
	case IsS3(r):
		bucket, key := splitS3(address)
		if err := s3utils.CheckValidBucketName(bucket); err != nil {
			return nil, "", fmt.Errorf("bucket %.100q: %w", bucket, err)
		}
		if key != "" {
			err = checkKey(strings.TrimSuffix(key, "/"))
		}
		return r, path.Base(bucket + "/" + key), err
	}
	u, err := url.Parse(address)
	switch {
	case err != nil:
		return nil, "", errors.Unwrap(err)
	case u.Scheme != "https" || u.Host == "":
		return nil, "", errors.New("a URL must start with s3:// or https://, and name a bucket or a host")
	case u.User != nil:
		return nil, "", errors.New("a URL cannot have a user or a password, which every viewer could read")
	}
	if _, err := checksumOf(r); err != nil {
		return nil, "", err
	}
	return r, path.Base("/" + u.Path), nil
}

var checksumMark = lazyregexp.New(`(?i)#(md5|sha-?\d+)([=:]|$)`)

// HasChecksum reports whether a text has what its author takes for a checksum, of any kind.
func HasChecksum(text string) bool { return checksumMark.MatchString(text) }

// Text returns what Parse was given.
func Text(r *fsm.Remote) string {
	if r.SHA256 == "" {
		return r.URL
	}
	return r.URL + digestMark + r.SHA256
}

// Content returns what identifies a Remote's bytes, without how they are reached, which can
// differ from one lookup to the next. It returns nil for nil.
func Content(r *fsm.Remote) *fsm.Remote {
	switch {
	case r == nil:
		return nil
	case r.SHA256 != "":
		return &fsm.Remote{SHA256: r.SHA256, Size: r.Size}
	}
	content := &fsm.Remote{URL: r.URL, Version: r.Version, Size: r.Size}
	if IsS3(r) { // the secret's endpoint is part of its address
		content.Access = r.Access
	}
	return content
}

// IsS3 reports whether reading a Remote takes signed links.
func IsS3(r *fsm.Remote) bool { return strings.HasPrefix(r.URL, s3Scheme) }

// IsPrefix reports whether a Remote is a directory of objects.
func IsPrefix(r *fsm.Remote) bool {
	_, key := splitS3(r.URL)
	return IsS3(r) && (key == "" || strings.HasSuffix(key, "/"))
}

func splitS3(address string) (bucket, key string) {
	bucket, key, _ = strings.Cut(strings.TrimPrefix(address, s3Scheme), "/")
	return bucket, key
}

// checkKey refuses a key that is no path of a file. Services also differ in what they make of one.
func checkKey(key string) error {
	valid := key != "." && safetar.CheckName(key) == nil && !strings.Contains(key, "\x00")
	for element := range strings.SplitSeq(key, "/") {
		valid = valid && len(element) <= maxElementBytes
	}
	if !valid {
		return fmt.Errorf(`the key %.200q cannot be a file's path: an element of it is empty, ".", ".." or too long`, key)
	}
	return s3.CheckKey(key)
}

// describe names an object of a Remote in a message, without a query, which may hold a token.
func describe(r *fsm.Remote, name string) string {
	if !IsS3(r) {
		address, _, _ := strings.Cut(r.URL, "?")
		return fmt.Sprintf("%.200q", address)
	}
	bucket, key := splitS3(r.URL)
	return fmt.Sprintf("%.200q", s3Scheme+bucket+"/"+key+name)
}

// withoutURL returns the cause of a request's error, whose own text has the signed link.
func withoutURL(err error) error {
	if e, ok := errors.AsType[*url.Error](err); ok {
		return e.Err
	}
	return err
}
