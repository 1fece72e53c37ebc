package rollcall

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"holdfast/client"
	"holdfast/consensus"
	"holdfast/node/internal/lib/formation"
)

// This file has the servers of TestOrchestratorModel. Real code decides who founds or joins,
// who votes and who is ready. Raft and the blob store are reduced to their majorities.

const (
	maxVoters   = 5
	maxFiles    = 24
	stableTicks = 3
	deadTicks   = 9
)

// server is a data directory that holds a node.
type server struct {
	id, addr string
	files    [maxFiles]bool

	voter, removed bool
	filling        bool // a guard has asked it to copy the files, even as a replica
	isNew          bool
	owed           int // the number of files when it first had a vote, or -1

	up    bool
	since int // the tick at which up last changed
}

func (w *world) members() []consensus.Member {
	members := make([]consensus.Member, 0, len(w.servers))
	for _, s := range w.servers {
		age := w.now - s.since
		members = append(members, consensus.Member{
			ID: s.id, Voter: s.voter, Healthy: s.up, StableSince: time.Unix(int64(s.since), 0),
			Stable: s.up && age >= stableTicks, Dead: !s.up && age >= deadTicks,
		})
	}
	return members
}

func (w *world) server(id string) *server {
	return w.servers[slices.IndexFunc(w.servers, func(s *server) bool { return s.id == id })]
}

func (w *world) voters() []*server {
	return slices.DeleteFunc(slices.Clone(w.servers), func(s *server) bool { return !s.voter })
}

func count(servers []*server, is func(*server) bool) (n int) {
	for _, s := range servers {
		if is(s) {
			n++
		}
	}
	return n
}

func (w *world) votersDown() int {
	return count(w.servers, func(s *server) bool { return s.voter && !s.up })
}

func (w *world) hasLeader() bool {
	return count(w.servers, func(s *server) bool { return s.voter && s.up }) > w.votersDown()
}

func copies(servers []*server, file int) int {
	return count(servers, func(s *server) bool { return s.up && s.files[file] })
}

// store writes a file to the smallest majority.
func (w *world) store() {
	voters := w.voters()
	needed := len(voters)/2 + 1
	for _, i := range w.Perm(len(voters)) {
		if voters[i].up && needed > 0 {
			voters[i].files[w.files] = true
			needed--
		}
	}
	w.files++
}

// copyFiles copies at most one file, as over a slow link.
func (w *world) copyFiles(s *server) {
	if s.voter && s.owed < 0 {
		s.owed = w.files
	}
	next := 0
	for next < w.files && (s.files[next] || copies(w.servers, next) == 0) {
		next++
	}
	if s.owed >= 0 && next >= s.owed {
		s.isNew = false
	}
	if next < w.files && (s.voter || s.filling) && w.IntN(2) == 0 {
		s.files[next] = true
	}
}

// guard reports whether a majority of the voters that remain without a server hold each file.
func (w *world) guard(leaving *server) bool {
	remaining := slices.DeleteFunc(w.voters(), func(s *server) bool { return s == leaving })
	if id := consensus.Successor(w.members(), leaving.id); id != "" {
		remaining = append(remaining, w.server(id))
	}
	for file := range w.files {
		if copies(remaining, file) <= len(remaining)/2 {
			for _, s := range remaining {
				s.filling = true
			}
			return false
		}
	}
	return true
}

// autopilot makes one change, so that the orchestrator can act between any two.
func (w *world) autopilot() {
	change := consensus.NextVoteChange(w.members(), maxVoters)
	switch {
	case change.Demote == "" && change.Promote == "":
	case change.Demote == "", change.Promote != "" && w.promoteFirst:
		w.server(change.Promote).voter = true
	case w.guard(w.server(change.Demote)):
		w.server(change.Demote).voter = false
	}
}

// remove reports whether the cluster has let the server go.
func (w *world) remove(s *server) bool {
	members := w.members()
	if !w.hasLeader() || consensus.JudgeRemoval(members, s.id) != nil || !w.guard(s) {
		return false
	}
	if id := consensus.Successor(members, s.id); id != "" && s.up {
		w.server(id).voter = true
	}
	s.removed = true
	w.servers = slices.DeleteFunc(w.servers, func(other *server) bool { return other == s })
	return true
}

func (w *world) roll(p *pod) Roll {
	roll := Roll{Members: w.members(), Files: &client.Redundancy{}}
	consensus.MarkDue(roll.Members, maxVoters)
	voters := len(w.voters())
	for file := range w.files {
		if copies(w.servers, file) <= voters/2 {
			roll.Files.UnderReplicated++
		}
	}
	if !w.keepDeparted && w.votersDown() > 0 {
		addrs := map[string]string{}
		for _, s := range w.servers {
			addrs[s.id] = s.addr
		}
		roll.Peers = ComparePeers(p.peers, addrs, func([]string) map[string][]string { return nil })
	}
	return roll
}

// run is a step of a running pod.
func (p *pod) run() {
	w, s := p.world, p.volume
	if s == nil {
		if w.IntN(3) == 0 {
			_ = p.candidate.Try(context.Background(), p) // a later step tries again
		}
		return
	}
	if s.removed || !s.up || !w.hasLeader() {
		return
	}
	w.copyFiles(s)
	if i := slices.IndexFunc(w.servers, func(old *server) bool { return old != s && old.addr == s.addr }); i >= 0 && w.IntN(8) == 0 {
		w.remove(w.servers[i])
	}
	if p.settled && w.votersDown() < 2 {
		return // a roll call could change nothing
	}
	roll := w.roll(p)
	p.settled = p.settled || roll.ServerUnsettled(s.id, s.isNew && !w.ignoreFiles) == nil
	departed := roll.Departed()
	if len(departed) > 0 && departed[0].Dead && departed[1].Dead && w.guard(w.server(departed[0].ID)) {
		w.server(departed[0].ID).voter = false
	}
}

var errNoResponse = errors.New("no response")

// ask sends a request to the IP address that the cache has for a pod.
func (w *world) ask(i int, addr string) formation.Response {
	p, r := w.pods[i], formation.Response{Addr: addr}
	switch {
	case !p.running() || w.cachedIPs[i] != p.ip || p.volume != nil && p.volume.removed:
		r.Err = errNoResponse
	case p.volume == nil:
		r.Status = p.candidate.Status()
	default:
		r.Cluster = "the cluster"
	}
	return r
}

func (p *pod) Survey(context.Context) (survey []formation.Response) {
	for i, addr := range p.peers {
		survey = append(survey, p.world.ask(i, addr))
	}
	for i, ip := range p.world.cachedIPs {
		if ip != 0 && !p.world.noDiscovery {
			r := p.world.ask(i, fmt.Sprint(ip))
			r.Discovered = true
			survey = append(survey, r)
		}
	}
	return survey
}

func (p *pod) Join(context.Context, string) error {
	if !p.world.hasLeader() {
		return errNoResponse
	}
	p.enrol().isNew = true
	return nil
}

func (p *pod) Found(context.Context) error {
	p.world.founded++
	p.enrol().voter = true
	return nil
}

func (p *pod) enrol() *server {
	p.volume = &server{id: fmt.Sprint(p.world.Uint64()), addr: p.name, owed: -1, since: p.world.now}
	p.world.servers = append(p.world.servers, p.volume)
	return p.volume
}
