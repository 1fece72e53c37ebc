package egress

import (
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"slices"
	"strings"
	"sync"

	"software.sslmate.com/src/go-pkcs12"

	"holdfast/sandbox"
)

// Files in sandbox.SecretsFolder. No secret's name starts with a dot.
const (
	bundleName     = ".egress-ca.pem"
	wgetConfigName = ".egress-wgetrc"
	javaStoreName  = ".egress-ca.p12"
)

// trust makes the task's programs accept the node's CAs, and those in the PEM text own.
func (p *proxy) trust(own []byte) error {
	bundle := p.addFile(bundleName, slices.Concat(own, systemBundle()))
	p.setDefault(bundle, "SSL_CERT_FILE", "CURL_CA_BUNDLE", "REQUESTS_CA_BUNDLE", "PIP_CERT",
		"NODE_EXTRA_CA_CERTS", "npm_config_cafile", "GIT_SSL_CAINFO", "CARGO_HTTP_CAINFO", "AWS_CA_BUNDLE")
	if len(own) == 0 {
		return nil // wget and Java keep their own configuration
	}
	p.setDefault(p.addFile(wgetConfigName, []byte("ca_certificate = "+bundle+"\n")), "SYSTEM_WGETRC")
	store, err := pkcs12.Passwordless.EncodeTrustStore(slices.Concat(parseCertificates(own), systemCertificates()), "")
	if err != nil {
		return fmt.Errorf("encode the trust store for Java: %w", err)
	}
	p.prependOption("JAVA_TOOL_OPTIONS", "-Djavax.net.ssl.trustStore="+p.addFile(javaStoreName, store))
	return nil
}

// addFile returns the file's path in the sandbox.
func (p *proxy) addFile(name string, content []byte) string {
	p.attempt.Sandbox.Secrets = append(p.attempt.Sandbox.Secrets, sandbox.Secret{Name: name, Value: content})
	return sandbox.SecretsFolder + "/" + name
}

// prependOption adds to a variable that holds options, of which a later one wins.
func (p *proxy) prependOption(name, option string) {
	for _, entry := range p.attempt.Sandbox.Env {
		if others, ok := strings.CutPrefix(entry, name+"="); ok {
			option += " " + others
		}
	}
	p.attempt.SetEnv(name, option)
}

var systemCertificates = sync.OnceValue(func() []*x509.Certificate { return parseCertificates(systemBundle()) })

// parseCertificates skips what it cannot parse, as x509.CertPool does.
func parseCertificates(text []byte) (list []*x509.Certificate) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if cert, err := x509.ParseCertificate(block.Bytes); err == nil {
			list = append(list, cert)
		}
	}
	return list
}
