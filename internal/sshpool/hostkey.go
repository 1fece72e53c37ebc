package sshpool

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/skeema/knownhosts"
	"golang.org/x/crypto/ssh"
	xknownhosts "golang.org/x/crypto/ssh/knownhosts"
)

// Reason says why a host key was refused.
type Reason string

// The reasons. Only an unknown key can be confirmed.
const (
	Unknown Reason = "is unknown"
	Changed Reason = "has changed"
	Revoked Reason = "is revoked"
)

// HostKeyError means that a connection was closed before authentication.
type HostKeyError struct {
	Host   string
	Key    ssh.PublicKey
	Reason Reason
	advice string
}

func (e *HostKeyError) Error() string {
	return fmt.Sprintf("the host key of %s %s (%s %s): %s", e.Host, e.Reason, e.Key.Type(), ssh.FingerprintSHA256(e.Key), e.advice)
}

// Pin ties a host to its key, or to the CA that certifies its keys.
type Pin struct {
	Host string // as in known_hosts: host, or [host]:port
	Key  ssh.PublicKey
	CA   bool
}

// String returns the pin as a known_hosts line.
func (p Pin) String() string {
	line := p.Host + " " + string(ssh.MarshalAuthorizedKey(p.Key))
	if p.CA {
		return "@cert-authority " + line
	}
	return line
}

// Require adds the cluster's pins, and checks hosts that are already connected against them.
func (p *Pool) Require(ctx context.Context, pins []Pin) error {
	p.mu.Lock()
	for _, pin := range pins {
		p.pins[pin.Host] = pin
	}
	p.mu.Unlock()
	var errs error
	for _, h := range p.all() {
		// The host may also have the pinned key, of another type than the negotiated one.
		if h.dropUntrusted() {
			errs = errors.Join(errs, h.Connect(ctx))
		}
	}
	return errs
}

func (h *Host) dropUntrusted() bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.presented == nil {
		return false
	}
	t, err := h.loadTrust()
	if err == nil {
		_, err = t.verify(h.presented)
	}
	if err != nil {
		h.disconnect()
		h.presented, h.accepted = nil, nil
	}
	return err != nil
}

// Unpinned returns the accepted keys of hosts that were not passed to Require.
func (p *Pool) Unpinned() (pins []Pin) {
	seen := map[string]bool{}
	for _, h := range p.all() {
		h.mu.Lock()
		if pin := h.accepted; pin != nil && !seen[pin.Host] && p.pin(pin.Host) == nil {
			seen[pin.Host] = true
			pins = append(pins, *pin)
		}
		h.mu.Unlock()
	}
	return pins
}

func (p *Pool) pin(host string) *Pin {
	p.mu.Lock()
	defer p.mu.Unlock()
	if pin, ok := p.pins[host]; ok {
		return &pin
	}
	return nil
}

// trust is all that is known about one host's key.
type trust struct {
	addr, name, fingerprint string
	known                   *knownhosts.HostKeyDB
	originals               map[string]string // the files that known was read from, by those of their copies
	ca, cluster, accepted   *Pin
}

func (h *Host) loadTrust() (trust, error) {
	t := trust{addr: h.keyAddr, name: knownhosts.Normalize(h.keyAddr), fingerprint: h.fingerprint, accepted: h.accepted}
	t.cluster = h.pool.pin(t.name)
	if h.ca != nil {
		t.ca = &Pin{t.name, h.ca, true}
	}
	var err error
	t.known, t.originals, err = readKnownHosts(h.knownHosts)
	return t, err
}

