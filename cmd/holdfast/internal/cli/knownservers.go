package cli

import (
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"holdfast/client"
)

// followServers lets a profile outlive the servers that it names. The addresses that
// the cluster last gave are kept beside the profiles and tried as well. They need no
// trust of their own, because every server must show a certificate of the pinned CA.
func (a *App) followServers(cfg *client.Config, r Resolved) {
	name, fromProfile := strings.CutPrefix(r.Source, "profile ")
	if !fromProfile || len(cfg.Addrs) == 0 || cfg.SystemRoots || a.Conn.Names() {
		return
	}
	if addr, _, _ := a.Lookup("HOLDFAST_ADDR"); addr != "" {
		return
	}
	// A profile that is given other addresses starts afresh.
	id := sha256.Sum256([]byte(name + "\x00" + strings.Join(cfg.Addrs, ",")))
	path := filepath.Join(filepath.Dir(a.ProfilesPath()), "servers", fmt.Sprintf("%.16x.json", id))
	var configured, known []string
	for _, addr := range cfg.Addrs {
		parsed, err := client.ParseAddr(addr)
		if err != nil {
			return // for client.New to report
		}
		configured = append(configured, parsed)
	}
	if text, err := ReadPrivate(path); err == nil && json.Unmarshal(text, &known) == nil {
		cfg.Addrs = validAddrs(slices.Concat(known, configured))
	}
	cfg.OnServers = func(from string, servers []string) {
		// The profile's order holds while its first address is in use.
		next := slices.Concat(configured, servers)
		if from != configured[0] && !slices.Contains(servers, configured[0]) {
			next = slices.Concat([]string{from}, servers)
		}
		if next = validAddrs(next); !slices.Equal(next, known) {
			text, _ := json.Marshal(next)
			_ = WritePrivate(path, text) // the command works without it
		}
	}
}

// validAddrs drops duplicates and what is no address.
func validAddrs(all []string) (addrs []string) {
	for _, addr := range all {
		if _, err := client.ParseAddr(addr); err == nil && !slices.Contains(addrs, addr) {
			addrs = append(addrs, addr)
		}
	}
	return addrs
}
