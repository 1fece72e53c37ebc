package rollcall

import (
	"errors"
	"maps"
	"net"
	"slices"

	"holdfast/consensus"
)

// Mismatch is the difference between a list of peers and the cluster's servers.
type Mismatch struct {
	Unlisted []string // IDs of the servers to which no peer leads
	Absent   []string // peers that lead to no server
}

// ComparePeers takes the servers' advertised addresses by ID. A peer may also be another name
// for a server, so identify is asked for the IDs of those that respond at the remaining peers.
func ComparePeers(peers []string, servers map[string]string, identify func(peers []string) map[string][]string) (m Mismatch) {
	advertised := slices.Collect(maps.Values(servers))
	unknown := slices.DeleteFunc(slices.Clone(peers), func(peer string) bool { return slices.Contains(advertised, peer) })
	var responding map[string][]string
	if len(unknown) > 0 {
		responding = identify(unknown)
	}
	listed := slices.Clone(peers)
	for _, peer := range unknown {
		before := len(listed)
		for _, id := range responding[peer] {
			if addr, member := servers[id]; member {
				listed = append(listed, addr) // which also covers that server's predecessor
			}
		}
		if len(listed) == before {
			m.Absent = append(m.Absent, peer)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(servers)) {
		if !slices.Contains(listed, servers[id]) {
			m.Unlisted = append(m.Unlisted, id)
		}
	}
	return m
}

// FindVanished returns the IDs of the dead voters whose host names no longer exist. That is the
// only sign of an orchestrator that has scaled in without changing the list of peers.
// It takes the servers' advertised addresses by ID.
func FindVanished(members []consensus.Member, servers map[string]string, lookup func(host string) ([]string, error)) (ids []string) {
	for _, m := range members {
		if !m.Voter || !m.Dead {
			continue
		}
		host, _, err := net.SplitHostPort(servers[m.ID])
		if err != nil {
			continue
		}
		_, err = lookup(host)
		if failure, ok := errors.AsType[*net.DNSError](err); ok && failure.IsNotFound {
			ids = append(ids, m.ID)
		}
	}
	return ids
}
