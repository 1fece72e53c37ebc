package outbound

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"holdfast/internal/lazyregexp"
)

// AnyHost is the Pattern.Host of every public host.
const AnyHost = "*"

// Pattern names destinations, in canonical form.
type Pattern struct {
	Host string // a name, an IP address, AnyHost, or *.NAME for the subdomains of NAME at any depth
	Port uint16 // 0 means 80 and 443
}

// The last label starts with a letter: resolvers read names like 127.1 as addresses.
var hostName = lazyregexp.New(`^(\*\.)?([\w-]{1,63}\.)*[A-Za-z][\w-]{0,62}$`)

// ParsePattern reads HOST[:PORT].
func ParsePattern(text string) (Pattern, error) {
	var p Pattern
	if strings.ContainsAny(text, "/@") {
		return p, fmt.Errorf("invalid host %.100q: want HOST[:PORT], not a URL or a range", text)
	}
	host, port, err := net.SplitHostPort(text)
	if err == nil {
		n, err := strconv.ParseUint(port, 10, 16)
		if err != nil || n == 0 {
			return p, fmt.Errorf("invalid port in %.100q: want 1 to 65535", text)
		}
		p.Port = uint16(n)
	} else if host = text; strings.HasPrefix(host, "[") && strings.HasSuffix(host, "]") {
		host = host[1 : len(host)-1]
	}
	if addr, err := netip.ParseAddr(host); err == nil && addr.Zone() == "" {
		p.Host = addr.Unmap().String()
		return p, nil
	}
	if host == AnyHost {
		p.Host = host
		return p, nil
	}
	if host = strings.TrimSuffix(host, "."); len(host) > 253 || !hostName.MatchString(host) {
		return p, fmt.Errorf("invalid host %.100q: want an ASCII name or IP address, as in example.com, *.example.com or example.com:8443", text)
	}
	p.Host = strings.ToLower(host)
	return p, nil
}

// ParseTarget reads a single destination.
func ParseTarget(text string, defaultPort uint16) (Pattern, error) {
	p, err := ParsePattern(text)
	if err == nil && p.Host[0] == '*' {
		err = fmt.Errorf("invalid host %q: want one host, without a wildcard", text)
	}
	p.Port = cmp.Or(p.Port, defaultPort)
	return p, err
}

func (p Pattern) String() string {
	if p.Port == 0 {
		return p.Host
	}
	return net.JoinHostPort(p.Host, strconv.Itoa(int(p.Port)))
}

// IsIP reports whether the host is an address.
func (p Pattern) IsIP() bool { return net.ParseIP(p.Host) != nil }

// Ports lists the ports that p opens.
func (p Pattern) Ports() []uint16 {
	if p.Port == 0 {
		return []uint16{443, 80}
	}
	return []uint16{p.Port}
}

// CoversHost reports whether p includes a canonical host or wildcard, on any port.
// Whether a name under AnyHost is public shows only when it is dialled: see Dialer.PublicOnly.
func (p Pattern) CoversHost(host string) bool {
	if p.Host == AnyHost && host != AnyHost {
		if addr, err := netip.ParseAddr(host); err == nil {
			return Permitted(addr, nil, nil)
		}
		return strings.Contains(host, ".")
	}
	suffix, wildcard := strings.CutPrefix(p.Host, "*")
	return p.Host == host || wildcard && strings.HasSuffix(host, suffix)
}
