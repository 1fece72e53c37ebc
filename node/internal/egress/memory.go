package egress

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"net/netip"
	"slices"
)

// This file keeps what restored processes remember of their proxy: the addresses of
// names, and the CA that they trust.

// keepNames fills the table from a memory image, if there is one.
func (p *proxy) keepNames() error {
	type saved struct {
		Issued uint32
		Names  [2]map[string]netip.Addr // the older generation first
	}
	t := &p.names
	note := p.attempt.KeepWithMemory("egress.names", func() []byte {
		t.mu.Lock()
		defer t.mu.Unlock()
		text, _ := json.Marshal(saved{t.issued, [2]map[string]netip.Addr{t.older.addrs, t.recent.addrs}}) // addresses always encode
		return text
	})
	if note == nil {
		return nil
	}
	var s saved
	if err := json.Unmarshal(note, &s); err != nil {
		return fmt.Errorf("read the names in the memory image: %w", err)
	}
	t.issued = s.Issued
	for _, names := range s.Names {
		for name, addr := range names {
			t.keep(name, addr)
		}
	}
	return nil
}

// certificate is newCertificate, unless a memory image has one for the hosts. Its key never enters the sandbox.
func (p *proxy) certificate(hosts []string) (cert *tls.Certificate, ca []byte, err error) {
	var saved struct{ Leaf, Key, CA []byte }
	var note []byte
	note = p.attempt.KeepWithMemory("egress.certificate", func() []byte { return note })
	if note != nil {
		if err := json.Unmarshal(note, &saved); err != nil {
			return nil, nil, fmt.Errorf("read the certificate in the memory image: %w", err)
		}
	}
	if covers(saved.Leaf, hosts) {
		key, err := x509.ParsePKCS8PrivateKey(saved.Key)
		return &tls.Certificate{Certificate: [][]byte{saved.Leaf}, PrivateKey: key}, saved.CA, err
	}
	if cert, saved.CA, err = newCertificate(hosts); err != nil {
		return nil, nil, err
	}
	saved.Leaf = cert.Certificate[0]
	if saved.Key, err = x509.MarshalPKCS8PrivateKey(cert.PrivateKey); err != nil {
		return nil, nil, err
	}
	note, err = json.Marshal(saved)
	return cert, saved.CA, err
}

func covers(certificate []byte, hosts []string) bool {
	leaf, err := x509.ParseCertificate(certificate)
	return err == nil && !slices.ContainsFunc(hosts, func(host string) bool { return leaf.VerifyHostname(host) != nil })
}
