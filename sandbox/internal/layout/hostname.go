package layout

import "strings"

// maxHostnameBytes is Linux's HOST_NAME_MAX.
const maxHostnameBytes = 64

// Hostname turns a node's display name, which may be any text, into a name that is safe
// for the kernel, for /etc/hosts and as a part of a file's name.
func Hostname(name string) string {
	name = strings.Map(func(r rune) rune {
		isAlphanumeric := 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9'
		if isAlphanumeric || r == '.' || r == '_' {
			return r
		}
		return '-'
	}, name)
	return strings.Trim(name[:min(len(name), maxHostnameBytes)], ".")
}

// HostsWith returns an /etc/hosts in which a host name, and its first label, are also the loopback address.
// It comes first, so that a reverse lookup finds it too.
func HostsWith(hostname string) string {
	names := hostname
	if short, _, qualified := strings.Cut(hostname, "."); qualified {
		names += " " + short
	}
	return "127.0.0.1 " + names + "\n" + EtcFiles["hosts"]
}
