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
	"strings"
	"time"

	"holdfast/internal/textfile"
)

const (
	dialTimeout = 30 * time.Second
	// nextAddressDelay is the head start that each address gets (RFC 8305).
	nextAddressDelay = 250 * time.Millisecond
	maxAddresses     = 16
	maxCAFileBytes   = 4 << 20
	// knownNameTimeout bounds a lookup that may fail: behind a proxy, DNS is often silent.
	knownNameTimeout = 2 * time.Second
)

// Config holds the node's sandbox.egress_* keys.
type Config struct {
	Allow         []string // CIDR ranges exempt from the address rule
	Proxy         string   // URL of an upstream proxy
	ProxyResolves bool     // leave names, and checking their addresses, to that proxy
	NoProxy       []string // destinations that skip that proxy, as in NO_PROXY
	CAFile        string   // trusted besides the system's roots
}

// nameHandling is what a dialer does with a name before it asks the upstream proxy.
type nameHandling int

const (
	resolved       nameHandling = iota // the proxy gets the address that was checked
	checked                            // the proxy gets the name, if it resolves to permitted addresses only
	checkedIfKnown                     // the proxy gets the name, unless it resolves to refused addresses
	unchecked                          // the proxy gets the name
)

// Dialer connects to the destinations that the address rule permits.
type Dialer struct {
	ExtraCAs []byte // the PEM of Config.CAFile

	allow      []netip.Prefix
	deny       DenyList
	proxy      *url.URL
	names      nameHandling
	bypass     bypassList
	forwarding bool           // see Forwarding
	roots      *x509.CertPool // nil means the system's
	lookUp     func(ctx context.Context, network, host string) ([]netip.Addr, error)
}

// New validates a configuration. Its errors start with the key at fault.
func New(c Config) (*Dialer, error) {
	d := &Dialer{lookUp: net.DefaultResolver.LookupNetIP}
	if c.ProxyResolves {
		d.names = unchecked
	}
	for _, text := range c.Allow {
		prefix, err := netip.ParsePrefix(text)
		if err != nil {
			return nil, fmt.Errorf("sandbox.egress_allow: %q: want a CIDR range such as 10.0.0.0/8 or 127.0.0.1/32", text)
		}
		d.allow = append(d.allow, prefix)
	}
	if c.Proxy != "" || c.ProxyResolves {
		u, err := url.Parse(c.Proxy)
		if err != nil || !isProxyURL(u) || u.Port() == "" {
			return nil, errors.New("sandbox.egress_proxy: want http://[USER:PASSWORD@]HOST:PORT, or the same with https")
		}
		d.proxy = u
	}
	if err := d.setBypass(c.NoProxy); err != nil {
		return nil, fmt.Errorf("sandbox.egress_no_proxy: %w", err)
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

// setBypass also takes a whole value of NO_PROXY as one item.
func (d *Dialer) setBypass(items []string) error {
	entries := strings.Fields(strings.ReplaceAll(strings.Join(items, " "), ",", " "))
	if len(entries) == 0 {
		return nil
	}
	if d.proxy == nil {
		return errors.New("it needs sandbox.egress_proxy")
	}
	for _, entry := range entries {
		if err := checkBypassEntry(entry); err != nil {
			return err
		}
	}
	d.bypass = newBypassList(strings.Join(entries, ","))
	return nil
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

// TransportWithTLS is Transport, but makes its HTTPS connections through another dialer, such as that of WithEnvironment.
func (d *Dialer) TransportWithTLS(secure *Dialer) *http.Transport {
	t := d.Transport()
	t.DialTLSContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		host, _, err := net.SplitHostPort(address)
		if err != nil {
			return nil, err
		}
		raw, err := secure.DialContext(ctx, network, address)
		if err != nil {
			return nil, err
		}
		ctx, cancel := context.WithTimeout(ctx, dialTimeout)
		defer cancel()
		conn := tls.Client(raw, &tls.Config{RootCAs: d.roots, ServerName: host})
		if err := conn.HandshakeContext(ctx); err != nil {
			raw.Close()
			return nil, err
		}
		return conn, nil
	}
	return t
}

// DialContext opens a TCP connection. A refusal is a *BlockedError or ErrDenied.
func (d *Dialer) DialContext(ctx context.Context, _, address string) (net.Conn, error) {
	conn, _, err := d.Dial(ctx, address)
	return conn, err
}

// Dial is DialContext that also returns the host's permitted addresses, unless only the
// upstream proxy has resolved it.
func (d *Dialer) Dial(ctx context.Context, address string) (net.Conn, []netip.Addr, error) {
	target, err := ParseTarget(address, 443)
	if err != nil {
		return nil, nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, dialTimeout)
	defer cancel()
	connect := connectDirectly
	if d.Proxies(target) {
		connect = d.connectUpstream
		if d.forwarding || d.names != resolved && !target.IsIP() {
			addrs, err := d.checkName(ctx, target)
			if err != nil {
				return nil, nil, err
			}
			conn, err := connect(ctx, target.String())
			return conn, addrs, err
		}
	}
	addrs, err := d.permittedAddresses(ctx, target.Host)
	if err != nil {
		return nil, nil, err
	}
	conn, err := connectFirst(ctx, connect, addrs[:min(len(addrs), maxAddresses)], target.Port)
	return conn, addrs, err
}

// checkName applies the address rule to a target that the upstream proxy resolves again.
// The proxy may pick any of its addresses, so all must be permitted.
func (d *Dialer) checkName(ctx context.Context, target Pattern) ([]netip.Addr, error) {
	if d.names == unchecked && !target.IsIP() {
		return nil, nil
	}
	if d.names == checkedIfKnown {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, knownNameTimeout)
		defer cancel()
	}
	addrs, refused, err := d.resolve(ctx, target.Host)
	if _, unknown := errors.AsType[*net.DNSError](err); unknown && d.names == checkedIfKnown {
		return nil, nil
	}
	if err == nil && refused > 0 {
		return nil, &BlockedError{target.Host}
	}
	return addrs, err
}

func (d *Dialer) permittedAddresses(ctx context.Context, host string) ([]netip.Addr, error) {
	permitted, _, err := d.resolve(ctx, host)
	if err == nil && len(permitted) == 0 {
		return nil, &BlockedError{host}
	}
	return permitted, err
}

// resolve returns the addresses of a host that the rule permits, and counts the others.
func (d *Dialer) resolve(ctx context.Context, host string) (permitted []netip.Addr, refused int, err error) {
	addrs, err := d.lookUp(ctx, "ip", host)
	if err != nil {
		return nil, 0, err
	}
	own, err := ownAddresses()
	if err != nil {
		return nil, 0, fmt.Errorf("list this node's addresses: %w", err)
	}
	permitted = slices.DeleteFunc(addrs, func(a netip.Addr) bool { return !Permitted(a, d.allow, own) })
	// Only these are compared, or a deny list would be a way to read an internal DNS zone.
	if len(permitted) > 0 && d.deny.Denies(permitted) {
		return nil, 0, ErrDenied
	}
	return permitted, len(addrs) - len(permitted), nil
}

// connectFirst races staggered connections. The caller ends ctx to stop the losers.
func connectFirst(ctx context.Context, connect func(context.Context, string) (net.Conn, error), addrs []netip.Addr, port uint16) (net.Conn, error) {
	won, failed := make(chan net.Conn), make(chan error, len(addrs))
	try := func(addr netip.Addr) {
		conn, err := connect(ctx, netip.AddrPortFrom(addr.Unmap(), port).String())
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

func connectDirectly(ctx context.Context, address string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "tcp", address)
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
