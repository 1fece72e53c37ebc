package bucket

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// MetadataVariable is the environment variable in which AWS's tools take MetadataURL.
const MetadataVariable = "AWS_EC2_METADATA_SERVICE_ENDPOINT"

// Config names a bucket and the credentials for it.
type Config struct {
	URL, Name, Region string
	CACert            string // PEM; empty trusts the system's roots

	AccessKey, SecretKey, SessionToken string

	// InstanceRole uses the role of the machine or container instead, and renews
	// its credentials. MetadataURL replaces the standard address that serves them.
	InstanceRole bool
	MetadataURL  string
	// Role is InstanceRole for many Buckets, which then share its credentials.
	Role *Role

	// Encryption is the server-side encryption that new objects ask for: AES256, aws:kms or
	// aws:kms:dsse. The last two may have a KMSKey. Empty leaves it to the bucket.
	Encryption, KMSKey string
}

// Anonymous reports whether requests go unsigned, as for a public bucket.
func (c Config) Anonymous() bool { return c.AccessKey == "" && !c.InstanceRole && c.Role == nil }

// Bucket is safe for concurrent use.
type Bucket struct {
	*minio.Client
	Config
	transport    *http.Transport // nil after OpenWith
	pacer        *Pacer
	wroteVersion atomic.Bool
}

// Open checks a configuration. It does not connect.
func Open(c Config) (*Bucket, error) {
	transport, err := newTransport(!strings.HasPrefix(c.URL, "http:"), c.CACert)
	if err != nil {
		return nil, err
	}
	b, err := OpenWith(c, NewPacer(watchedTransport{transport}))
	if err == nil {
		b.transport = transport
	}
	return b, err
}

// OpenWith is Open for a caller that makes the connections, and so ignores Config.CACert.
// Buckets that share a Pacer slow down together.
func OpenWith(c Config, pacer *Pacer) (*Bucket, error) {
	u, err := url.Parse(c.URL)
	if err != nil || u.Host == "" || u.Scheme != "https" && u.Scheme != "http" || strings.Trim(u.Path, "/") != "" {
		return nil, fmt.Errorf("the S3 URL %q must look like https://host, without a path", c.URL)
	}
	if err := s3utils.CheckValidBucketName(c.Name); err != nil {
		return nil, fmt.Errorf("bucket %q: %w", c.Name, err)
	}
	if err := CheckEncryption(c.Encryption, c.KMSKey); err != nil {
		return nil, err
	}
	b := &Bucket{Config: c, pacer: pacer}
	creds := credentials.NewStaticV4(c.AccessKey, c.SecretKey, c.SessionToken)
	if c.Role != nil {
		creds = c.Role.credentials
	} else if c.InstanceRole {
		creds = NewRole(c.MetadataURL, c.Region).credentials
	}
	b.Client, err = minio.New(u.Host, &minio.Options{Creds: creds, Region: c.Region, Secure: u.Scheme == "https", Transport: b.pacer, MaxRetries: 3})
	if err != nil {
		return nil, err
	}
	b.SetS3EnableDualstack(strings.Contains(u.Host, ".dualstack.")) // the library's default bypasses private endpoints
	return b, nil
}

func newTransport(secure bool, caCert string) (*http.Transport, error) {
	transport, err := minio.DefaultTransport(secure)
	if err != nil {
		return nil, err
	}
	transport.MaxIdleConnsPerHost = parallelRemovals
	if caCert != "" {
		transport.TLSClientConfig = &tls.Config{RootCAs: x509.NewCertPool()}
		if !transport.TLSClientConfig.RootCAs.AppendCertsFromPEM([]byte(caCert)) {
			return nil, errors.New("the bucket's CA certificate is not in PEM format")
		}
	}
	return transport, nil
}

// Close drops idle connections. The bucket may be nil.
func (b *Bucket) Close() {
	if b != nil && b.transport != nil {
		b.transport.CloseIdleConnections()
	}
}
