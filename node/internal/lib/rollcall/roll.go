package rollcall

import (
	"fmt"
	"slices"

	"holdfast/client"
	"holdfast/consensus"
)

// Roll is what one server knows of all of them.
type Roll struct {
	Members []consensus.Member // as the leader sees them
	Files   *client.Redundancy // nil if they have not been counted
	Peers   Mismatch           // of this server's list

	Vanished []string // see FindVanished
}

func (r Roll) countVoters() (all, unready int) {
	for _, m := range r.Members {
		if !m.Voter && !m.Changing {
			continue
		}
		all++
		if !m.Healthy || m.Changing {
			unready++
		}
	}
	return all, unready
}

// ClusterUnsettled says why no server should go now. The reasons are public, and name nothing.
func (r Roll) ClusterUnsettled() (why []string) {
	voters, unready := r.countVoters()
	if unready > 0 {
		why = append(why, fmt.Sprintf("%d of %d voters are ready", voters-unready, voters))
	} else if consensus.Tolerates(r.Members) == 0 {
		why = append(why, "the cluster has fewer than 3 voters")
	}
	if r.Files == nil {
		why = append(why, "the copies of stored files have not been counted yet")
	} else if r.Files.UnderReplicated+r.Files.Unavailable > 0 {
		why = append(why, "some stored files have too few copies")
	}
	return why
}

// ServerUnsettled says why a server has not yet taken its place. A server is new until it
// has first held its copies of the stored files.
func (r Roll) ServerUnsettled(id string, isNew bool) []string {
	var self consensus.Member
	if i := slices.IndexFunc(r.Members, func(m consensus.Member) bool { return m.ID == id }); i >= 0 {
		self = r.Members[i]
	}
	voters, _ := r.countVoters()
	demoting := slices.ContainsFunc(r.Members, func(m consensus.Member) bool { return m.Changing && !m.Voter })
	switch {
	case !self.Healthy:
		return []string{"this server has not caught up with the leader"}
	case self.Due:
		return []string{"this server is waiting for its vote"}
	case !self.Voter, self.Changing:
		return r.ClusterUnsettled() // it may be needed as a voter
	case isNew:
		return []string{"this new server is still copying the stored files"}
	case len(r.Departed()) > 0:
		return []string{"servers that are down and no longer among the peers still have votes"}
	case demoting, voters > 2 && voters%2 == 0:
		return r.ClusterUnsettled() // the voters are halfway through a change
	}
	return nil
}

// PeersUncertain reports whether a peer that does not respond may be another name for a server that is down.
func (r Roll) PeersUncertain() bool {
	unlistedDown := slices.ContainsFunc(r.Members, func(m consensus.Member) bool { return !m.Healthy && slices.Contains(r.Peers.Unlisted, m.ID) })
	return unlistedDown && len(r.Peers.Absent) > 0
}

// Departed returns the voters that are down, and have vanished or are not among the peers.
// There must be at least two: the cluster then tolerates more without their votes.
// One alone might as well keep its vote.
func (r Roll) Departed() (departed []consensus.Member) {
	if r.PeersUncertain() {
		return nil
	}
	for _, m := range r.Members {
		gone := slices.Contains(r.Peers.Unlisted, m.ID) || slices.Contains(r.Vanished, m.ID)
		if m.Voter && !m.Healthy && gone {
			departed = append(departed, m)
		}
	}
	if len(departed) < 2 {
		return nil
	}
	return departed
}
