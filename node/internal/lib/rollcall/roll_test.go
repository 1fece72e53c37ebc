package rollcall

import (
	"fmt"
	"net"
	"strings"
	"testing"

	"holdfast/client"
	"holdfast/consensus"
)

// rollOf takes a letter for each member: Voter, Changing or Replica, in lower case if it is down.
func rollOf(letters string, files *client.Redundancy) Roll {
	roll := Roll{Files: files}
	for i, r := range letters {
		roll.Members = append(roll.Members, consensus.Member{
			ID: fmt.Sprint(i), Voter: strings.ContainsRune("VvC", r), Changing: strings.ContainsRune("Cc", r), Healthy: r < 'a',
		})
	}
	consensus.MarkDue(roll.Members, 5)
	return roll
}

func TestSettled(t *testing.T) {
	enough := &client.Redundancy{}
	for _, c := range []struct {
		members                    string // the first is asked
		files                      *client.Redundancy
		cluster, server, newServer bool
	}{
		{"VVV", enough, true, true, false},
		{"VVVr", enough, true, true, false},
		{"RVVV", enough, true, true, true},
		{"RVVVr", enough, true, true, true},
		{"RVVVR", enough, true, false, false},
		{"RVVVVVR", enough, true, true, true},
		{"V", enough, false, true, false},
		{"VVv", enough, false, true, false},
		{"VVVVv", enough, false, true, false},
		{"VVV", &client.Redundancy{UnderReplicated: 1}, false, true, false},
		{"VVV", nil, false, true, false},
		{"vVV", enough, false, false, false},
		{"RVR", enough, false, false, false},
		{"CVV", enough, false, false, false},
		{"VVVCV", enough, false, true, false},
		{"VVVC", enough, false, false, false},
		{"RVVv", enough, false, false, false},
		{"VVVv", enough, false, false, false},
		{"VVVc", enough, false, false, false},
		{"VVVcv", enough, false, false, false},
		{"VVVrv", enough, false, false, false},
		{"VVVrc", enough, false, false, false},
		{"VVVrr", enough, true, true, false},
	} {
		roll := rollOf(c.members, c.files)
		cluster, server, newServer := roll.ClusterUnsettled(), roll.ServerUnsettled("0", false), roll.ServerUnsettled("0", true)
		if (cluster == nil) != c.cluster || (server == nil) != c.server || (newServer == nil) != c.newServer {
			t.Errorf("%+v: cluster %q, server %q, new server %q", c, cluster, server, newServer)
		}
	}
}

func TestDeparted(t *testing.T) {
	lastTwo := []string{"3", "4"}
	for _, c := range []struct {
		members string
		peers   Mismatch
		want    int
	}{
		{"VVVvv", Mismatch{Unlisted: lastTwo}, 2},
		{"VVVvv", Mismatch{}, 0},
		{"VVVVv", Mismatch{Unlisted: lastTwo}, 0},
		{"VVvVv", Mismatch{Unlisted: lastTwo}, 0},
		{"VVVrr", Mismatch{Unlisted: lastTwo}, 0},
		{"VVVvv", Mismatch{Unlisted: lastTwo, Absent: []string{"d.example:7700"}}, 0},
	} {
		roll := rollOf(c.members, &client.Redundancy{})
		roll.Peers = c.peers
		why := roll.ServerUnsettled("0", false)
		if got := len(roll.Departed()); got != c.want || (why == nil) != (c.want == 0) {
			t.Errorf("%+v: %d have departed, and the first server says %q", c, got, why)
		}
	}
}

func TestComparePeers(t *testing.T) {
	servers := map[string]string{"a": "a:1", "b": "b:1", "old-b": "b:1", "c": "c:1"}
	identify := func([]string) map[string][]string {
		return map[string][]string{"alias-b:1": {"b"}, "shared:1": {"a", "b", "c"}, "joining:1": {"d"}}
	}
	for peers, want := range map[string]string{
		"a:1 b:1 c:1":           "{[] []}",
		"a:1 alias-b:1 c:1":     "{[] []}",
		"shared:1":              "{[] []}",
		"a:1":                   "{[b c old-b] []}",
		"a:1 b:1 d:1":           "{[c] [d:1]}",
		"a:1 b:1 c:1 joining:1": "{[] [joining:1]}",
	} {
		if got := fmt.Sprint(ComparePeers(strings.Fields(peers), servers, identify)); got != want {
			t.Errorf("%s: %s, want %s", peers, got, want)
		}
	}
}

func TestSilentPeerMayBeAServerThatIsDown(t *testing.T) {
	for members, want := range map[string]bool{"VVv": true, "VVV": false, "vVV": false} {
		roll := rollOf(members, nil)
		roll.Peers = Mismatch{Unlisted: []string{"2"}, Absent: []string{"c.example:7700"}}
		if got := roll.PeersUncertain(); got != want {
			t.Errorf("%s: uncertain is %t", members, got)
		}
	}
}

func TestListedVotersDepartWhenTheirNamesVanish(t *testing.T) {
	servers := map[string]string{"0": "a:1", "1": "b:1", "2": "c:1", "3": "d:1", "4": "e:1"}
	notFound := &net.DNSError{IsNotFound: true}
	for name, c := range map[string]struct {
		members string
		dead    bool
		lookup  error
		want    int
	}{
		"scaled in":       {"VVVvv", true, notFound, 2},
		"restarting":      {"VVVvv", false, notFound, 0},
		"only down":       {"VVVvv", true, nil, 0},
		"DNS is down":     {"VVVvv", true, &net.DNSError{IsTimeout: true}, 0},
		"only one":        {"VVVVv", true, notFound, 0},
		"already demoted": {"VVVrr", true, notFound, 0},
	} {
		roll := rollOf(c.members, nil)
		for i, m := range roll.Members {
			roll.Members[i].Dead = c.dead && !m.Healthy
		}
		roll.Vanished = FindVanished(roll.Members, servers, func(string) ([]string, error) { return nil, c.lookup })
		if got := len(roll.Departed()); got != c.want {
			t.Errorf("%s: %d have departed, want %d", name, got, c.want)
		}
	}
}

// The lookups take time, so the members are a newer view than the vanished names.
func TestVoterThatReturnsDuringTheLookupHasNotDeparted(t *testing.T) {
	roll := rollOf("VVVVv", nil)
	roll.Vanished = []string{"3", "4"}
	if departed := roll.Departed(); len(departed) > 0 {
		t.Errorf("departed: %v", departed)
	}
}
