package sshpool

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/failsafe-go/failsafe-go/circuitbreaker"
	"golang.org/x/crypto/ssh"

	"holdfast/internal/lazyregexp"
)

const maxJumps = 8

var (
	hostPattern        = lazyregexp.New(`^[\w:][\w.:-]*$`)
	fingerprintPattern = lazyregexp.New(`^SHA256:[A-Za-z0-9+/]{43}$`)
)

// Target names a host. Its optional fields override the SSH configuration.
type Target struct {
	Destination  string // [user@]host[:port]
	IdentityFile string
	ProxyJump    string
	Fingerprint  string // the host must have this key
	HostCA       string // the host must have a certificate signed by this public key
}

// settings are a Target combined with the SSH configuration.
type settings struct {
	alias, user, hostname, port string
	keyAddr                     string // host:port under which its key is recorded
	fingerprint                 string
	ca                          ssh.PublicKey
	knownHosts, identities      []string
	agentSocket                 string
	identitiesOnly, hashNames   bool
}

func (s *settings) addr() string { return net.JoinHostPort(s.hostname, s.port) }

// Alias is the host name as the user wrote it.
func (h *Host) Alias() string { return h.alias }

// DirectName is the name at which this machine reaches the host, or "" if it is behind a jump host.
func (h *Host) DirectName() string {
	if h.jump != nil {
		return ""
	}
	return h.hostname
}

// Validate checks the syntax of t.
func (t Target) Validate() error {
	_, err := t.parse()
	return err
}

func (t Target) parse() (settings, error) {
	u, err := url.Parse("ssh://" + strings.TrimPrefix(t.Destination, "ssh://"))
	if err != nil || !hostPattern.MatchString(u.Hostname()) || u.Path+u.RawQuery+u.Fragment != "" ||
		strings.Contains(u.Hostname(), ":") && !strings.HasPrefix(u.Host, "[") {
		return settings{}, fmt.Errorf("invalid host %q: want [user@]host[:port], with an IPv6 address in brackets", t.Destination)
	}
	if _, ok := u.User.Password(); ok {
		return settings{}, fmt.Errorf("host %s: password login is not supported; use a key", u.Host)
	}
	if n, err := strconv.ParseUint(cmp.Or(u.Port(), "22"), 10, 16); err != nil || n == 0 {
		return settings{}, fmt.Errorf("invalid port in %q", t.Destination)
	}
	s := settings{alias: u.Hostname(), user: u.User.Username(), port: u.Port(), fingerprint: t.Fingerprint}
	if t.Fingerprint != "" && !fingerprintPattern.MatchString(t.Fingerprint) {
		return s, fmt.Errorf("invalid fingerprint %q: want SHA256:..., as printed by ssh-keygen -l", t.Fingerprint)
	}
	if t.HostCA != "" {
		if s.ca, _, _, _, err = ssh.ParseAuthorizedKey([]byte(t.HostCA)); err != nil {
			return s, errors.New("invalid host CA: want a public key, as in ssh-ed25519 AAAAC3")
		}
	}
	return s, nil
}

// Host resolves a target without connecting. Equal targets share one Host.
func (p *Pool) Host(t Target) (*Host, error) { return p.resolve(t, 0) }

func (p *Pool) resolve(t Target, depth int) (*Host, error) {
	if depth > maxJumps {
		return nil, fmt.Errorf("the jump hosts of %s form a loop: set ProxyJump none for the first one", t.Destination)
	}
	s, err := t.parse()
	if err != nil {
		return nil, err
	}
	get := func(key string) string { return cmp.Or(p.configValues(s.alias, key)...) }
	if line := get(unsupportedKey); line != "" {
		return nil, fmt.Errorf("%s: this Match may apply to %s, but only 'Match all' and 'Match host' alone are supported; pass another file with --ssh-config", line, s.alias)
	}
	s.user, s.port = cmp.Or(s.user, get("User"), p.opt.User), cmp.Or(s.port, get("Port"), "22")
	s.hostname = strings.ToLower(strings.ReplaceAll(cmp.Or(get("HostName"), "%h"), "%h", s.alias))
	s.keyAddr = s.addr()
	if alias := get("HostKeyAlias"); alias != "" {
		s.keyAddr = net.JoinHostPort(strings.ToLower(alias), "22")
	}
	s.identitiesOnly, s.hashNames = strings.EqualFold(get("IdentitiesOnly"), "yes"), strings.EqualFold(get("HashKnownHosts"), "yes")
	s.knownHosts = p.expand(s, strings.Fields(cmp.Or(get("UserKnownHostsFile"), "~/.ssh/known_hosts")+" "+cmp.Or(get("GlobalKnownHostsFile"), p.opt.GlobalHosts))...)
	s.identities = p.expand(s, p.configValues(s.alias, "IdentityFile")...)
	if t.IdentityFile != "" {
		s.identities = append(p.expand(s, t.IdentityFile), s.identities...)
		if _, err := os.Stat(s.identities[0]); err != nil {
			return nil, fmt.Errorf("identity file: %w", err)
		}
	}
	if len(s.identities) == 0 {
		s.identities = p.expand(s, "~/.ssh/id_ed25519", "~/.ssh/id_ecdsa", "~/.ssh/id_rsa")
	}
	s.agentSocket = p.opt.AgentSocket
	if socket := get("IdentityAgent"); socket != "" && !strings.Contains(socket, "SSH_AUTH_SOCK") {
		s.agentSocket = p.expand(s, socket)[0]
	}

	var jump *Host
	if hops := cmp.Or(t.ProxyJump, get("ProxyJump"), "none"); hops != "none" {
		i := strings.LastIndex(hops, ",")
		last := Target{Destination: strings.TrimSpace(hops[i+1:]), ProxyJump: hops[:max(i, 0)], IdentityFile: t.IdentityFile}
		if jump, err = p.resolve(last, depth+1); err != nil {
			return nil, err
		}
	} else if cmp.Or(get("ProxyCommand"), "none") != "none" {
		return nil, fmt.Errorf("%s: ProxyCommand is not supported; use ProxyJump", s.alias)
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	id := fmt.Sprintf("%q %p", []string{s.user, s.alias, s.port, t.Fingerprint, t.HostCA}, jump)
	if p.hosts[id] == nil {
		p.hosts[id] = &Host{
			settings: s, pool: p, jump: jump, sessions: make(chan struct{}, maxSessions),
			breaker: circuitbreaker.NewBuilder[any]().WithFailureThreshold(breakerThreshold).WithDelay(breakerDelay).Build(),
		}
	}
	return p.hosts[id], nil
}

// expand replaces ~ and the tokens of ssh_config(5) in paths. "none" becomes "".
func (p *Pool) expand(s settings, paths ...string) []string {
	tokens := strings.NewReplacer("%%", "%", "%d", p.opt.Home, "%h", s.hostname, "%n", s.alias, "%p", s.port, "%r", s.user, "%u", p.opt.User)
	out := make([]string, len(paths))
	for i, path := range paths {
		if rest, ok := strings.CutPrefix(path, "~/"); ok {
			out[i] = filepath.Join(p.opt.Home, tokens.Replace(rest))
		} else if path != "none" {
			out[i] = tokens.Replace(path)
		}
	}
	return out
}