// verify accepts a key if one source vouches for it and none contradicts it.
func (t trust) verify(presented ssh.PublicKey) (*Pin, error) {
	key, issuer := presented, presented
	if cert, ok := presented.(*ssh.Certificate); ok {
		key, issuer = cert.Key, cert.SignatureKey
	}
	changed := func(source, remedy string) (*Pin, error) {
		return nil, &HostKeyError{t.name, key, Changed, "it does not match " + source + ". The connection may be intercepted. If the change is intended, " + remedy}
	}
	for _, k := range []ssh.PublicKey{key, issuer} {
		if r, ok := errors.AsType[*xknownhosts.RevokedError](t.known.HostKeyCallback()(t.addr, &net.TCPAddr{}, k)); ok {
			return nil, &HostKeyError{t.name, key, Revoked, fmt.Sprintf("see %s:%d", cmp.Or(t.originals[r.Revoked.Filename], r.Revoked.Filename), r.Revoked.Line)}
		}
	}
	matches := func(p *Pin) bool {
		if !p.CA {
			return sameKey(p.Key, key)
		}
		checker := ssh.CertChecker{IsHostAuthority: func(ca ssh.PublicKey, _ string) bool { return sameKey(p.Key, ca) }}
		return checker.CheckHostKey(t.addr, nil, presented) == nil
	}
	switch {
	case t.fingerprint != "" && t.fingerprint != ssh.FingerprintSHA256(key):
		return changed("the fingerprint in the inventory", "update the inventory")
	case t.ca != nil && !matches(t.ca):
		return changed("the host CA in the inventory", "give the host a valid certificate for this name")
	case t.cluster != nil && !matches(t.cluster):
		return changed("the cluster's pin", fmt.Sprintf("run: holdfast deploy keys forget '%s'", t.name))
	case t.accepted != nil && !matches(t.accepted):
		return changed("the key of the previous connection", "run the command again")
	}
	pinned := cmp.Or(t.ca, t.cluster, t.accepted)
	if pinned == nil && t.fingerprint != "" {
		pinned = &Pin{Host: t.name, Key: key}
	}
	contradicted := false
	for _, k := range t.known.HostKeys(t.addr) {
		if pin := (&Pin{t.name, k.PublicKey, k.Cert}); matches(pin) {
			return cmp.Or(pinned, pin), nil
		}
		// A pin may select another of the host's keys than the one in known_hosts.
		contradicted = contradicted || !k.Cert && (pinned == nil || k.Type() == key.Type())
	}
	switch {
	case contradicted:
		return changed("known_hosts", fmt.Sprintf("run: ssh-keygen -R '%s'", t.name))
	case pinned == nil:
		return nil, &HostKeyError{t.name, key, Unknown, "confirm it on a terminal, add it to known_hosts, or set its fingerprint in the inventory"}
	}
	return pinned, nil
}

func sameKey(a, b ssh.PublicKey) bool { return bytes.Equal(a.Marshal(), b.Marshal()) }

// algorithms orders the host key algorithms so that the host presents a key that can be verified.
func (t trust) algorithms() []string {
	plain := []string{ssh.KeyAlgoED25519, ssh.KeyAlgoECDSA256, ssh.KeyAlgoECDSA384, ssh.KeyAlgoECDSA521, ssh.KeyAlgoRSASHA512, ssh.KeyAlgoRSASHA256}
	pins := []*Pin{t.ca, t.cluster, t.accepted}
	for _, k := range t.known.HostKeys(t.addr) {
		pins = append(pins, &Pin{Key: k.PublicKey, CA: k.Cert})
	}
	var ordered []string
	add := func(algorithm string) {
		if !slices.Contains(ordered, algorithm) {
			ordered = append(ordered, algorithm)
		}
	}
	for _, p := range pins {
		for _, a := range plain {
			if p != nil && p.CA {
				add(a + "-cert-v01@openssh.com") // a CA signs keys of any type
			} else if p != nil && usesKeyType(a, p.Key.Type()) {
				add(a)
			}
		}
	}
	for _, a := range plain {
		add(a)
	}
	return ordered
}

func usesKeyType(algorithm, keyType string) bool {
	return strings.HasPrefix(algorithm, keyType) || keyType == ssh.KeyAlgoRSA && strings.HasPrefix(algorithm, "rsa-")
}

func withoutKeyType(algorithms []string, keyType string) []string {
	return slices.DeleteFunc(slices.Clone(algorithms), func(a string) bool { return usesKeyType(a, keyType) })
}

// confirm asks about an unknown key, and adds an accepted one to known_hosts.
func (h *Host) confirm(ctx context.Context, unknown *HostKeyError) error {
	p := h.pool
	p.promptMu.Lock()
	defer p.promptMu.Unlock()
	question := fmt.Sprintf("Host %s is unknown. Its %s key has the fingerprint\n  %s\nTrust it?", unknown.Host, unknown.Key.Type(), ssh.FingerprintSHA256(unknown.Key))
	if p.opt.Confirm == nil || ctx.Err() != nil || !p.opt.Confirm(question) {
		return cmp.Or(ctx.Err(), error(unknown))
	}
	h.accepted = &Pin{Host: unknown.Host, Key: unknown.Key}
	path, entry := h.knownHosts[0], *h.accepted
	if p.opt.ReadOnly || path == "" {
		return nil
	}
	if h.hashNames {
		entry.Host = xknownhosts.HashHostname(entry.Host)
	}
	line := entry.String()
	if old, _ := os.ReadFile(path); len(old) > 0 && !bytes.HasSuffix(old, []byte("\n")) {
		line = "\n" + line
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	f, err := os.OpenFile(path, os.O_APPEND|os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	_, err = f.WriteString(line)
	return errors.Join(err, f.Close())
}
