package config

import (
	"net"
	"os"
	"path/filepath"
	"slices"

	"holdfast/internal/lazyregexp"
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

// CertificateNames are the names under which clients may reach the node.
func (c *Config) CertificateNames() []string {
	names := []string{"localhost", "127.0.0.1", "::1"}
	for _, a := range []string{c.Advertise, c.Listen} {
		if host, _, err := net.SplitHostPort(a); err == nil && !Unspecified(host) && !slices.Contains(names, host) {
			names = append(names, host)
		}
	}
	if host, err := os.Hostname(); err == nil && !slices.Contains(names, host) {
		names = append(names, host)
	}
	for _, name := range c.TLS.Names {
		if name != pki.ServerName && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}
