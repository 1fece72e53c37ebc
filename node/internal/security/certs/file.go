package certs

import (
	"bytes"
	"crypto/tls"
	"fmt"
	"slices"
	"sync/atomic"

	"holdfast/client"
	"holdfast/internal/textfile"
	"holdfast/transport/pki"
)

const maxPEMBytes = 1 << 20

// File is an API certificate that the operator supplies. The zero value holds none.
type File struct {
	current         atomic.Pointer[tls.Certificate]
	certPEM, keyPEM []byte
}

// Load reads the pair and reports whether it changed. After an error, such as
// finding only one of the files replaced, the previous pair stays in use.
func (f *File) Load(certPath, keyPath string) (changed bool, err error) {
	certPEM, err := textfile.ReadFile(certPath, maxPEMBytes)
	if err != nil {
		return false, fmt.Errorf("tls.cert_file: %w", err)
	}
	keyPEM, err := textfile.ReadFile(keyPath, maxPEMBytes)
	if err != nil {
		return false, fmt.Errorf("tls.key_file: %w", err)
	}
	if f.Get() != nil && bytes.Equal(certPEM, f.certPEM) && bytes.Equal(keyPEM, f.keyPEM) {
		return false, nil
	}
	cert, err := tls.X509KeyPair(certPEM, keyPEM)
	if err != nil {
		return false, fmt.Errorf("%s and %s must be a PEM certificate chain and its unencrypted key: %w", certPath, keyPath, err)
	}
	if len(cert.Leaf.DNSNames)+len(cert.Leaf.IPAddresses) == 0 {
		return false, fmt.Errorf("%s has no subject alternative name, so no client would accept it", certPath)
	}
	f.certPEM, f.keyPEM = certPEM, keyPEM
	f.current.Store(&cert)
	return true, nil
}

// Get returns the certificate, or nil.
func (f *File) Get() *tls.Certificate { return f.current.Load() }

// For returns the certificate if a client should get it instead of the cluster's.
func (f *File) For(hello *tls.ClientHelloInfo) *tls.Certificate {
	cert := f.Get()
	if cert == nil || hello.ServerName == pki.ServerName || slices.Contains(hello.SupportedProtos, client.ClusterTrustALPN) {
		return nil
	}
	// A client that dials an IP address sends no name.
	if hello.ServerName == "" && len(cert.Leaf.IPAddresses) > 0 || cert.Leaf.VerifyHostname(hello.ServerName) == nil {
		return cert
	}
	return nil
}
