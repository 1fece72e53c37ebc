package node

import (
	"cmp"
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"

	"holdfast/client/lazyregexp"
	"holdfast/node/internal/security/certs"
	"holdfast/transport/pki"
)

// TLSConfig sets the certificates that clients see.
type TLSConfig struct {
	Names    []string `yaml:"names" doc:"Up to 50 extra host names and IP addresses for the node's own certificate, such as a load balancer's"`
	CertFile string   `yaml:"cert_file" doc:"Absolute path of a PEM certificate chain for the API; see docs/operate/keyring.md#use-your-own-certificate"`
	KeyFile  string   `yaml:"key_file" doc:"Absolute path of its unencrypted key"`
}

// maxExtraNames leaves room for the automatic names within the CA's limit of 64.
const maxExtraNames = 50

var hostName = lazyregexp.New(`^(\*\.)?[\w-]{1,63}(\.[\w-]{1,63})*$`)

func (c TLSConfig) validate(bad func(key, format string, args ...any)) {
	if len(c.Names) > maxExtraNames {
		bad("tls.names", "%d names, at most %d", len(c.Names), maxExtraNames)
	}
	for _, name := range c.Names {
		if net.ParseIP(name) == nil && (len(name) > 253 || !hostName.MatchString(name)) {
			bad("tls.names", "%q: want an ASCII host name or an IP address, without a port", name)
		}
	}
	if c.CertFile+c.KeyFile != "" && !(filepath.IsAbs(c.CertFile) && filepath.IsAbs(c.KeyFile)) {
		bad("tls.cert_file, tls.key_file", "set both to absolute paths, or neither")
	}
}

// loadCredentials unseals the data directory if necessary and sets the node's identity.
func (n *Node) loadCredentials() error {
	creds, err := n.folder.unlock(n.cfg)
	if err != nil {
		return err
	}
	n.creds, n.id, n.clusterID = creds, creds.nodeID, creds.clusterID
	n.useCertificates(creds.set)
	n.namesChanged.Store(!creds.set.HasNames(splitNames(certificateNames(n.cfg))))
	return n.loadAPICertificate()
}

func (n *Node) loadAPICertificate() error {
	if n.cfg.TLS.CertFile == "" {
		return nil
	}
	changed, err := n.apiCert.Load(n.cfg.TLS.CertFile, n.cfg.TLS.KeyFile)
	if changed {
		n.log.Info("API certificate loaded", "file", n.cfg.TLS.CertFile, "until", n.apiCert.Get().Leaf.NotAfter)
	}
	return err
}

func (n *Node) useCertificates(set *certs.Set) {
	n.trust.Store(set)
	n.cert.Set(set.Peer)
}

func (n *Node) roots() *x509.CertPool { return n.trust.Load().Roots }

// currentCA is the CA that join tokens pin. During a rotation it is the old one.
func (n *Node) currentCA() *x509.Certificate { return n.trust.Load().CAs[0] }

// publicCertificate chooses the certificate for a client or a joining node.
func (n *Node) publicCertificate(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	return cmp.Or(n.apiCert.For(hello), n.trust.Load().Client), nil
}

// trustFile exists from the first CA rotation on. It lets the CAs and the
// certificates change in one atomic write; ca.crt and node.crt are then copies.
func (f folder) trustFile() string { return f.path("trust.json") }

// rotatedCredentials reads the trust file.
func (f folder) rotatedCredentials(key crypto.Signer) (*credentials, error) {
	text, err := os.ReadFile(f.trustFile())
	if err != nil {
		return nil, err
	}
	var b certs.Bundle
	if err := json.Unmarshal(text, &b); err != nil {
		return nil, fmt.Errorf("%s is damaged (%w): restore it from a copy, or remove this node and join again", f.trustFile(), err)
	}
	creds, err := bundleCredentials(key, b)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", f.trustFile(), err)
	}
	return creds, nil
}

func bundleCredentials(key crypto.Signer, b certs.Bundle) (*credentials, error) {
	set, err := certs.NewSet(b, key)
	if err != nil {
		return nil, err
	}
	clusterID, nodeID, err := pki.CertIdentity(set.Peer.Leaf)
	if err != nil {
		return nil, fmt.Errorf("the node's certificate: %w", err)
	}
	return &credentials{key: key, nodeID: nodeID, clusterID: clusterID, ca: set.CAs[0], set: set}, nil
}

// saveBundle stores a node's certificates. ca.crt comes first, so that a crash
// cannot leave it behind for good, and node.crt last, because it completes a join.
func (f folder) saveBundle(b certs.Bundle) error {
	var cas [][]byte
	for _, c := range b.Chains {
		cas = append(cas, c.CA)
	}
	if err := writePrivate(f.caCert(), pki.EncodeCerts(cas...)); err != nil {
		return err
	}
	if b.Epoch > 0 {
		text, err := json.Marshal(b)
		if err != nil {
			return err
		}
		if err := writePrivate(f.trustFile(), text); err != nil {
			return err
		}
	} else if err := os.Remove(f.trustFile()); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err // left by an interrupted attempt to join another cluster
	}
	return writePrivate(f.nodeCert(), pki.EncodeCerts(b.Chains[0].Leaf))
}
