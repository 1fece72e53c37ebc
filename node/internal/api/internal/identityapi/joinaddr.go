package identityapi

import (
	"net"
	"net/netip"
	"slices"
	"strconv"
	"time"

	"holdfast/client"
	"holdfast/fsm"
	"holdfast/internal/lazyregexp"
	"holdfast/node/internal/framework/auth"
	"holdfast/node/internal/framework/problem"
)

const (
	// maxJoinAddr is the most that a join token's format holds.
	maxJoinAddr = 255
	// longJoinTTL is the lifetime above which a join token may well outlast the servers' machines.
	longJoinTTL = 7 * 24 * time.Hour
)

var hostName = lazyregexp.New(`^[A-Za-z0-9_][A-Za-z0-9_.-]*$`)

func isIPAddr(addr string) bool {
	_, err := netip.ParseAddrPort(addr)
	return err == nil
}

func checkJoinAddr(f *problem.Faults, addr string, role fsm.Role) {
	if addr == "" {
		return
	}
	host, port, _ := net.SplitHostPort(addr) // both are empty after an error
	number, err := strconv.ParseUint(port, 10, 16)
	validPort := err == nil && number > 0
	validHost := isIPAddr(addr) || hostName.MatchString(host)
	switch {
	case role != fsm.RoleNode:
		f.Add("join_addr", "applies only to join tokens (role node or worker)")
	case !validHost || !validPort || len(addr) > maxJoinAddr:
		f.Add("join_addr", "must be one host and its port, such as holdfast.internal:7700")
	}
}

// nameServers puts the requested address into a new join token. Without one, it warns
// if the token may outlast the addresses that it has.
func nameServers(created *client.NewToken, req *client.TokenRequest) error {
	long := time.Duration(req.TTL) > longJoinTTL
	if req.JoinAddr == "" && !long {
		return nil
	}
	token, err := auth.ParseJoinToken(created.Secret)
	if err != nil {
		return err
	}
	if req.JoinAddr != "" {
		token.Addrs = []string{req.JoinAddr}
		created.Secret, err = token.Encode()
		return err
	}
	hasName := slices.ContainsFunc(token.Addrs, func(addr string) bool { return !isIPAddr(addr) })
	if !hasName {
		created.Warning = "this token lists the servers' current IP addresses, and stops working once they have all changed; " +
			"for one that lasts, give --join-addr a DNS name that resolves to the servers"
	}
	return nil
}
