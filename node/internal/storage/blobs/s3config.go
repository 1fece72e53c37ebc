package blobs

import (
	"cmp"
	"errors"
	"net/url"
	"os"
	"strings"

	"github.com/minio/minio-go/v7/pkg/s3utils"

	"holdfast/fsm"
	s3 "holdfast/internal/bucket"
	"holdfast/node/internal/framework/feature"
	"holdfast/node/internal/security/notify"
	"holdfast/node/internal/security/secrets"
)

// S3Config is the value of a setting that names a bucket.
type S3Config struct {
	URL          string `json:"url,omitempty"`
	Bucket       string `json:"bucket,omitempty"`
	Region       string `json:"region,omitempty"`
	AccessKey    string `json:"access_key,omitempty"`
	Secret       string `json:"secret,omitempty"`        // names the secret that holds the secret key
	SessionToken string `json:"session_token,omitempty"` // names a secret too
	InstanceRole bool   `json:"instance_role,omitempty"`
	CACert       string `json:"ca_cert,omitempty"`
	Encryption   string `json:"encryption,omitempty"`
	KMSKey       string `json:"kms_key,omitempty"`
}

// Check validates a configuration. The zero value, for no bucket, is valid.
func (c S3Config) Check() (err error) {
	if u, err := url.Parse(c.URL); err == nil && strings.Trim(u.Path, "/") != "" {
		return errors.New("url must not have a path: name the bucket in bucket")
	}
	switch {
	case c == S3Config{}:
		return nil
	case c.InstanceRole && c.AccessKey+c.Secret+c.SessionToken != "":
		return errors.New("instance_role replaces access_key, secret and session_token: remove those")
	case c.InstanceRole:
	case c.AccessKey == "":
		return errors.New("access_key is required, or instance_role")
	case c.SessionToken != "":
		err = secrets.CheckSystemName("session_token", c.SessionToken)
		fallthrough
	default:
		err = cmp.Or(secrets.CheckSystemName("secret", c.Secret), err)
	}
	return cmp.Or(notify.Endpoint{URL: c.URL, CACert: c.CACert}.Check("https", "http"), s3utils.CheckValidBucketName(c.Bucket), s3.CheckEncryption(c.Encryption, c.KMSKey), err)
}

// Resolve reads the secrets that a configuration names. The metadata service's
// address is the host's business, so no setting can change it.
func (c S3Config) Resolve(h *feature.Host) (resolved s3.Config, err error) {
	resolved = s3.Config{URL: c.URL, Name: c.Bucket, Region: c.Region, CACert: c.CACert, AccessKey: c.AccessKey, InstanceRole: c.InstanceRole}
	resolved.Encryption, resolved.KMSKey = c.Encryption, c.KMSKey
	if c.InstanceRole {
		resolved.MetadataURL = os.Getenv(s3.MetadataVariable)
		return resolved, nil
	}
	if resolved.SecretKey, err = secrets.Feature.Of(h).System(c.Secret); err == nil && c.SessionToken != "" {
		resolved.SessionToken, err = secrets.Feature.Of(h).System(c.SessionToken)
	}
	return resolved, err
}

// s3Prefix starts the keys of all blobs.
const s3Prefix = "holdfast/"

// ConfiguredBucket returns the value of storage.s3, and the prefix that is used there.
func ConfiguredBucket(r fsm.Reader) (_ S3Config, prefix string) { return s3Setting.Get(r), s3Prefix }
