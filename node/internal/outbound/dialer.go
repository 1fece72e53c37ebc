package outbound

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"time"

	"holdfast/client/textfile"
)

const (
	dialTimeout = 30 * time.Second
	// nextAddressDelay is the head start that each address gets (RFC 8305).
	nextAddressDelay = 250 * time.Millisecond
	maxAddresses     = 16
	maxCAFileBytes   = 4 << 20
)

// Config holds the node's sandbox.egress_* keys.
type Config struct {
	Allow         []string // CIDR ranges exempt from the address rule
	Proxy         string   // URL of an upstream proxy
	ProxyResolves bool     // leave names, and checking their addresses, to that proxy
	CAFile        string   // trusted besides the system's roots
}

// Dialer connects to the destinations that the address rule permits.
type Dialer struct {
	ExtraCAs []byte // the PEM of Config.CAFile

	allow         []netip.Prefix
	proxy         *url.URL
	proxyResolves bool
	roots         *x509.CertPool // nil means the system's
}

// New validates a configuration. Its errors start with the key at fault.
func New(c Config) (*Dialer, error) {
	d := &Dialer{proxyResolves: c.ProxyResolves}
	for _, text := range c.Allow {
		prefix, err := netip.ParsePrefix(text)
		if err != nil {
			return nil, fmt.Errorf("sandbox.egress_allow: %q: want a CIDR range such as 10.0.0.0/8 or 127.0.0.1/32", text)
		}
		d.allow = append(d.allow, prefix)
	}
	if c.Proxy != "" || c.ProxyResolves {
		u, err := url.Parse(c.Proxy)
		if err != nil || u.Scheme != "http" && u.Scheme != "https" || u.Hostname() == "" || u.Port() == "" {
			return nil, errors.New("sandbox.egress_proxy: want http://[USER:PASSWORD@]HOST:PORT, or the same with https")
		}
		d.proxy = u
	}
	if c.CAFile != "" {
		var err error
		if d.ExtraCAs, err = textfile.ReadFile(c.CAFile, maxCAFileBytes); err != nil {
			return nil, fmt.Errorf("sandbox.egress_ca_file: %w", err)
		}
		if d.roots, err = x509.SystemCertPool(); err != nil {
			d.roots = x509.NewCertPool()
		}
		if !d.roots.AppendCertsFromPEM(d.ExtraCAs) {
			return nil, fmt.Errorf("sandbox.egress_ca_file: %s contains no PEM certificate", c.CAFile)
		}
	}
	return d, nil
}

// PublicOnly returns a dialer for which Config.Allow makes no exceptions.
func (d *Dialer) PublicOnly() *Dialer {
	public := *d
	public.allow = nil
	return &public
}

// Transport returns a new HTTP transport that connects only through d.
func (d *Dialer) Transport() *http.Transport {
	return &http.Transport{
		DialContext: d.DialContext, TLSClientConfig: &tls.Config{RootCAs: d.roots}, ForceAttemptHTTP2: true,
		TLSHandshakeTimeout: dialTimeout, IdleConnTimeout: time.Minute, MaxIdleConns: 16, MaxIdleConnsPerHost: 16,
		MaxResponseHeaderBytes: 256 << 10,
	}
}

// DialContext opens a TCP connection. A refusal is a *BlockedError.
func (d *Dialer) DialContext(ctx context.Context, _, address string) (net.Conn, error) {
	target, err := ParseTarget(address, 443)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	if d.proxyResolves && !target.IsIP() {
		return d.connect(ctx, target.String())
	}
	addrs, err := net.DefaultResolver.LookupNetIP(ctx, "ip", target.Host)
	if err != nil {
		return nil, err
	}
	own, err := ownAddresses()
	if err != nil {
		return nil, fmt.Errorf("list this node's addresses: %w", err)
	}
	addrs = slices.DeleteFunc(addrs, func(a netip.Addr) bool { return !Permitted(a, d.allow, own) })
	if len(addrs) == 0 {
		return nil, &BlockedError{target.Host}
	}
	return d.connectFirst(ctx, addrs[:min(len(addrs), maxAddresses)], target.Port)
}

// connectFirst races staggered connections. The caller ends ctx to stop the losers.
func (d *Dialer) connectFirst(ctx context.Context, addrs []netip.Addr, port uint16) (net.Conn, error) {
	won, failed := make(chan net.Conn), make(chan error, len(addrs))
	try := func(addr netip.Addr) {
		conn, err := d.connect(ctx, netip.AddrPortFrom(addr.Unmap(), port).String())
		if err != nil {
			failed <- err
			return
		}
		select {
		case won <- conn:
		case <-ctx.Done():
			conn.Close()
			failed <- ctx.Err()
		}
	}
	var first error
	for left := len(addrs); left > 0; {
		if len(addrs) > 0 {
			go try(addrs[0])
			addrs = addrs[1:]
		}
		select {
		case conn := <-won:
			return conn, nil
		case err := <-failed:
			first, left = cmp.Or(first, err), left-1
		case <-time.After(nextAddressDelay):
		}
	}
	return nil, first
}

func (d *Dialer) connect(ctx context.Context, address string) (net.Conn, error) {
	if d.proxy == nil {
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	conn, err := d.connectUpstream(ctx, address)
	if err != nil {
		return nil, fmt.Errorf("upstream proxy: %w", err)
	}
	return conn, nil
}

func ownAddresses() (own []netip.Addr, err error) {
	addrs, err := net.InterfaceAddrs()
	for _, a := range addrs {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil {
			own = append(own, prefix.Addr())
		}
	}
	return own, err
}
